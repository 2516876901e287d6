/*
 * Streams of the local backend. Every call runs as a job on a worker thread: a run_ function does
 * the blocking part, and an end_ function continues on the stream's event loop.
 *
 * Problem: a stream needs a goblin_writer, and only a limited number of writers can be open. Slow
 * clients must not occupy them all, and an upload must not be refused for lack of one.
 *
 * Method: at most half of the writers go to *direct* streams, which keep theirs while their bytes
 * arrive. Other streams collect their bytes in the spool (spool.h), and need a writer only while
 * these are copied at commit. When the spool has no space, a stream waits in a queue until it can
 * become direct or the spool has space again. If the engine has no write block, or no space for
 * another uncommitted value, the stream returns to the queue until another stream ends. If no other
 * stream has a writer, the error is reported instead.
 *
 * A cache evicts for every byte that a writer takes, and a value of unknown size may prove too long
 * to store. So once such values together have unsized_max_bytes, they *overflow* into the spool
 * until their commits. If they fill that too, none of them could end. So one, the *finisher*, gets
 * space for the longest value, and the others are *blocked* until space returns. Several long
 * values might not fit in the store uncommitted, so only one, the *committer*, is copied at a time.
 *
 * Invariants: active <= streams_max and direct <= direct_max. Each stream is counted according to
 * its `usage`, which changes only in set_usage_locked. A stream has at most one job pending. All
 * loops share the queue, so the thread of any loop may start a queued stream. Streams are blocked
 * only while there is a finisher, which waits only for committers. These wait for no other stream.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/backend_local.h"
#include "server/util/metrics.h"

#define COPY_BYTES   (64 * GB_KIB) /* size of the buffer for copying from the spool to a writer */
#define REGION_BYTES (4 * GB_MIB) /* a writer of unknown size reserves at least this much at once */

/* Which counters of struct gb_local include a stream. The last two values count as `active`. */
enum stream_usage {
    USAGE_NONE = 0,
    /* No writer: in the queue, or collecting in the spool. */
    USAGE_WAITING,
    /* Keeps a writer while its bytes arrive. */
    USAGE_DIRECT,
    /* Has a writer only to copy its spooled bytes and commit. */
    USAGE_COPYING,
};

enum stream_state {
    STATE_NONE = 0,
    /* In the queue for a writer, blocked, or waiting for the committer. */
    STATE_QUEUED,
    STATE_BEGINNING,
    /* Idle, and ready for the next call. */
    STATE_OPEN,
    /* A write, or a read of written bytes, is pending. */
    STATE_WRITING,
    STATE_COMMITTING,
    STATE_FAILED, /* a call failed; no write or commit may follow */
    STATE_FINISHED,
};

static struct gb_stream *stream_of(struct gb_job *job)
{
    return GB_CONTAINER_OF(job, struct gb_stream, job);
}

static struct gb_local *local_of(const struct gb_stream *stream)
{
    return gb_local_of(stream->loop->backend);
}

static void run_begin(struct gb_job *job);
static void end_begin(struct gb_job *job);
static void run_spool(struct gb_job *job);
static void end_spool(struct gb_job *job);
static void run_write(struct gb_job *job);
static void end_direct_write(struct gb_job *job);

/* ---- the queue for writers ------------------------------------------------------------------ */

/* Changes a stream's usage and updates the counters to match. A counted stream holds its loop,
 * because another loop may start it from the queue at any time. */
static void set_usage_locked(struct gb_local *local, struct gb_stream *stream, uint8_t usage)
{
    if (stream->usage == USAGE_NONE && usage != USAGE_NONE) {
        gb_loop_hold(stream->loop);
    } else if (stream->usage != USAGE_NONE && usage == USAGE_NONE) {
        gb_loop_release(stream->loop);
    }
    if (stream->usage == USAGE_WAITING) {
        local->waiting--;
    }
    if (stream->usage == USAGE_DIRECT) {
        local->direct--;
    }
    if (stream->usage >= USAGE_DIRECT) {
        local->active--;
    }
    stream->usage = usage;
    if (usage == USAGE_WAITING) {
        local->waiting++;
    }
    if (usage == USAGE_DIRECT) {
        local->direct++;
    }
    if (usage >= USAGE_DIRECT) {
        local->active++;
    }
}

static void insert_locked(struct gb_stream *before, struct gb_stream *stream)
{
    stream->prev = before;
    stream->next = before->next;
    before->next->prev = stream;
    before->next = stream;
    stream->state = STATE_QUEUED;
}

static void enqueue_locked(struct gb_local *local, struct gb_stream *stream, bool at_front)
{
    insert_locked(at_front ? &local->queue : local->queue.prev, stream);
    set_usage_locked(local, stream, USAGE_WAITING);
}

static void dequeue_locked(struct gb_stream *stream)
{
    stream->prev->next = stream->next;
    stream->next->prev = stream->prev;
    stream->next = stream->prev = NULL;
}

/* Returns whether the limits allow the stream a writer. A stream that only has to commit is exempt
 * from the limit on direct streams. */
static bool may_start_locked(const struct gb_local *local, const struct gb_stream *stream)
{
    return local->active < local->streams_max &&
           (stream->resume_state == STATE_COMMITTING || local->direct < local->direct_max);
}

/* Counts the stream as active, and has a worker open its writer. */
static void start_locked(struct gb_local *local, struct gb_stream *stream)
{
    set_usage_locked(local, stream,
                     stream->resume_state == STATE_COMMITTING ? USAGE_COPYING : USAGE_DIRECT);
    stream->state = STATE_BEGINNING;
    stream->ended_before = local->ended;
    stream->job.run = run_begin;
    stream->job.done = end_begin;
    gb_work_submit(local->work, stream->loop, &stream->job);
}

/* Starts the first queued stream that the limits allow, if there is one. */
static void start_next_locked(struct gb_local *local)
{
    for (struct gb_stream *next = local->queue.next; next != &local->queue; next = next->next) {
        if (may_start_locked(local, next)) {
            dequeue_locked(next);
            start_locked(local, next);
            return;
        }
    }
}

/* Repeats a write that the spool has refused. Takes the last such stream, which loses no place in
 * the queue if it is refused again. A success leads to the next. */
static void retry_spool(struct gb_local *local)
{
    (void)pthread_mutex_lock(&local->lock);
    struct gb_stream *stream = local->queue.prev;
    while (stream != &local->queue && stream->resume_state != STATE_WRITING) {
        stream = stream->prev;
    }
    if (stream != &local->queue) {
        dequeue_locked(stream);
        stream->state = STATE_WRITING;
        stream->job.run = run_spool;
        stream->job.done = end_spool;
        gb_work_submit(local->work, stream->loop, &stream->job);
    }
    (void)pthread_mutex_unlock(&local->lock);
}

/* Repeats the writes of the blocked streams. */
static void unblock_locked(struct gb_local *local)
{
    while (local->blocked.next != &local->blocked) {
        struct gb_stream *stream = local->blocked.next;
        dequeue_locked(stream);
        stream->state = STATE_WRITING;
        stream->job.run = run_write;
        stream->job.done = end_direct_write;
        gb_work_submit(local->work, stream->loop, &stream->job);
    }
}

/* Call after the spooled bytes, whose use was `before`, may have left the space for overflows. */
static void unblock_if_moved(struct gb_stream *stream, enum gb_spool_use before)
{
    struct gb_local *local = local_of(stream);
    if (before == GB_SPOOL_OVERFLOW && stream->spooled.use != GB_SPOOL_OVERFLOW) {
        (void)pthread_mutex_lock(&local->lock);
        local->ended++;
        unblock_locked(local);
        (void)pthread_mutex_unlock(&local->lock);
    }
}

/* Returns how much of gb_local.unsized_bytes the stream takes with `len` bytes in its writer. */
static uint64_t unsized_charge(const struct gb_stream *stream, uint64_t len)
{
    return stream->size == GOBLIN_SIZE_UNKNOWN ? gb_align_up(len, REGION_BYTES) : 0;
}

/* Changes the state of a stream that has no writer now. If it had one, the next stream in the queue
 * may start. */
static void release_stream(struct gb_stream *stream, enum stream_state state)
{
    struct gb_local *local = local_of(stream);
    (void)pthread_mutex_lock(&local->lock);
    bool had_writer = stream->usage >= USAGE_DIRECT;
    stream->state = (uint8_t)state;
    set_usage_locked(local, stream, USAGE_NONE);
    if (had_writer) {
        if (stream->begun) {
            local->ended++;
        }
        atomic_fetch_sub(&local->unsized_bytes, unsized_charge(stream, stream->writer_bytes));
        local->finisher = local->finisher == stream ? NULL : local->finisher;
        unblock_locked(local);
        start_next_locked(local);
    }
    (void)pthread_mutex_unlock(&local->lock);
    retry_spool(local);
}

/* Queues a spooling stream for a writer. `resume_state` names the call that continues once it has
 * one: STATE_WRITING or STATE_COMMITTING. */
static void request_writer(struct gb_stream *stream, enum stream_state resume_state)
{
    struct gb_local *local = local_of(stream);
    (void)pthread_mutex_lock(&local->lock);
    stream->resume_state = (uint8_t)resume_state;
    enqueue_locked(local, stream, false);
    start_next_locked(local);
    (void)pthread_mutex_unlock(&local->lock);
}

/* ---- on the workers ------------------------------------------------------------------------ */

/* Copies the stream's spooled bytes, if any, to its writer. */
static int copy_spooled(struct gb_stream *stream)
{
    unsigned char bytes[COPY_BYTES];
    int rc = GOBLIN_OK;
    for (uint64_t at = 0; rc == GOBLIN_OK && at < stream->spooled.len; at += sizeof(bytes)) {
        size_t len = (size_t)gb_min(sizeof(bytes), stream->spooled.len - at);
        rc = gb_spool_read(&stream->loop->backend->spool, &stream->spooled, at, bytes, len);
        if (rc >= 0) {
            rc = goblin_writer_write(stream->writer, bytes, len);
        }
    }
    return rc;
}

static void run_abort(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    goblin_writer_abort(stream->writer);
    stream->writer = NULL;
    gb_spool_drop(&stream->loop->backend->spool, &stream->spooled);
}

static int open_writer(struct gb_stream *stream)
{
    return goblin_writer_begin(&stream->writer, local_of(stream)->store, stream->key, stream->size,
                               &stream->options);
}

static void run_begin(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    stream->options.condition |= stream->keeps;
    if (gb_served_slots_has(stream->loop->backend->slots, stream->key)) {
        stream->result = open_writer(stream);
    } else {
        stream->result = GB_BACKEND_EFOREIGN;
    }
    if (stream->result == -ENOMEM) {
        (void)pthread_rwlock_wrlock(&local_of(stream)->copying);
        stream->result = open_writer(stream);
        (void)pthread_rwlock_unlock(&local_of(stream)->copying);
    }
    stream->begun = stream->result >= 0;
}

static void run_nothing(struct gb_job *job)
{
    stream_of(job)->result = GOBLIN_OK;
}

static void run_spool(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    bool taken =
        gb_spool_append(&stream->loop->backend->spool, &stream->spooled, stream->data, stream->len);
    stream->result = taken ? GOBLIN_OK : -ENOSPC;
}

static int append_as(struct gb_stream *stream, enum gb_spool_use use, size_t len)
{
    const enum gb_spool_use before = stream->spooled.use;
    const int rc =
        gb_spool_append_as(&stream->loop->backend->spool, &stream->spooled, use, stream->data, len);
    unblock_if_moved(stream, before);
    return rc;
}

static void run_spill(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    const uint64_t start = stream->writer_bytes + stream->dropped_bytes;
    stream->dropped_bytes += gb_spool_drop_front(&stream->loop->backend->spool, &stream->spooled,
                                                 stream->offset - gb_min(stream->offset, start));
    const int rc = append_as(stream, GB_SPOOL_RELAY, stream->len);
    stream->result = rc < 0 ? rc : GOBLIN_OK;
}

/* Frees the space for overflows of a refused stream that stays, as its readers may take long. */
static void count_as_relay(struct gb_stream *stream)
{
    if (stream->if_refused == GB_STREAM_STAYS && stream->spooled.use == GB_SPOOL_OVERFLOW) {
        (void)append_as(stream, GB_SPOOL_RELAY, 0);
    }
}

/* Returns the length up to which a stream may overflow: half of the store, like any value. One that
 * may become a relay gets half of what the relays leave, so that any number of them fit. */
static uint64_t overflow_max_bytes(const struct gb_stream *stream)
{
    struct gb_spool *spool = &stream->loop->backend->spool;
    const uint64_t whole = 4 * spool->max_bytes;
    const uint64_t relayed =
        stream->if_refused == GB_STREAM_STAYS ? gb_spool_used_bytes(spool, GB_SPOOL_RELAY) : 0;
    return (whole - gb_min(whole, relayed)) / 2;
}

/* Passes any spooled bytes and then the new ones to the writer. */
static int write_through(struct gb_stream *stream)
{
    int rc = copy_spooled(stream);
    if (rc < 0) {
        return rc;
    }
    stream->writer_bytes += stream->spooled.len;
    const enum gb_spool_use before = stream->spooled.use;
    gb_spool_drop(&stream->loop->backend->spool, &stream->spooled);
    unblock_if_moved(stream, before);
    rc = goblin_writer_write(stream->writer, stream->data, stream->len);
    stream->writer_bytes += rc == GOBLIN_OK ? stream->len : 0;
    return rc;
}

/* Writes to the store, or overflows under `use`. Returns -ENOBUFS if other streams have that space.
 * If the spool's file system is full, the store takes the bytes after all. */
static int write_or_overflow(struct gb_stream *stream, enum gb_spool_use use)
{
    struct gb_local *local = local_of(stream);
    const uint64_t len = stream->writer_bytes + stream->spooled.len + stream->len;
    const uint64_t charge = unsized_charge(stream, len);
    const uint64_t more = charge - unsized_charge(stream, stream->writer_bytes);
    const uint64_t total = atomic_fetch_add(&local->unsized_bytes, more) + more;
    int rc = -ENOSPC;
    if (more == 0 || total <= local->unsized_max_bytes) {
        rc = write_through(stream);
    } else if (len <= overflow_max_bytes(stream)) {
        rc = append_as(stream, use, stream->len);
        if (rc == -EIO) {
            rc = write_through(stream);
        }
    }
    atomic_fetch_sub(&local->unsized_bytes, charge - unsized_charge(stream, stream->writer_bytes));
    return rc < 0 ? rc : GOBLIN_OK;
}

static void run_finisher_write(struct gb_job *job)
{
    const int rc = write_or_overflow(stream_of(job), GB_SPOOL_FINISHER);
    stream_of(job)->result = rc == -ENOBUFS ? -ENOMEM : rc;
}

static void run_write(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    stream->ended_before = local_of(stream)->ended;
    if (stream->spooled.use == GB_SPOOL_FINISHER) {
        run_finisher_write(job);
    } else {
        stream->result = write_or_overflow(stream, GB_SPOOL_OVERFLOW);
    }
    if (stream->result < 0) {
        count_as_relay(stream);
    }
}

static int read_back(struct gb_stream *stream, uint64_t offset, void *to, size_t len)
{
    const uint64_t border = gb_max(offset, stream->writer_bytes);
    const size_t first = (size_t)gb_min(len, border - offset);
    int rc = GOBLIN_OK;
    if (first > 0) {
        rc = goblin_writer_read(stream->writer, offset, to, first);
    }
    if (rc == GOBLIN_OK && first < len) {
        rc = gb_spool_read(&stream->loop->backend->spool, &stream->spooled,
                           border - stream->writer_bytes - stream->dropped_bytes,
                           (char *)to + first, len - first);
    }
    return rc < 0 ? rc : GOBLIN_OK;
}

static void run_read(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    stream->result = read_back(stream, stream->offset, stream->to, stream->len);
}

/* Puts the whole value into the spool, so that it needs no writer. Changes nothing on failure. */
static void move_to_spool(struct gb_stream *stream)
{
    struct gb_local *local = local_of(stream);
    const uint64_t size = stream->writer_bytes + stream->spooled.len;
    unsigned char bytes[COPY_BYTES];
    struct gb_spooled whole = {};
    while (whole.len < size) {
        const size_t len = (size_t)gb_min(sizeof(bytes), size - whole.len);
        if (read_back(stream, whole.len, bytes, len) < 0 ||
            gb_spool_append_as(&local->backend.spool, &whole, GB_SPOOL_RELAY, bytes, len) < 0) {
            gb_spool_drop(&local->backend.spool, &whole);
            return;
        }
    }
    gb_spool_drop(&local->backend.spool, &stream->spooled);
    stream->spooled = whole;
    atomic_fetch_sub(&local->unsized_bytes, unsized_charge(stream, stream->writer_bytes));
    stream->writer_bytes = 0;
}

/* Returns whether the stream's commit was refused, and its bytes must remain readable. */
static bool stays(const struct gb_stream *stream)
{
    return stream->resume_state == STATE_COMMITTING && stream->result != GOBLIN_OK &&
           stream->if_refused == GB_STREAM_STAYS;
}

/* Without a writer, the result is that of the attempt to open one. */
static void run_commit(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    int rc;
    if (stream->writer != NULL) {
        rc = copy_spooled(stream);
    } else {
        rc = stream->result;
    }
    stream->result = rc < 0 ? rc : goblin_writer_try_commit(stream->writer, &stream->version);
    if (stream->result == GOBLIN_OK) {
        stream->writer = NULL;
    }
    if (!stays(stream)) {
        run_abort(job);
        return;
    }
    if (stream->writer_bytes > 0 && stream->spooled.len > 0) {
        move_to_spool(stream); /* the writer now holds more than its part of unsized_bytes */
    }
    count_as_relay(stream);
    if (stream->writer_bytes == 0) {
        goblin_writer_abort(stream->writer);
        stream->writer = NULL;
    }
}

/* ---- back on the loop ---------------------------------------------------------------------- */

static void end_abort(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    release_stream(stream, STATE_FINISHED);
    stream->gone(stream);
}

static void submit_job(struct gb_stream *stream, void (*run)(struct gb_job *job),
                       void (*done)(struct gb_job *job))
{
    stream->job.run = run;
    stream->job.done = done;
    gb_work_submit(local_of(stream)->work, stream->loop, &stream->job);
}

/* Releases the writer and the spooled bytes of an aborted stream, and then calls `gone`. No job of
 * the stream may be pending. */
static void abort_now(struct gb_stream *stream)
{
    if (stream->writer != NULL || stream->spooled.slots != NULL) {
        submit_job(stream, run_abort, end_abort);
    } else {
        end_abort(&stream->job);
    }
}

/* Puts the stream back at the front of the queue if its writer could not be opened for lack of
 * memory or space, which other active streams may be holding. Returns whether it did. */
static bool try_requeue(struct gb_local *local, struct gb_stream *stream)
{
    if ((stream->result != -ENOMEM && stream->result != -ENOSPC) || stream->aborted ||
        stream->begun) {
        return false;
    }
    (void)pthread_mutex_lock(&local->lock);
    bool requeued = local->active > 1;
    if (requeued) {
        enqueue_locked(local, stream, true);
    } else if (local->ended != stream->ended_before) {
        start_locked(local, stream); /* the last of them has ended since */
        requeued = true;
    }
    (void)pthread_mutex_unlock(&local->lock);
    return requeued;
}

static void end_discard(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    if (stream->aborted) {
        abort_now(stream);
        return;
    }
    release_stream(stream, STATE_FAILED);
    stream->done(stream);
}

/* A failed stream without readers frees everything at once, as its abort may come much later. */
static void end_write(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    if (stream->aborted) {
        abort_now(stream);
        return;
    }
    if (stream->result < 0 && stream->if_refused == GB_STREAM_ENDS) {
        submit_job(stream, run_abort, end_discard);
        return;
    }
    stream->state = stream->result < 0 ? STATE_FAILED : STATE_OPEN;
    stream->done(stream);
}

/* Reports a write, unless it found no space to overflow. A stream that stays has readers, who must
 * not wait for another stream. */
static void end_direct_write(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    struct gb_local *local = local_of(stream);
    if (stream->result != -ENOBUFS || stream->aborted || stream->if_refused == GB_STREAM_STAYS) {
        end_write(job);
        return;
    }
    gb_metrics_add(stream->loop->metrics, GB_METRICS_waits_stream, 1);
    (void)pthread_mutex_lock(&local->lock);
    if (local->finisher == NULL || local->finisher == stream) {
        local->finisher = stream;
        submit_job(stream, run_finisher_write, end_write);
    } else if (local->ended != stream->ended_before) {
        submit_job(stream, run_write, end_direct_write); /* space has returned since */
    } else {
        insert_locked(local->blocked.prev, stream);
    }
    (void)pthread_mutex_unlock(&local->lock);
}

/* Ends the stream, unless it stays, and reports stream->result. */
static void end_commit(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    if (stream->aborted) {
        abort_now(stream);
        return;
    }
    if (stream->writer != NULL) {
        stream->state = STATE_FAILED;
    } else {
        release_stream(stream, stays(stream) ? STATE_FAILED : STATE_FINISHED);
    }
    stream->done(stream);
}

static void end_long_commit(struct gb_job *job);

static void start_committer_locked(struct gb_local *local)
{
    if (local->committer == NULL && local->commits.next != &local->commits) {
        local->committer = local->commits.next;
        dequeue_locked(local->committer);
        local->committer->state = STATE_COMMITTING;
        submit_job(local->committer, run_commit, end_long_commit);
    }
}

static void end_long_commit(struct gb_job *job)
{
    struct gb_local *local = local_of(stream_of(job));
    (void)pthread_mutex_lock(&local->lock);
    GB_ASSERT(local->committer == stream_of(job));
    local->committer = NULL;
    start_committer_locked(local);
    (void)pthread_mutex_unlock(&local->lock);
    end_commit(job);
}

static void submit_commit(struct gb_stream *stream)
{
    struct gb_local *local = local_of(stream);
    if (stream->spooled.use == GB_SPOOL_WAITING || stream->spooled.len <= REGION_BYTES) {
        submit_job(stream, run_commit, end_commit);
        return;
    }
    (void)pthread_mutex_lock(&local->lock);
    insert_locked(local->commits.prev, stream);
    start_committer_locked(local);
    (void)pthread_mutex_unlock(&local->lock);
}

/* Reports a write to the spool. If the spool refused the bytes, the stream queues for a writer
 * instead, and the write is repeated then. */
static void end_spool(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    if (stream->result < 0 && !stream->aborted) {
        request_writer(stream, STATE_WRITING);
    } else {
        retry_spool(local_of(stream));
        end_write(job);
    }
}

static void end_first_write(struct gb_job *job)
{
    retry_spool(local_of(stream_of(job))); /* its spooled bytes no longer count */
    end_direct_write(job);
}

/* Continues after run_begin with the call that needed the writer: a commit, a write, or the
 * stream's begin. */
static void end_begin(struct gb_job *job)
{
    struct gb_stream *stream = stream_of(job);
    if (try_requeue(local_of(stream), stream)) {
        gb_metrics_add(stream->loop->metrics, GB_METRICS_waits_stream, 1);
    } else if (stream->aborted) {
        abort_now(stream);
    } else if (stream->resume_state == STATE_COMMITTING) {
        submit_commit(stream);
    } else if (stream->resume_state == STATE_WRITING && stream->result >= 0) {
        submit_job(stream, run_write, end_first_write);
    } else if (stream->resume_state == STATE_WRITING || stream->result >= 0) {
        /* Report a write that failed, or a begin that succeeded. */
        end_write(job);
    } else {
        end_commit(job); /* the begin failed, which ends the stream */
    }
}

/* ---- backend methods ------------------------------------------------------------------------ */

/* Gives the stream a writer if the limits allow it and no other stream is queued. Otherwise the
 * stream starts in the spool, or joins the queue if the spool is too small for it. */
void gb_local_stream_begin(struct gb_backend *backend, struct gb_loop *loop,
                           struct gb_stream *stream)
{
    struct gb_local *local = gb_local_of(backend);
    uint64_t known_bytes = stream->size != GOBLIN_SIZE_UNKNOWN ? stream->size : 0;
    stream->usage = USAGE_NONE;
    stream->resume_state = STATE_NONE;
    stream->begun = false;
    stream->writer_bytes = 0;
    stream->dropped_bytes = 0;
    stream->job.kind = GB_JOB_SHORT;
    (void)pthread_mutex_lock(&local->lock);
    bool must_wait = !may_start_locked(local, stream) || local->queue.next != &local->queue;
    if (!must_wait) {
        start_locked(local, stream);
    } else if (known_bytes < local->backend.spool.max_bytes) {
        set_usage_locked(local, stream, USAGE_WAITING);
        stream->state = STATE_BEGINNING;
        /* Use an empty job, because `done` must not run from within this call. */
        submit_job(stream, run_nothing, end_write);
    } else {
        enqueue_locked(local, stream, false);
    }
    (void)pthread_mutex_unlock(&local->lock);
    if (must_wait) {
        gb_metrics_add(loop->metrics, GB_METRICS_waits_stream, 1);
    }
}

void gb_local_stream_write(struct gb_backend *backend, struct gb_stream *stream)
{
    (void)backend;
    GB_ASSERT(stream->state == STATE_OPEN);
    stream->state = STATE_WRITING;
    if (stream->writer != NULL) {
        submit_job(stream, run_write, end_direct_write);
    } else {
        submit_job(stream, run_spool, end_spool);
    }
}

void gb_backend_stream_read(struct gb_stream *stream, uint64_t offset, void *to, size_t len)
{
    GB_ASSERT(stream->state == STATE_OPEN || stream->state == STATE_FAILED);
    stream->state = STATE_WRITING;
    stream->offset = offset;
    stream->to = to;
    stream->len = len;
    submit_job(stream, run_read, end_write);
}

void gb_backend_stream_begin_spill(struct gb_loop *loop, struct gb_stream *stream, uint64_t offset)
{
    GB_ASSERT(stream->state == STATE_NONE && stream->usage == USAGE_NONE);
    stream->loop = loop;
    stream->state = STATE_OPEN;
    stream->dropped_bytes = offset;
    stream->job.kind = GB_JOB_SHORT;
}

void gb_backend_stream_spill(struct gb_stream *stream, const void *data, size_t len,
                             uint64_t needed_from)
{
    GB_ASSERT(stream->state == STATE_OPEN || stream->state == STATE_FAILED);
    stream->state = STATE_WRITING;
    stream->data = data;
    stream->len = len;
    stream->offset = needed_from;
    submit_job(stream, run_spill, end_write);
}

bool gb_backend_stream_may_spill_freely(const struct gb_stream *stream)
{
    struct gb_spool *spool = &stream->loop->backend->spool;
    return gb_spool_used_bytes(spool, GB_SPOOL_RELAY) < 4 * spool->max_bytes;
}

void gb_local_stream_commit(struct gb_backend *backend, struct gb_stream *stream)
{
    (void)backend;
    GB_ASSERT(stream->state == STATE_OPEN);
    stream->state = stream->resume_state = STATE_COMMITTING;
    if (stream->writer != NULL) {
        submit_commit(stream);
    } else {
        request_writer(stream, STATE_COMMITTING);
    }
}

void gb_local_stream_abort(struct gb_backend *backend, struct gb_stream *stream)
{
    struct gb_local *local = gb_local_of(backend);
    (void)pthread_mutex_lock(&local->lock);
    if (stream->state == STATE_QUEUED) {
        dequeue_locked(stream);
        stream->state = STATE_FAILED;
    }
    (void)pthread_mutex_unlock(&local->lock);
    GB_ASSERT(stream->state != STATE_FINISHED && !stream->aborted);
    stream->aborted = true;
    if (stream->state == STATE_OPEN || stream->state == STATE_FAILED) {
        abort_now(stream);
    } /* otherwise the pending job's end_ function calls abort_now */
}

void gb_local_count_streams(struct gb_backend *backend, unsigned *active, unsigned *waiting)
{
    struct gb_local *local = gb_local_of(backend);
    (void)pthread_mutex_lock(&local->lock);
    *active = local->active;
    *waiting = local->waiting;
    (void)pthread_mutex_unlock(&local->lock);
}
