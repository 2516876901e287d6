/*
 * Lets work that lacks a resource, such as memory or the right to open another connection, try
 * again when some is freed.
 *
 * Each event loop has a queue of *waiters*. A waiter has a `check` callback, which tries again and
 * leaves the queue when it has succeeded or given up. Any thread that frees a resource calls
 * gb_retry_notify. That marks every queue that has waiters as *due*, and wakes its loop. The loop
 * then calls all checks, oldest first, so one waiter that still fails holds up no other. A timer
 * also makes the queue due every GB_RETRY_PERIOD_MS, because some memory becomes available without
 * a notification.
 *
 * Worker threads have no loop, and wait on a condition variable in gb_retry_block instead. The
 * counts `queued` (waiters of all loops) and `blocked` (such threads) make a notification cheap
 * while nothing waits. retry.h gives the rules.
 */
#include "server/loop/retry.h"

#include <time.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/macros.h"
#include "server/loop/loop_internal.h"

static void on_period(struct gb_deadline *period)
{
    GB_CONTAINER_OF(period, struct gb_retry_queue, period)->is_due = true;
}

void gb_retry_join(struct gb_loop *loop, struct gb_retry *retry,
                   void (*check)(struct gb_retry *retry))
{
    struct gb_retry_queue *queue = &loop->internal->retries;
    if (retry->check != NULL) {
        GB_DEV_ASSERT(retry->check == check);
        return;
    }
    retry->check = check;
    TAILQ_INSERT_TAIL(&queue->waiters, retry, link);
    queue->count++;
    loop->limits->retries.queued++;
    queue->is_due = true; /* memory may have returned since the caller's attempt */
}

void gb_retry_leave(struct gb_loop *loop, struct gb_retry *retry)
{
    struct gb_retry_queue *queue = &loop->internal->retries;
    if (retry->check == NULL) {
        return;
    }
    GB_ASSERT(queue->count > 0);
    /* A check may remove the waiter that gb_retry_run was going to check next. */
    if (queue->next == retry) {
        queue->next = TAILQ_NEXT(retry, link);
    }
    TAILQ_REMOVE(&queue->waiters, retry, link);
    retry->check = NULL;
    loop->limits->retries.queued--;
    if (--queue->count == 0) {
        gb_wheel_drop(&loop->wheel, &queue->period);
    }
}

void gb_retry_run(struct gb_loop *loop)
{
    struct gb_retry_queue *queue = &loop->internal->retries;
    if (!queue->is_due) {
        return;
    }
    queue->is_due = false;
    queue->next = TAILQ_FIRST(&queue->waiters);
    /* The count ends this pass even if waiters keep leaving and joining again. */
    for (unsigned left = queue->count; left > 0 && queue->next != NULL; left--) {
        struct gb_retry *retry = queue->next;
        queue->next = TAILQ_NEXT(retry, link);
        retry->check(retry);
    }
    if (queue->count > 0) {
        queue->period.fire = on_period;
        gb_loop_arm(loop, &queue->period, loop->now_ms + GB_RETRY_PERIOD_MS);
    }
}

void gb_retry_notify(struct gb_loop *loop)
{
    struct gb_limits_retries *all = &loop->limits->retries;
    if (all->blocked > 0) {
        (void)pthread_mutex_lock(&all->lock);
        all->notifications++;
        (void)pthread_cond_broadcast(&all->notified);
        (void)pthread_mutex_unlock(&all->lock);
    }
    for (unsigned i = 0; all->queued > 0 && i < loop->context->loop_count; i++) {
        struct gb_loop *other = loop->context->loops[i];
        struct gb_retry_queue *queue = &other->internal->retries;
        if (queue->count > 0 && !atomic_exchange(&queue->is_due, true)) {
            gb_loop_wake(other);
        }
    }
}

bool gb_retry_block(struct gb_loop *loop, bool (*attempt)(void *arg), void *arg, int64_t timeout_ms)
{
    struct gb_limits_retries *all = &loop->limits->retries;
    const int64_t until_ms = gb_clock_read_ms(CLOCK_MONOTONIC) + timeout_ms;
    all->blocked++;
    for (;;) {
        /* Read the count first, so that a notification during the attempt ends the wait. */
        const unsigned seen = all->notifications;
        const bool has_succeeded = attempt(arg);
        const int64_t next_ms = gb_clock_read_ms(CLOCK_MONOTONIC) + GB_RETRY_PERIOD_MS;
        if (has_succeeded || next_ms > until_ms) {
            all->blocked--;
            return has_succeeded;
        }
        const struct timespec next = {next_ms / 1000, next_ms % 1000 * 1000000};
        (void)pthread_mutex_lock(&all->lock);
        while (all->notifications == seen &&
               pthread_cond_clockwait(&all->notified, &all->lock, CLOCK_MONOTONIC, &next) == 0) {
        }
        (void)pthread_mutex_unlock(&all->lock);
    }
}
