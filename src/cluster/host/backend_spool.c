/*
 * Implements streamed puts on a node. The whole value is spooled before any of it is replicated, so
 * a slow client delays no other write. A short value is spooled in memory, and a longer one in an
 * unlinked file in the node's directory (spool_file.h).
 */
#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/macros.h"
#include "cluster/host/node_host.h"

/* The longest value that is spooled in memory. */
#define MEMORY_BYTES  (256 * GB_KIB)
#define LOG_PERIOD_NS INT64_C(10000000000) /* spool failures are logged once per period */

/* The values of `state` in struct gb_stream. */
enum spool_state {
    SPOOL_IDLE,
    SPOOL_PENDING, /* an operation is in progress; the stream's `done` will be called */
    SPOOL_ENDING,  /* likewise, and the stream ends with that operation */
};

struct spool {
    /* The put that commits the stream. */
    struct gb_change change;
    uint64_t max_len;
    uint64_t len;
    struct gb_outbuf bytes; /* the value so far, until it moves to `file` */
    struct gb_spool_file *file;
};

/* Frees the in-memory part of the value, and returns its bytes to the call budget. */
static void release_bytes(struct gb_stream *stream)
{
    struct spool *spool = stream->spool;
    gb_node_host_give_bytes(stream->loop, spool->bytes.len);
    gb_codec_free(&spool->bytes);
}

/* Completes the stream's current operation by calling `done`, or `gone` after an abort. Frees the
 * spool first if the stream has ended. */
static void complete_operation(struct gb_stream *stream)
{
    if (stream->spool != NULL && (stream->aborted || stream->state == SPOOL_ENDING)) {
        struct gb_cluster *cluster = gb_node_host_cluster_of(stream->loop->backend);
        struct spool *spool = stream->spool;
        release_bytes(stream);
        gb_spool_file_destroy(spool->file);
        GB_DEV_ASSERT(cluster->streams > 0);
        cluster->streams--;
        free(spool);
        stream->spool = NULL;
    }
    stream->state = SPOOL_IDLE;
    if (stream->aborted) {
        stream->gone(stream);
    } else {
        stream->done(stream);
    }
}

static void on_completion_posted(struct gb_post *post)
{
    complete_operation(GB_CONTAINER_OF(post, struct gb_stream, job.post));
}

/* Completes the current operation with `result` from a post to the loop, because `done` must not
 * run during the call that started the operation. */
static void complete_later(struct gb_stream *stream, int result, enum spool_state state)
{
    stream->result = result;
    stream->state = (uint8_t)state;
    stream->job.post.run = on_completion_posted;
    gb_loop_post(stream->loop, &stream->job.post);
}

/* Returns the longest value that the stream may store, in one request or in parts. */
static uint64_t max_value_bytes(struct gb_cluster *cluster, const struct gb_stream *stream)
{
    uint64_t single_put_max = gb_backend_single_put_max(stream->key, stream->options.meta);
    (void)pthread_mutex_lock(&cluster->lock);
    uint64_t longest = cluster->status.max_value_bytes;
    (void)pthread_mutex_unlock(&cluster->lock);
    return gb_max(single_put_max, longest);
}

void gb_backend_spool_begin(struct gb_backend *backend, struct gb_loop *loop,
                            struct gb_stream *stream)
{
    (void)loop;
    uint64_t max_len = max_value_bytes(gb_node_host_cluster_of(backend), stream);
    bool fits = stream->size == GOBLIN_SIZE_UNKNOWN || stream->size <= max_len;
    struct spool *spool = fits ? malloc(sizeof(*spool)) : NULL;
    stream->aborted = false;
    stream->spool = spool;
    if (spool == NULL) {
        complete_later(stream, fits ? -ENOMEM : GOBLIN_ETOOBIG, SPOOL_ENDING);
        return;
    }
    *spool = (struct spool){.max_len = max_len};
    gb_node_host_cluster_of(backend)->streams++;
    complete_later(stream, GOBLIN_OK, SPOOL_PENDING);
}

/* ---- the spool file ------------------------------------------------------------------------- */

/* Completes a write to the spool file. A file error is logged and reported as -EBUSY, because
 * clients would take -ENOSPC to mean that the cluster's quota is used up. */
static void on_file_written(void *arg, int result, struct gb_outbuf *bytes)
{
    (void)bytes;
    struct gb_stream *stream = arg;
    GB_DEV_ASSERT(stream->state == SPOOL_PENDING);
    stream->result = result;
    if (result < 0 && result != GB_KV_EUNAVAILABLE) {
        struct gb_cluster *cluster = gb_node_host_cluster_of(stream->loop->backend);
        const struct gb_log_field field[] = {GB_LOG_TEXT("error", goblin_strerror(result))};
        int64_t period = gb_now_ns() / LOG_PERIOD_NS + 1;
        if (atomic_exchange(&cluster->spool_log_period, period) != period) {
            gb_log_event(cluster->log, GOBLIN_LOG_WARN, "spool_failed", field, 1);
        }
        stream->result = -EBUSY;
    }
    release_bytes(stream);
    complete_operation(stream);
}

/* ---- writing ------------------------------------------------------------------------------- */

/* Returns whether the value can remain in memory: it is short, and less than half of the call
 * budget is in use. */
static bool stays_in_memory(const struct gb_cluster *cluster, const struct spool *spool)
{
    return spool->file == NULL && spool->len <= MEMORY_BYTES &&
           cluster->call_bytes < cluster->plan.call_bytes / 2;
}

void gb_backend_spool_write(struct gb_backend *backend, struct gb_stream *stream)
{
    GB_DEV_ASSERT(stream->state == SPOOL_IDLE);
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    struct spool *spool = stream->spool;
    spool->len += stream->len;
    if (spool->len > spool->max_len) {
        complete_later(stream, GOBLIN_ETOOBIG, SPOOL_PENDING);
        return;
    }
    if (stays_in_memory(cluster, spool)) {
        gb_codec_put_raw(&spool->bytes, (struct goblin_slice){stream->data, stream->len});
        cluster->call_bytes += spool->bytes.failed ? 0 : stream->len;
        complete_later(stream, spool->bytes.failed ? -ENOMEM : GOBLIN_OK, SPOOL_PENDING);
        return;
    }
    /* Append to the file, beginning with any bytes that were spooled in memory. */
    int rc = GOBLIN_OK;
    if (spool->file == NULL) {
        rc = gb_spool_file_create(&spool->file, stream->loop);
    }
    if (rc < 0) {
        complete_later(stream, rc, SPOOL_PENDING);
        return;
    }
    const struct goblin_slice parts[] = {gb_codec_slice(&spool->bytes),
                                         {stream->data, stream->len}};
    stream->state = SPOOL_PENDING;
    gb_spool_file_append(spool->file, parts, on_file_written, stream);
}

static void on_committed(struct gb_change *change)
{
    struct gb_stream *stream = change->arg;
    GB_DEV_ASSERT(stream->state == SPOOL_ENDING);
    stream->result = change->result;
    stream->version = change->version;
    complete_operation(stream);
}

void gb_backend_spool_commit(struct gb_backend *backend, struct gb_stream *stream)
{
    GB_DEV_ASSERT(stream->state == SPOOL_IDLE);
    struct gb_cluster *cluster = gb_node_host_cluster_of(backend);
    struct spool *spool = stream->spool;
    spool->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = stream->key,
        .value = gb_codec_slice(&spool->bytes),
        .options = stream->options,
        /* A put in parts takes no others. */
        .keeps = stream->keeps &
                 (GOBLIN_KEEP_EXPIRY | GB_BACKEND_USE_RESERVE | GB_BACKEND_ENDS_WITH_TERM),
        .done = on_committed,
        .arg = stream,
        .loop = stream->loop,
    };
    /* From here on, the local call that carries a copy of these bytes counts them. */
    cluster->call_bytes -= spool->bytes.len;
    int rc = GOBLIN_ESIZE;
    if (stream->size == GOBLIN_SIZE_UNKNOWN || stream->size == spool->len) {
        if (spool->file != NULL) {
            rc = gb_backend_upload(stream->loop, &spool->change, spool->file, spool->len);
        } else {
            rc = gb_backend_cluster_change(backend, stream->loop, &spool->change);
        }
    }
    gb_codec_free(&spool->bytes);
    stream->state = SPOOL_ENDING;
    if (rc != GB_PENDING) {
        complete_later(stream, rc, SPOOL_ENDING);
    }
}

void gb_backend_spool_abort(struct gb_backend *backend, struct gb_stream *stream)
{
    (void)backend;
    stream->aborted = true;
    /* If an operation is in progress, its completion frees the spool. */
    if (stream->state == SPOOL_IDLE) {
        complete_operation(stream);
    }
}
