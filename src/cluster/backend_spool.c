/* Streams on a node: the value is gathered in memory and put as a whole. */
#include <errno.h>
#include <stdlib.h>

#include "cluster/run.h"

enum spool_state {
    SPOOL_IDLE,
    SPOOL_PENDING, /* `done` is to come */
    SPOOL_ENDING,  /* the same, and then the stream is over */
};

struct spool {
    struct gb_change change;
    struct gb_outbuf bytes;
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
        release_bytes(stream);
        gb_run_cluster_of(stream->loop->backend)->streams--;
        free(stream->spool);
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

static uint64_t room_of(const struct gb_stream *stream)
{
    return GB_KV_BYTES_MAX - stream->key.len - stream->options.meta.len;
}

void gb_backend_spool_begin(struct gb_backend *backend, struct gb_loop *loop,
                            struct gb_stream *stream)
{
    (void)loop;
    bool fits = stream->size == GOBLIN_SIZE_UNKNOWN || stream->size <= room_of(stream);
    stream->aborted = false;
    stream->spool = fits ? calloc(1, sizeof(struct spool)) : NULL;
    if (stream->spool == NULL) {
        tell_later(stream, fits ? -ENOMEM : GOBLIN_ETOOBIG, SPOOL_ENDING);
        return;
    }
    gb_run_cluster_of(backend)->streams++;
    tell_later(stream, GOBLIN_OK, SPOOL_PENDING);
}

void gb_backend_spool_write(struct gb_backend *backend, struct gb_stream *stream)
{
    struct gb_cluster *cluster = gb_run_cluster_of(backend);
    struct gb_outbuf *bytes = &((struct spool *)stream->spool)->bytes;
    int rc = bytes->len + stream->len > room_of(stream) ? GOBLIN_ETOOBIG : GOBLIN_OK;
    rc = rc == GOBLIN_OK && !gb_run_take_bytes(cluster, stream->len) ? -EBUSY : rc;
    if (rc == GOBLIN_OK) {
        gb_codec_put_raw(bytes, (struct goblin_slice){stream->data, stream->len});
        cluster->call_bytes -= bytes->failed ? stream->len : 0;
    }
    tell_later(stream, bytes->failed ? -ENOMEM : rc, SPOOL_PENDING);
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
    size_t len = spool->bytes.len;
    spool->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = stream->key,
        .value = gb_codec_slice(&spool->bytes),
        .options = stream->options,
        .done = committed,
        .arg = stream,
    };
    /* The order counts the bytes from here on. */
    cluster->call_bytes -= len;
    int rc = stream->size != GOBLIN_SIZE_UNKNOWN && stream->size != len
                 ? GOBLIN_ESIZE
                 : gb_backend_cluster_change(backend, stream->loop, &spool->change);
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
