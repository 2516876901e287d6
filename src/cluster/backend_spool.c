/*
 * Streams on a node. The value is gathered before any of it is replicated, so a slow client holds
 * up nobody: a short one in memory, a longer one in a nameless file in the node's directory.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/bits.h"
#include "cluster/run.h"

#define MEMORY_BYTES (256 * GB_KIB)
#define FILES_MAX    128u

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
    bool has_file;          /* it counts in spool_files */
    int fd;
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
        if (spool->fd >= 0) {
            (void)close(spool->fd);
        }
        cluster->spool_files -= spool->has_file;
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
    *spool = (struct spool){.room = room, .fd = -1};
    gb_run_cluster_of(backend)->streams++;
    tell_later(stream, GOBLIN_OK, SPOOL_PENDING);
}

/* ---- the file ------------------------------------------------------------------------------ */

static struct gb_stream *stream_of(struct gb_job *job)
{
    return (void *)((char *)job - offsetof(struct gb_stream, job));
}

static int create_file(const char *dir)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/.XXXXXX", dir);
    int fd = mkostemp(path, O_CLOEXEC);
    if (fd >= 0) {
        (void)unlink(path);
    }
    return fd;
}

static bool write_all(int fd, const unsigned char *data, size_t len)
{
    while (len > 0) {
        ssize_t written = write(fd, data, len);
        if (written <= 0) {
            return false;
        }
        data += written;
        len -= (size_t)written;
    }
    return true;
}

static void write_file(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    struct spool *spool = stream->spool;
    if (spool->fd < 0) {
        spool->fd = create_file(gb_run_cluster_of(stream->loop->backend)->options.dir);
    }
    bool written = spool->fd >= 0 && write_all(spool->fd, spool->bytes.data, spool->bytes.len) &&
                   write_all(spool->fd, stream->data, stream->len);
    stream->result = written ? GOBLIN_OK : errno != 0 ? -errno : -EIO;
}

/* To clients, -ENOSPC would mean the quota. */
static void wrote_file(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    if (stream->result < 0) {
        const struct gb_log_field field[] = {GB_LOG_TEXT("error", goblin_strerror(stream->result))};
        gb_log_event(gb_run_cluster_of(stream->loop->backend)->log, GOBLIN_LOG_WARN, "spool_failed",
                     field, 1);
        stream->result = -EBUSY;
    }
    release_bytes(stream);
    tell(stream);
}

/* ---- writing ------------------------------------------------------------------------------- */

static bool stays_in_memory(const struct gb_cluster *cluster, const struct spool *spool)
{
    return !spool->has_file && spool->len <= MEMORY_BYTES &&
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
    if (!spool->has_file) {
        spool->has_file = true;
        if (++cluster->spool_files > FILES_MAX) {
            tell_later(stream, -EBUSY, SPOOL_PENDING);
            return;
        }
    }
    stream->state = SPOOL_PENDING;
    stream->job.run = write_file;
    stream->job.done = wrote_file;
    gb_work_submit(stream->loop->work, stream->loop, &stream->job);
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
        .done = committed,
        .arg = stream,
    };
    /* The order counts the bytes from here on. */
    cluster->call_bytes -= spool->bytes.len;
    int rc = GOBLIN_ESIZE;
    if (stream->size == GOBLIN_SIZE_UNKNOWN || stream->size == spool->len) {
        rc = spool->has_file
                 ? gb_backend_upload(stream->loop, &spool->change, spool->fd, spool->len)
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
