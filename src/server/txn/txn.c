/*
 * Drives a Redis transaction from its start to its end. A transaction is a function, its *body*,
 * that reads and writes keys. One execution of the body is an *attempt*. An attempt keeps its
 * writes in memory until it commits, so it can be discarded and repeated.
 *
 * The first attempt runs on the event loop, which must not block. So an attempt never waits there.
 * If it lacks something, it records that in `status`, and the rest of its body has no effect.
 * `conclude` then discards the attempt, waits for the missing resource (locks, memory, a worker
 * thread, ...) and starts the next. For example, a command whose value is on disk ends with
 * GB_TXN_NEEDS_WORKER, and is repeated on a worker. Repeats for conflicts, memory or pauses end
 * after GB_TXN_TIMEOUT_MS.
 *
 * - `place` is where attempts run: on the loop, on a worker, on a worker for long jobs, or on a
 *   cluster node in a *commit group* of transactions that commit together.
 * - Writes that exceed one atomic batch are committed in *pieces*. After the first piece
 *   (GB_TXN_IN_PIECES), the transaction can be neither repeated nor cancelled.
 * - *Joined* transactions are further ones of the client's pipeline, which run in the same attempt.
 * - `ops` has the steps that differ between a standalone server and a cluster node.
 *
 * `attempt`, `conclude` and the other steps return whether the transaction has ended. If it has
 * not, a callback continues it later. txn.h describes the public functions.
 */
#include "base/assert.h"
#include "base/clock.h"
#include "base/macros.h"
#include "server/txn/txn_internal.h"

#define WRITERS 4u     /* transactions that may stream a long value into the store at once */
#define LOOP_NS 500000 /* how long a script may run on the loop before it moves to a worker */

void gb_txns_init(struct gb_txns *txns, const struct gb_txn_ops *ops)
{
    txns->ops = ops;
    gb_locks_init(&txns->locks);
    (void)sem_init(&txns->writers, 0, WRITERS);
}

void gb_txns_cancel(struct gb_txns *txns)
{
    atomic_store(&txns->is_cancelled, true);
}

void gb_txns_fini(struct gb_txns *txns)
{
    if (txns->ops->fini != NULL) {
        txns->ops->fini(txns);
    }
    gb_locks_fini(&txns->locks);
    (void)sem_destroy(&txns->writers);
}

/* These two end the attempt, unless it has ended already, so the first reason counts. They return
 * false for the caller to pass on. */
bool gb_txn_stop(struct gb_txn *txn, enum gb_txn_status status)
{
    txn->status = gb_txn_is_running(txn) ? status : txn->status;
    return false;
}

bool gb_txn_fail(struct gb_txn *txn, int error)
{
    txn->error = gb_txn_is_running(txn) ? error : txn->error;
    return gb_txn_stop(txn, GB_TXN_FAILED);
}

/* Begins work of unknown length, such as a script, which calls gb_txn_check often. That check moves
 * the transaction off the loop after LOOP_NS, and fails it on a worker after `limit_ms`. */
void gb_txn_begin_limit(struct gb_txn *txn, int64_t limit_ms)
{
    GB_ASSERT(txn->limit_ms == 0);
    txn->limit_ms = gb_clock_read_ms(CLOCK_MONOTONIC_COARSE) + limit_ms;
    /* The scripts of one MULTI share their time on the loop. */
    if (txn->place == GB_TXN_ON_LOOP && txn->attempt.leave_loop_ns == 0) {
        txn->attempt.leave_loop_ns = gb_now_ns() + LOOP_NS;
    }
}

void gb_txn_end_limit(struct gb_txn *txn)
{
    txn->limit_ms = 0;
    /* The work was interrupted to move to a worker. Its length is unknown, so choose a worker for
     * long jobs at once. */
    if (txn->status == GB_TXN_NEEDS_WORKER && txn->place < GB_TXN_ON_LONG_WORKER) {
        txn->place = GB_TXN_ON_LONG_WORKER;
    }
}

bool gb_txn_check(struct gb_txn *txn)
{
    if (txn->limit_ms != 0 && txn->place == GB_TXN_ON_LOOP) {
        if (gb_now_ns() > txn->attempt.leave_loop_ns) {
            return gb_txn_require(txn, GB_TXN_ON_LONG_WORKER);
        }
    } else if (txn->limit_ms != 0 && gb_clock_read_ms(CLOCK_MONOTONIC_COARSE) > txn->limit_ms) {
        return gb_txn_fail(txn, GB_TXN_ETIME);
    }
    if (txn->mode != GB_TXN_IN_PIECES && atomic_load(&txn->txns->is_cancelled)) {
        return gb_txn_fail(txn, -ECANCELED);
    }
    return gb_txn_is_running(txn);
}

/* Ends an attempt that runs at an earlier place than `place`, so that the next one runs there.
 * Returns whether the attempt continues. */
bool gb_txn_require(struct gb_txn *txn, enum gb_txn_place place)
{
    if (gb_txn_is_running(txn) && txn->place < place && txn->mode != GB_TXN_IN_PIECES) {
        txn->place = place;
        txn->status = GB_TXN_NEEDS_WORKER;
    }
    return gb_txn_is_running(txn);
}

/* Lets a body that reads only one key do without its lock. Such a read could see half of a
 * transaction that is in pieces, so this requires that as many of those have ended as have
 * begun. */
void gb_txn_expect_single_read(struct gb_txn *txn)
{
    txn->attempt.pieces_ended = atomic_load(&txn->txns->pieces_ended);
    if (txn->deadline_ms == 0 && txn->joined.count == 0 && txn->place != GB_TXN_IN_COMMIT_GROUP &&
        atomic_load(&txn->txns->pieces_begun) == txn->attempt.pieces_ended) {
        txn->mode = GB_TXN_SINGLE_READ;
    }
}

bool gb_txn_lock_all(struct gb_txn *txn)
{
    gb_locks_want_all(&txn->locks);
    if (!gb_txn_is_running(txn)) {
        return false;
    }
    if (!gb_locks_try(&txn->txns->locks, &txn->locks)) {
        return gb_txn_stop(txn, GB_TXN_NEEDS_LOCKS);
    }
    return true;
}

/* A transaction in pieces cannot be repeated, so after a conflict it continues, and the caller
 * repeats only its current step. Returns whether that is the case. */
bool gb_txn_resume(struct gb_txn *txn)
{
    if (txn->status != GB_TXN_CONFLICT || txn->mode != GB_TXN_IN_PIECES) {
        return false;
    }
    txn->status = GB_TXN_RUNNING;
    return true;
}

/* ---- attempts ------------------------------------------------------------------------------- */

int64_t gb_txn_now_ms(struct gb_txn *txn)
{
    if (txn->attempt.now_ms == 0) {
        txn->attempt.now_ms = gb_txn_ops_of(txn)->read_clock_ms(txn);
    }
    return txn->attempt.now_ms;
}

void gb_txn_run_body(struct gb_txn *txn)
{
    GB_ASSERT(txn->attempt.keys == NULL && txn->attempt.used_bytes == 0);
    txn->status = GB_TXN_RUNNING;
    txn->mode = GB_TXN_LOCKING;
    txn->joined.count = 0;
    txn->body(txn);
    gb_txn_split(txn);
    GB_ASSERT(txn->limit_ms == 0);
}

/* Runs the body and commits. After GB_TXN_NEEDS_COMMIT the body has already run, and only the
 * commit is left for the worker. */
static void run_body(struct gb_txn *txn)
{
    if (txn->status == GB_TXN_NEEDS_COMMIT) {
        txn->status = GB_TXN_RUNNING;
    } else {
        gb_txn_run_body(txn);
    }
    gb_txn_ops_of(txn)->commit(txn);
}

static void run_job(struct gb_job *job)
{
    struct gb_txn *txn = GB_CONTAINER_OF(job, struct gb_txn, job);
    run_body(txn);
    if (gb_txn_ops_of(txn)->finish_job != NULL) {
        gb_txn_ops_of(txn)->finish_job(txn);
    }
}

void gb_txn_restart_timeout(struct gb_txn *txn)
{
    txn->deadline_ms = 0;
}

/* Returns whether the time for repeats has passed. The first call starts that time. */
static bool has_timed_out(struct gb_txn *txn)
{
    if (txn->deadline_ms == 0) {
        txn->deadline_ms = txn->loop->now_ms + GB_TXN_TIMEOUT_MS;
    }
    return txn->loop->now_ms > txn->deadline_ms;
}

static bool attempt(struct gb_txn *txn);
static void on_memory_returned(struct gb_retry *retry);

/* Waits for a *fence*: until a cluster node's store has every acknowledged write. Then repeats the
 * attempt. */
static bool attempt_after_fence(struct gb_txn *txn)
{
    if (gb_txn_ops_of(txn)->await_fence(txn)) {
        return false;
    }
    if (txn->status == GB_TXN_FAILED) {
        return true;
    }
    return attempt(txn);
}

/* Acts on the status of an attempt. An attempt that is still running at this point has committed.
 * Otherwise it is undone, and the transaction fails, waits, or is repeated at once. A transaction
 * that has had to retry before and now has a conflict leaves the loop. Threads: the event loop. */
static bool conclude(struct gb_txn *txn)
{
    struct gb_loop *loop = txn->loop;
    if (txn->status == GB_TXN_NEEDS_CHECK && gb_txn_ops_of(txn)->check_reads(txn)) {
        return false;
    }
    if (gb_txn_is_running(txn)) {
        return true;
    }
    if (txn->status == GB_TXN_NEEDS_COMMIT) {
        return attempt(txn);
    }
    GB_ASSERT(txn->mode != GB_TXN_IN_PIECES || txn->status == GB_TXN_FAILED); /* no repeat */
    txn->undo(txn);
    if (txn->status == GB_TXN_CONFLICT && txn->deadline_ms != 0 && txn->place == GB_TXN_ON_LOOP) {
        txn->place = GB_TXN_ON_WORKER;
    }
    if ((txn->status == GB_TXN_CONFLICT || txn->status == GB_TXN_NEEDS_MEMORY ||
         txn->status == GB_TXN_NEEDS_PAUSE) &&
        has_timed_out(txn)) {
        txn->status = GB_TXN_FAILED;
        txn->error = GB_TXN_EBUSY;
    }
    switch (txn->status) {
    case GB_TXN_NEEDS_LOCKS:
        if (++txn->lock_waits > GB_TXN_LOCK_WAITS_MAX) {
            gb_locks_want_all(&txn->locks);
        }
        gb_locks_wait(&txn->txns->locks, &txn->locks);
        return false;
    case GB_TXN_NEEDS_READER:
        gb_metrics_add(loop->metrics, GB_METRICS_waits_request, 1);
        gb_loop_wait(&loop->reader_queue, &txn->reader_waiter);
        return false;
    case GB_TXN_NEEDS_MEMORY:
        gb_loop_report_limit(loop, GB_LIMITS_MEMORY);
        txn->memory_wait.since_ms = loop->now_ms;
        gb_retry_join(loop, &txn->memory_wait.retry, on_memory_returned);
        return false;
    case GB_TXN_NEEDS_PAUSE:
        gb_loop_arm(loop, &txn->retry_timer, loop->now_ms + GB_TXN_RETRY_MS);
        return false;
    case GB_TXN_NEEDS_FENCE:
        return attempt_after_fence(txn);
    case GB_TXN_FAILED:
        gb_locks_release(&txn->txns->locks, &txn->locks);
        return true;
    default:
        return attempt(txn);
    }
}

/* Runs an attempt on the loop, or submits it to its place. */
static bool attempt(struct gb_txn *txn)
{
    if (txn->place == GB_TXN_ON_LOOP) {
        run_body(txn);
        return conclude(txn);
    }
    gb_metrics_add(txn->loop->metrics, GB_METRICS_to_workers, 1);
    if (txn->place == GB_TXN_IN_COMMIT_GROUP) {
        gb_txn_ops_of(txn)->submit(txn);
        return false;
    }
    txn->job.kind = txn->place == GB_TXN_ON_LONG_WORKER ? GB_JOB_WALK : GB_JOB_SHORT;
    gb_work_submit(txn->loop->work, txn->loop, &txn->job);
    return false;
}

/* Takes the next step of a transaction that has waited. If that ends it, calls `done` and releases
 * the hold on the loop that gb_txn_start has taken. */
static void continue_with(struct gb_txn *txn, bool (*step)(struct gb_txn *txn))
{
    struct gb_loop *loop = txn->loop;
    if (step(txn)) {
        txn->done(txn);
        gb_loop_release(loop);
    }
}

void gb_txn_conclude(struct gb_txn *txn)
{
    continue_with(txn, conclude);
}

static void end_job(struct gb_job *job)
{
    gb_txn_conclude(GB_CONTAINER_OF(job, struct gb_txn, job));
}

static void on_granted(struct gb_post *post)
{
    continue_with(GB_CONTAINER_OF(post, struct gb_txn, locks.granted), attempt);
}

static void on_reader_available(struct gb_waiter *waiter)
{
    continue_with(GB_CONTAINER_OF(waiter, struct gb_txn, reader_waiter), attempt);
}

static bool give_up(struct gb_txn *txn)
{
    txn->status = GB_TXN_FAILED;
    gb_locks_release(&txn->txns->locks, &txn->locks);
    return true;
}

/* gb_txn_check_memory returns 1 if another attempt would get further, 0 to keep waiting, or the
 * error that ends the wait. */
static void on_memory_returned(struct gb_retry *retry)
{
    struct gb_txn *txn = GB_CONTAINER_OF(retry, struct gb_txn, memory_wait.retry);
    const int rc = gb_txn_check_memory(txn);
    if (rc != 0) {
        gb_retry_leave(txn->loop, retry);
        txn->error = rc < 0 ? rc : 0;
        continue_with(txn, rc < 0 ? give_up : attempt);
    }
}

static void on_retry_timer(struct gb_deadline *timer)
{
    continue_with(GB_CONTAINER_OF(timer, struct gb_txn, retry_timer), attempt);
}

/* Returns true if the transaction has ended at once. Otherwise `done` is called later. */
bool gb_txn_start(struct gb_txn *txn)
{
    txn->place = GB_TXN_ON_LOOP;
    txn->lock_waits = txn->refused_loans = txn->node.group_size_max = txn->node.ahead_ms = 0;
    txn->grouping = GB_TXN_JOINS_RENAMES;
    txn->copied = txn->node.contended = (struct gb_key_filter){};
    txn->deadline_ms = 0;
    txn->awaits_flush = txn->is_writer = txn->node.pauses_log = txn->node.is_long = false;
    txn->old_reads.loop = txn->locks.loop = txn->loop;
    txn->locks.wanted = (struct gb_lock_set){};
    txn->locks.granted.run = on_granted;
    txn->job.run = run_job;
    txn->job.done = end_job;
    txn->reader_waiter.wake = on_reader_available;
    txn->retry_timer.fire = on_retry_timer;
    if (attempt(txn)) {
        return true;
    }
    gb_loop_hold(txn->loop);
    return false;
}
