/*
 * Runs one of the server's libuv event loops, and *saves* the loop's changes between its iterations
 * (docs/adr/0031).
 *
 * A put or delete that a loop makes is at first only buffered in the store's memory. If the process
 * were killed, the key's older value could come back. Saving, by goblin_list_changes, records the
 * buffered changes in a file, so that this cannot happen.
 *
 * Problem: A buffered change may be acknowledged only after it has been saved. goblin_list_changes
 * is normally far cheaper than a handoff to another thread, but it blocks while the file system is
 * frozen, and a loop must not block.
 *
 * Method: Each response to a change waits in a queue, as a *waiter*. Between two iterations,
 * outside uv_run and holding no lock, the loop's thread saves and then wakes the waiters. A
 * *fallback thread* watches it. If one save lasts too long, the fallback thread runs the loop until
 * the save returns. There are two queues: `current` waits for the save in progress, and `next` for
 * the one after it.
 *
 * A save fails if the store can neither record nor write a change. Its waiters then get the error,
 * and the loop leaves all changes to worker threads until the store has recovered.
 *
 * Invariants: At most one thread is in uv_run; `runner` names it, and changes only under the
 * fallback lock. A waiter is woken only by a save that began after its change.
 */
#include <errno.h>
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/thread.h"
#include "server/loop/loop_internal.h"
#include "server/loop/save_mark.h"

#define WATCH_PERIOD_NS 10000000 /* the fallback thread takes over after one to two such periods */

/* ---- the fallback thread -------------------------------------------------------------------- */

/* Runs the loop on the fallback thread until the loop's thread wants it back. Releases the lock
 * during each iteration. */
static void take_over_locked(struct gb_loop *loop)
{
    struct gb_fallback *fallback = &loop->internal->fallback;
    GB_ASSERT_LOCKED(&fallback->lock);
    GB_DEV_ASSERT(fallback->runner == GB_RUNNER_NONE);
    fallback->runner = GB_RUNNER_FALLBACK;
    while (fallback->runner == GB_RUNNER_FALLBACK) {
        (void)pthread_mutex_unlock(&fallback->lock);
        (void)uv_run(&loop->uv, UV_RUN_ONCE);
        (void)pthread_mutex_lock(&fallback->lock);
    }
    GB_DEV_ASSERT(fallback->runner == GB_RUNNER_HANDING_BACK);
    fallback->runner = GB_RUNNER_LOOP_THREAD;
    (void)pthread_cond_broadcast(&fallback->changed);
}

/* Runs the fallback thread. If no save begins during a whole period, then either one save
 * has been blocked all that time, and the thread takes over, or there was none, and the thread
 * sleeps. */
static void *run_fallback(void *arg)
{
    struct gb_loop *loop = arg;
    struct gb_fallback *fallback = &loop->internal->fallback;
    gb_log_never_wait();
    (void)pthread_mutex_lock(&fallback->lock);
    while (fallback->state != GB_FALLBACK_ENDING) {
        if (fallback->state == GB_FALLBACK_ASLEEP) {
            (void)pthread_cond_wait(&fallback->changed, &fallback->lock);
            continue;
        }
        uint64_t save_count = fallback->save_count;
        int64_t until_ns = gb_now_ns() + WATCH_PERIOD_NS;
        const struct timespec until = {until_ns / 1000000000, until_ns % 1000000000};
        int rc =
            pthread_cond_clockwait(&fallback->changed, &fallback->lock, CLOCK_MONOTONIC, &until);
        if (rc != ETIMEDOUT || save_count != fallback->save_count) {
            continue;
        }
        if (fallback->runner == GB_RUNNER_NONE) {
            take_over_locked(loop);
        } else if (fallback->state == GB_FALLBACK_WATCHING) {
            fallback->state = GB_FALLBACK_ASLEEP;
        }
    }
    (void)pthread_mutex_unlock(&fallback->lock);
    return NULL;
}

/* Gives up the loop before a save, and wakes or starts the fallback thread. If that thread
 * cannot be started, the next save tries again. */
static void release_loop(struct gb_loop *loop)
{
    struct gb_fallback *fallback = &loop->internal->fallback;
    (void)pthread_mutex_lock(&fallback->lock);
    GB_DEV_ASSERT(fallback->runner == GB_RUNNER_LOOP_THREAD);
    fallback->runner = GB_RUNNER_NONE;
    fallback->save_count++;
    if (fallback->state == GB_FALLBACK_ASLEEP) {
        fallback->state = GB_FALLBACK_WATCHING;
        (void)pthread_cond_broadcast(&fallback->changed);
    } else if (fallback->state == GB_FALLBACK_NONE &&
               gb_thread_start_deep(&fallback->thread, "goblin-relief", run_fallback, loop) == 0) {
        fallback->state = GB_FALLBACK_WATCHING;
    }
    (void)pthread_mutex_unlock(&fallback->lock);
}

/* Takes the loop back after a save. If the fallback thread is running it, interrupts that
 * thread's poll and waits for its iteration to end. */
static void reclaim_loop(struct gb_loop *loop)
{
    struct gb_fallback *fallback = &loop->internal->fallback;
    (void)pthread_mutex_lock(&fallback->lock);
    GB_DEV_ASSERT(fallback->runner == GB_RUNNER_NONE || fallback->runner == GB_RUNNER_FALLBACK);
    if (fallback->runner == GB_RUNNER_FALLBACK) {
        fallback->runner = GB_RUNNER_HANDING_BACK;
        (void)uv_async_send(&loop->internal->async);
    }
    while (fallback->runner == GB_RUNNER_HANDING_BACK) {
        (void)pthread_cond_wait(&fallback->changed, &fallback->lock);
    }
    fallback->runner = GB_RUNNER_LOOP_THREAD;
    (void)pthread_mutex_unlock(&fallback->lock);
}

static void stop_fallback(struct gb_fallback *fallback)
{
    (void)pthread_mutex_lock(&fallback->lock);
    bool started = fallback->state != GB_FALLBACK_NONE;
    fallback->state = GB_FALLBACK_ENDING;
    (void)pthread_cond_broadcast(&fallback->changed);
    (void)pthread_mutex_unlock(&fallback->lock);
    if (started) {
        (void)pthread_join(fallback->thread, NULL);
    }
}

/* ---- saving -------------------------------------------------------------------------------- */

/* Queues the waiter until the changes so far are saved. Returns whether it has to wait. With `true`
 * (nowait), goblin_list_changes saves nothing, and returns -EAGAIN if there are unsaved changes. */
bool gb_loop_await_save(struct gb_loop *loop, struct gb_waiter *waiter)
{
    struct gb_saving *saving = &loop->internal->saving;
    /* With no unsaved changes, only a waiter that is already queued has to keep waiting. After a
     * failed save, the loop makes no changes itself, so it has none to save. */
    if (!saving->due && (saving->error < 0 || goblin_list_changes(loop->store, true) != -EAGAIN)) {
        return waiter->next != NULL;
    }
    saving->due = true;
    /* A call in progress may have missed this change, so wait for the next one. */
    gb_loop_leave(&saving->current, waiter);
    gb_loop_wait(&saving->next, waiter);
    return true;
}

void gb_loop_leave_save(struct gb_loop *loop, struct gb_waiter *waiter)
{
    gb_loop_leave(&loop->internal->saving.current, waiter); /* works for either queue */
}

int gb_loop_save_error(const struct gb_loop *loop)
{
    return loop->internal->saving.error;
}

/* Returns whether the loop may make a change itself and save it later. After a failed save it may
 * not, until the store has no unsaved changes. */
bool gb_loop_may_defer_save(struct gb_loop *loop)
{
    struct gb_saving *saving = &loop->internal->saving;
    /* A woken waiter may make another change, and so get here. The error is kept until `current` is
     * empty, because all waiters of the failed save must see it. */
    if (saving->error < 0 && saving->current.head.next == &saving->current.head &&
        goblin_list_changes(loop->store, true) == GOBLIN_OK) {
        saving->error = 0;
    }
    return saving->error == 0;
}

/* Returns the number of the next save, with the counter that shows any thread when it has
 * succeeded. */
struct gb_save_mark gb_loop_mark_save(struct gb_loop *loop)
{
    const struct gb_saving *saving = &loop->internal->saving;
    return (struct gb_save_mark){&saving->succeeded, saving->begun + 1};
}

/* Saves the changes made so far, and wakes their waiters. Changes that the fallback thread makes
 * meanwhile wait for the next save. The queues are circular, so a head that points to itself is
 * empty. */
static void list_changes(struct gb_loop *loop)
{
    struct gb_saving *saving = &loop->internal->saving;
    GB_DEV_ASSERT(!saving->in_progress && saving->current.head.next == &saving->current.head);
    while (saving->next.head.next != &saving->next.head) {
        struct gb_waiter *waiter = saving->next.head.next;
        gb_loop_leave(&saving->next, waiter);
        gb_loop_wait(&saving->current, waiter);
    }
    saving->due = false;
    saving->in_progress = true;
    saving->begun++;
    release_loop(loop);
    int rc = goblin_list_changes(loop->store, false);
    reclaim_loop(loop);
    saving->in_progress = false;
    if (rc < 0 && saving->error == 0) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", goblin_strerror(rc))};
        gb_log_event(loop->log, GOBLIN_LOG_ERROR, "writes_not_durable", fields, 1);
    }
    saving->error = rc < 0 ? rc : 0;
    if (rc >= 0) {
        atomic_store(&saving->succeeded, saving->begun);
    }
    while (saving->current.head.next != &saving->current.head) {
        struct gb_waiter *waiter = saving->current.head.next;
        gb_loop_leave(&saving->current, waiter);
        waiter->wake(waiter);
    }
    loop->internal->options.conns->send_replies(loop);
}

void gb_loop_run(struct gb_loop *loop)
{
    struct gb_fallback *fallback = &loop->internal->fallback;
    (void)pthread_mutex_init(&fallback->lock, NULL);
    (void)pthread_cond_init(&fallback->changed, NULL);
    gb_log_never_wait();
    while (uv_run(&loop->uv, UV_RUN_ONCE) != 0) {
        if (loop->internal->saving.due) {
            list_changes(loop);
        }
    }
    stop_fallback(fallback);
    (void)pthread_cond_destroy(&fallback->changed);
    (void)pthread_mutex_destroy(&fallback->lock);
}
