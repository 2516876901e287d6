/*
 * A first-in, first-out queue of bytes that keeps its contents in the *spool*, the server's
 * temporary file. The caching proxy uses it for slow clients. The queue's *owner* runs on an event
 * loop. It appends and takes what it can, calls gb_spool_queue_run, and tries again when the queue
 * calls its `wake` function (spool_queue.h).
 *
 * Problem: An event loop must not wait for a file. And thousands of queues may wait for slow
 * clients at once, so a waiting queue should hold no memory.
 *
 * Method: All file access happens in a *job* on a worker thread. The bytes are in up to three
 * places, from the oldest to the newest:
 *
 *     the spool  <-  the buffer `writing`  <-  the buffer `filling`  <-  the owner appends
 *
 * The owner appends to `filling` while a job writes `writing` to the spool. The same job frees the
 * spool's space of the bytes that have been taken, and reads the next bytes into a third buffer,
 * `front`, from which the owner takes them. If the spool holds nothing, the owner takes from the
 * other two buffers directly. Each buffer comes from memory that the owner has reserved, or from
 * *spare* memory, the unused part of the server's budget for network buffers. It is freed as soon
 * as it is empty.
 *
 * Invariants: While a job runs, the loop touches only `filling` and `len`. `front` is a copy of the
 * spool's bytes from `head` on. Taking bytes never fails for lack of memory.
 */
#include "server/backend/spool_queue.h"

#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include <goblin/stats.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/backend.h"
#include "server/loop/context.h"

#define SMALL_BYTES    GB_LIMITS_BUFFER_MIN_BYTES
#define FALLBACK_BYTES 512u

/* The bytes from `start` to `end` are in use. */
struct buffer {
    unsigned char *bytes;
    size_t capacity; /* what it has taken from the spare memory, unless `is_reserved` */
    bool is_reserved;
    size_t start;
    size_t end;
};

struct gb_spool_queue {
    struct gb_loop *loop;
    void (*wake)(void *arg); /* NULL: the owner has destroyed the queue */
    void *arg;
    uint64_t max_bytes;
    bool is_reserved;      /* this struct is in the owner's reservation, not spare memory */
    size_t reserved_bytes; /* reserved by the owner, and not used by a buffer now */
    uint64_t len;
    struct gb_spooled spooled;
    uint64_t head; /* the offset in `spooled` of the first byte that has not been taken */
    struct buffer front;
    struct buffer writing;
    struct buffer filling;
    size_t read_bytes; /* what the owner wants in `front`; 0: nothing */
    bool has_written;  /* the last write has succeeded */
    int error;
    bool is_busy;
    /* The work of the running job, and the result of its write. */
    struct gb_job job;
    bool job_reads;
    bool job_writes;
    bool job_has_written;
    unsigned char fallback_front[FALLBACK_BYTES]; /* serves as `front` when no memory is spare */
};

static struct gb_spool *spool_of(const struct gb_spool_queue *queue)
{
    return &queue->loop->backend->spool;
}

/* ---- buffers -------------------------------------------------------------------------------- */

static size_t buffer_len(const struct buffer *buffer)
{
    return buffer->end - buffer->start;
}

static bool try_allocate(struct gb_loop *loop, struct buffer *buffer, size_t capacity,
                         enum gb_limits_need need)
{
    if (!gb_limits_take_spare(loop->limits, capacity, need)) {
        return false;
    }
    unsigned char *bytes = malloc(capacity);
    if (bytes == NULL) {
        gb_loop_give_bytes(loop, capacity);
        return false;
    }
    *buffer = (struct buffer){.bytes = bytes, .capacity = capacity};
    return true;
}

/* Allocates a buffer of `capacity` bytes, or a smaller one if memory is short. Returns false if
 * even that fails. A large buffer only adds speed, so it asks with GB_LIMITS_FOR_SPEED, which is
 * refused sooner than GB_LIMITS_FOR_COPY. */
static bool allocate(struct gb_spool_queue *queue, struct buffer *buffer, size_t capacity)
{
    struct gb_loop *loop = queue->loop;
    GB_DEV_ASSERT(buffer->bytes == NULL && capacity > 0);
    if (capacity > SMALL_BYTES && try_allocate(loop, buffer, capacity, GB_LIMITS_FOR_SPEED)) {
        return true;
    }
    if (queue->reserved_bytes == 0) {
        return try_allocate(loop, buffer, gb_min(capacity, SMALL_BYTES), GB_LIMITS_FOR_COPY);
    }
    capacity = gb_min(capacity, queue->reserved_bytes);
    unsigned char *bytes = malloc(capacity);
    if (bytes == NULL) {
        return false;
    }
    *buffer = (struct buffer){.bytes = bytes, .capacity = capacity, .is_reserved = true};
    queue->reserved_bytes -= capacity;
    return true;
}

static void free_buffer(struct gb_spool_queue *queue, struct buffer *buffer)
{
    if (buffer->is_reserved) {
        free(buffer->bytes);
        queue->reserved_bytes += buffer->capacity;
    } else if (buffer->capacity > 0) {
        free(buffer->bytes);
        gb_loop_give_bytes(queue->loop, buffer->capacity);
    }
    *buffer = (struct buffer){};
}

/* ---- creation ------------------------------------------------------------------------------- */

struct gb_spool_queue *gb_spool_queue_create(struct gb_loop *loop, uint64_t max_bytes,
                                             size_t reserved_bytes, void (*wake)(void *arg),
                                             void *arg)
{
    const size_t size = sizeof(struct gb_spool_queue);
    const bool is_reserved = reserved_bytes > size;
    struct buffer memory = {};
    if (is_reserved) {
        memory.bytes = malloc(size);
    } else {
        (void)try_allocate(loop, &memory, size, GB_LIMITS_FOR_COPY);
    }
    if (memory.bytes == NULL) {
        return NULL;
    }
    struct gb_spool_queue *queue = (void *)memory.bytes;
    *queue = (struct gb_spool_queue){.loop = loop,
                                     .wake = wake,
                                     .arg = arg,
                                     .max_bytes = max_bytes,
                                     .is_reserved = is_reserved,
                                     .reserved_bytes = is_reserved ? reserved_bytes - size : 0};
    return queue;
}

static struct gb_spool_queue *queue_of(struct gb_job *job)
{
    return GB_CONTAINER_OF(job, struct gb_spool_queue, job);
}

static void run_disposal(struct gb_job *job)
{
    struct gb_spool_queue *queue = queue_of(job);
    gb_spool_drop(spool_of(queue), &queue->spooled);
}

static void end_disposal(struct gb_job *job)
{
    struct gb_spool_queue *queue = queue_of(job);
    if (!queue->is_reserved) {
        gb_loop_give_bytes(queue->loop, sizeof(*queue));
    }
    free(queue);
}

/* Frees the queue. Releasing its space in the spool may block, so a last job does that. */
static void dispose(struct gb_spool_queue *queue)
{
    free_buffer(queue, &queue->front);
    free_buffer(queue, &queue->writing);
    free_buffer(queue, &queue->filling);
    if (queue->spooled.slots == NULL) {
        end_disposal(&queue->job);
        return;
    }
    queue->job = (struct gb_job){.run = run_disposal, .done = end_disposal};
    gb_work_submit(queue->loop->work, queue->loop, &queue->job);
}

void gb_spool_queue_destroy(struct gb_spool_queue *queue)
{
    if (queue == NULL) {
        return;
    }
    queue->wake = NULL;
    if (!queue->is_busy) {
        dispose(queue);
    }
}

uint64_t gb_spool_queue_len(const struct gb_spool_queue *queue)
{
    return queue->len;
}

bool gb_spool_queue_is_busy(const struct gb_spool_queue *queue)
{
    return queue->is_busy;
}

int gb_spool_queue_error(const struct gb_spool_queue *queue)
{
    return queue->is_busy ? 0 : queue->error;
}

/* ---- appending ------------------------------------------------------------------------------ */

/* Allocates `filling`. A buffer that the spool refuses stays in RAM for as long as the client
 * likes. So a queue gets a second buffer only while its writes succeed, and no buffer while the
 * spool is at its limit. */
static bool add_buffer(struct gb_spool_queue *queue, size_t buffer_bytes)
{
    if (queue->writing.bytes != NULL && !queue->has_written) {
        return false;
    }
    const uint64_t space = gb_spool_space(spool_of(queue), GB_SPOOL_PROXY);
    return space > 0 && allocate(queue, &queue->filling, gb_min(buffer_bytes, space));
}

size_t gb_spool_queue_space(struct gb_spool_queue *queue, size_t buffer_bytes)
{
    const uint64_t allowed = queue->max_bytes - queue->len;
    if (allowed == 0 ||
        (queue->filling.bytes == NULL && !add_buffer(queue, gb_min(buffer_bytes, allowed)))) {
        return 0;
    }
    return gb_min(queue->filling.capacity - queue->filling.end, allowed);
}

void gb_spool_queue_append(struct gb_spool_queue *queue, const void *data, size_t len)
{
    struct buffer *filling = &queue->filling;
    GB_ASSERT(len > 0 && len <= filling->capacity - filling->end);
    memcpy(filling->bytes + filling->end, data, len);
    filling->end += len;
    queue->len += len;
}

/* ---- taking --------------------------------------------------------------------------------- */

/* Returns the buffer that has the first byte, or would have it after a read. */
static struct buffer *first_buffer(struct gb_spool_queue *queue)
{
    if (queue->head < queue->spooled.len) {
        return &queue->front;
    }
    return queue->writing.bytes != NULL ? &queue->writing : &queue->filling;
}

struct goblin_slice gb_spool_queue_peek(struct gb_spool_queue *queue, size_t read_bytes)
{
    if (queue->is_busy || queue->len == 0 || queue->error < 0) {
        return (struct goblin_slice){};
    }
    const struct buffer *first = first_buffer(queue);
    if (first->bytes == NULL) {
        queue->read_bytes = read_bytes;
        return (struct goblin_slice){};
    }
    return (struct goblin_slice){first->bytes + first->start, buffer_len(first)};
}

void gb_spool_queue_take(struct gb_spool_queue *queue, size_t len)
{
    GB_ASSERT(!queue->is_busy);
    struct buffer *first = first_buffer(queue);
    GB_ASSERT(len <= buffer_len(first));
    first->start += len;
    queue->len -= len;
    if (first == &queue->front) {
        queue->head += len;
    }
    if (buffer_len(first) == 0) {
        free_buffer(queue, first);
    }
}

void gb_spool_queue_release(struct gb_spool_queue *queue)
{
    if (!queue->is_busy) {
        free_buffer(queue, &queue->front);
        queue->read_bytes = 0;
    }
}

/* ---- jobs ----------------------------------------------------------------------------------- */

/* Returns whether the file system can take `len` more bytes in addition to the files that the store
 * has yet to allocate there. The spool must not use up the store's disk space. */
static bool leaves_space_for_store(const struct gb_spool_queue *queue, size_t len)
{
    const struct gb_context *context = queue->loop->context;
    struct statvfs system;
    if (fstatvfs(spool_of(queue)->fd, &system) != 0 || system.f_blocks == 0) {
        return true;
    }
    const uint64_t free_bytes = (uint64_t)system.f_bavail * system.f_frsize;
    if (free_bytes >= context->disk_bytes + len) {
        return true;
    }
    struct goblin_stats stats;
    goblin_stats(queue->loop->store, &stats);
    const uint64_t unallocated = stats.disk_bytes - gb_min(stats.disk_bytes, stats.disk_file_bytes);
    return free_bytes >= unallocated / gb_max(context->dir_count, 1) + len;
}

/* The job. It frees space before it writes, so that a full spool takes new bytes as fast as old
 * ones leave. */
static void run_job(struct gb_job *job)
{
    struct gb_spool_queue *queue = queue_of(job);
    struct gb_spool *spool = spool_of(queue);
    queue->head -= gb_spool_drop_front(spool, &queue->spooled, queue->head);
    if (queue->job_reads) {
        queue->error = gb_spool_read(spool, &queue->spooled, queue->head, queue->front.bytes,
                                     queue->front.end);
    }
    const struct buffer *writing = &queue->writing;
    queue->job_has_written = false;
    if (queue->job_writes && leaves_space_for_store(queue, buffer_len(writing))) {
        queue->job_has_written =
            gb_spool_append_as(spool, &queue->spooled, GB_SPOOL_PROXY,
                               writing->bytes + writing->start, buffer_len(writing)) == 0;
    }
}

static void end_job(struct gb_job *job)
{
    struct gb_spool_queue *queue = queue_of(job);
    queue->is_busy = false;
    if (queue->wake == NULL) {
        dispose(queue);
        return;
    }
    if (queue->job_writes) {
        queue->has_written = queue->job_has_written;
    }
    if (queue->job_writes && queue->has_written) {
        gb_metrics_add(queue->loop->metrics, GB_METRICS_origin_spooled_bytes,
                       buffer_len(&queue->writing));
        free_buffer(queue, &queue->writing);
    }
    queue->wake(queue->arg);
}

/* Gives `front` a buffer for the next read. Without memory it uses `fallback_front`, so that the
 * queue can always be emptied. */
static void prepare_front(struct gb_spool_queue *queue)
{
    const size_t len = gb_min(queue->read_bytes, queue->spooled.len - queue->head);
    queue->read_bytes = 0;
    if (allocate(queue, &queue->front, len)) {
        queue->front.end = queue->front.capacity;
    } else {
        queue->front = (struct buffer){.bytes = queue->fallback_front,
                                       .end = gb_min(len, sizeof(queue->fallback_front))};
    }
}

void gb_spool_queue_run(struct gb_spool_queue *queue, enum gb_spool_queue_writes writes)
{
    if (buffer_len(&queue->filling) == 0) {
        free_buffer(queue, &queue->filling);
    }
    if (queue->is_busy) {
        return;
    }
    queue->job_reads = queue->read_bytes > 0;
    if (queue->job_reads) {
        prepare_front(queue);
    }
    /* A refused write is repeated only together with a read, which may have freed space. Otherwise
     * each failure would wake the owner, who would ask for the next attempt. */
    const bool is_refused = queue->writing.bytes != NULL;
    if (writes == GB_SPOOL_QUEUE_WRITE_ALL && !is_refused) {
        queue->writing = queue->filling;
        queue->filling = (struct buffer){};
    }
    queue->job_writes = queue->writing.bytes != NULL && (!is_refused || queue->job_reads);
    if (queue->job_reads || queue->job_writes) {
        queue->is_busy = true;
        queue->job = (struct gb_job){.run = run_job, .done = end_job};
        gb_work_submit(queue->loop->work, queue->loop, &queue->job);
    }
}
