/*
 * Streams on a node. The value is gathered before any of it is replicated, so a slow client holds
 * up nobody: a short one in memory, a longer one in a nameless file in the node's directory.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "base/clock.h"
#include "cluster/host/run.h"

#define MEMORY_BYTES  (256 * GB_KIB)
#define LOG_PERIOD_NS INT64_C(10000000000) /* has one line for failed spools */

enum spool_state {
    SPOOL_IDLE,
    SPOOL_PENDING, /* `done` is to come */
    SPOOL_ENDING,  /* the same, and then the stream is over */
};

struct spool {
    struct gb_change change;
    uint64_t room;
    uint64_t len;
    struct gb_outbuf bytes; /* until there is a file */
    struct gb_spool_file *file;
};

static void release_bytes(struct gb_stream *stream)
{
    struct spool *spool = stream->spool;
    gb_run_cluster_of(stream->loop->backend)->call_bytes -= spool->bytes.len;
    gb_codec_free(&spool->bytes);
}

static void tell(struct gb_stream *stream)
{
    if (stream->spool != NULL && (stream->aborted || stream->state == SPOOL_ENDING)) {
        struct gb_cluster *cluster = gb_run_cluster_of(stream->loop->backend);
        struct spool *spool = stream->spool;
        release_bytes(stream);
        gb_spool_file_destroy(spool->file);
        cluster->streams--;
        free(spool);
        stream->spool = NULL;
    }
    stream->state = SPOOL_IDLE;
    (stream->aborted ? stream->gone : stream->done)(stream);
}

static void tell_posted(struct gb_post *post)
{
    tell((void *)((char *)post - offsetof(struct gb_stream, job.post)));
}

static void tell_later(struct gb_stream *stream, int result, enum spool_state state)
{
    stream->result = result;
    stream->state = (uint8_t)state;
    stream->job.post.run = tell_posted;
    gb_loop_post(stream->loop, &stream->job.post);
}

static uint64_t room_of(struct gb_cluster *cluster, const struct gb_stream *stream)
{
    uint64_t whole = gb_backend_whole_max(stream->key, stream->options.meta);
    (void)pthread_mutex_lock(&cluster->lock);
    uint64_t longest = cluster->status.max_value_bytes;
    (void)pthread_mutex_unlock(&cluster->lock);
    return gb_max(whole, longest);
}

void gb_backend_spool_begin(struct gb_backend *backend, struct gb_loop *loop,
                            struct gb_stream *stream)
{
    (void)loop;
    uint64_t room = room_of(gb_run_cluster_of(backend), stream);
    bool fits = stream->size == GOBLIN_SIZE_UNKNOWN || stream->size <= room;
    struct spool *spool = fits ? malloc(sizeof(*spool)) : NULL;
    stream->aborted = false;
    stream->spool = spool;
    if (spool == NULL) {
        tell_later(stream, fits ? -ENOMEM : GOBLIN_ETOOBIG, SPOOL_ENDING);
        return;
    }
    *spool = (struct spool){.room = room};
    gb_run_cluster_of(backend)->streams++;
    tell_later(stream, GOBLIN_OK, SPOOL_PENDING);
}

/* ---- the file ------------------------------------------------------------------------------ */

/* To clients, -ENOSPC would mean the quota. */
static void wrote_file(void *arg, int result, struct goblin_slice bytes)
{
    (void)bytes;
    struct gb_stream *stream = arg;
    stream->result = result;
    if (result < 0 && result != GB_KV_EUNAVAILABLE) {
        struct gb_cluster *cluster = gb_run_cluster_of(stream->loop->backend);
        const struct gb_log_field field[] = {GB_LOG_TEXT("error", goblin_strerror(result))};
        int64_t period = gb_now_ns() / LOG_PERIOD_NS + 1;
        if (atomic_exchange(&cluster->spool_logged, period) != period) {
            gb_log_event(cluster->log, GOBLIN_LOG_WARN, "spool_failed", field, 1);
        }
        stream->result = -EBUSY;
    }
    release_bytes(stream);
    tell(stream);
}

/* ---- writing ------------------------------------------------------------------------------- */

static bool stays_in_memory(const struct gb_cluster *cluster, const struct spool *spool)
{
    return spool->file == NULL && spool->len <= MEMORY_BYTES &&
           cluster->call_bytes < cluster->plan.call_bytes / 2;
}

void gb_backend_spool_write(struct gb_backend *backend, struct gb_stream *stream)
{
    struct gb_cluster *cluster = gb_run_cluster_of(backend);
    struct spool *spool = stream->spool;
    spool->len += stream->len;
    if (spool->len > spool->room) {
        tell_later(stream, GOBLIN_ETOOBIG, SPOOL_PENDING);
        return;
    }
    if (stays_in_memory(cluster, spool)) {
        gb_codec_put_raw(&spool->bytes, (struct goblin_slice){stream->data, stream->len});
        cluster->call_bytes += spool->bytes.failed ? 0 : stream->len;
        tell_later(stream, spool->bytes.failed ? -ENOMEM : GOBLIN_OK, SPOOL_PENDING);
        return;
    }
    int rc = spool->file != NULL ? GOBLIN_OK : gb_spool_file_create(&spool->file, stream->loop);
    if (rc < 0) {
        tell_later(stream, rc, SPOOL_PENDING);
        return;
    }
    const struct goblin_slice parts[] = {gb_codec_slice(&spool->bytes),
                                         {stream->data, stream->len}};
    stream->state = SPOOL_PENDING;
    gb_spool_file_append(spool->file, parts, wrote_file, stream);
}

static void committed(struct gb_change *change)
{
    struct gb_stream *stream = change->arg;
    stream->result = change->result;
    stream->version = change->version;
    tell(stream);
}

void gb_backend_spool_commit(struct gb_backend *backend, struct gb_stream *stream)
{
    struct gb_cluster *cluster = gb_run_cluster_of(backend);
    struct spool *spool = stream->spool;
    spool->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = stream->key,
        .value = gb_codec_slice(&spool->bytes),
        .options = stream->options,
        .keeps_expiry = stream->keeps_expiry,
        .done = committed,
        .arg = stream,
        .loop = stream->loop,
    };
    /* The order counts the bytes from here on. */
    cluster->call_bytes -= spool->bytes.len;
    int rc = GOBLIN_ESIZE;
    if (stream->size == GOBLIN_SIZE_UNKNOWN || stream->size == spool->len) {
        rc = spool->file != NULL
                 ? gb_backend_upload(stream->loop, &spool->change, spool->file, spool->len)
                 : gb_backend_cluster_change(backend, stream->loop, &spool->change);
    }
    gb_codec_free(&spool->bytes);
    stream->state = SPOOL_ENDING;
    if (rc != GB_PENDING) {
        tell_later(stream, rc, SPOOL_ENDING);
    }
}

void gb_backend_spool_abort(struct gb_backend *backend, struct gb_stream *stream)
{
    (void)backend;
    stream->aborted = true;
    if (stream->state == SPOOL_IDLE) {
        tell(stream);
    }
}
