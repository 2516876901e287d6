/*
 * Running a loop, and listing its changes between two iterations (docs/adr/0031).
 *
 * The loop's thread calls goblin_list_changes itself, because handing that to another thread would
 * cost far more than the call. It does so outside uv_run and holding nothing. If the file system
 * keeps it there, a relief thread runs the loop until it returns.
 */
#include <errno.h>
#include <time.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/thread.h"
#include "server/loop/loop_internal.h"

#define PATIENCE_NS 10000000 /* the relief thread takes over after one to two of these */

/* ---- the relief thread ---------------------------------------------------------------------- */

static void stand_in_locked(struct gb_loop *loop)
{
    struct gb_fallback *relief = &loop->internal->relief;
    relief->turn = GB_TURN_RELIEF;
    while (relief->turn == GB_TURN_RELIEF) {
        (void)pthread_mutex_unlock(&relief->lock);
        (void)uv_run(&loop->uv, UV_RUN_ONCE);
        (void)pthread_mutex_lock(&relief->lock);
    }
    relief->turn = GB_TURN_OWN;
    (void)pthread_cond_broadcast(&relief->changed);
}

static void *run_relief(void *arg)
{
    struct gb_loop *loop = arg;
    struct gb_fallback *relief = &loop->internal->relief;
    gb_log_never_wait();
    (void)pthread_mutex_lock(&relief->lock);
    while (relief->state != GB_FALLBACK_ENDING) {
        if (relief->state == GB_FALLBACK_ASLEEP) {
            (void)pthread_cond_wait(&relief->changed, &relief->lock);
            continue;
        }
        uint64_t absences = relief->absences;
        int64_t until_ns = gb_now_ns() + PATIENCE_NS;
        const struct timespec until = {until_ns / 1000000000, until_ns % 1000000000};
        int rc = pthread_cond_clockwait(&relief->changed, &relief->lock, CLOCK_MONOTONIC, &until);
        if (rc != ETIMEDOUT || absences != relief->absences) {
            continue;
        }
        if (relief->turn == GB_TURN_VACANT) {
            stand_in_locked(loop);
        } else if (relief->state == GB_FALLBACK_WATCHING) {
            relief->state = GB_FALLBACK_ASLEEP;
        }
    }
    (void)pthread_mutex_unlock(&relief->lock);
    return NULL;
}

/* A relief thread that cannot be started is tried again the next time. */
static void step_out(struct gb_loop *loop)
{
    struct gb_fallback *relief = &loop->internal->relief;
    (void)pthread_mutex_lock(&relief->lock);
    relief->turn = GB_TURN_VACANT;
    relief->absences++;
    if (relief->state == GB_FALLBACK_ASLEEP) {
        relief->state = GB_FALLBACK_WATCHING;
        (void)pthread_cond_broadcast(&relief->changed);
    } else if (relief->state == GB_FALLBACK_NONE &&
               gb_thread_start(&relief->thread, "goblin-relief", run_relief, loop) == 0) {
        relief->state = GB_FALLBACK_WATCHING;
    }
    (void)pthread_mutex_unlock(&relief->lock);
}

static void step_in(struct gb_loop *loop)
{
    struct gb_fallback *relief = &loop->internal->relief;
    (void)pthread_mutex_lock(&relief->lock);
    if (relief->turn == GB_TURN_RELIEF) {
        relief->turn = GB_TURN_RECLAIMED;
        (void)uv_async_send(&loop->internal->async);
    }
    while (relief->turn == GB_TURN_RECLAIMED) {
        (void)pthread_cond_wait(&relief->changed, &relief->lock);
    }
    relief->turn = GB_TURN_OWN;
    (void)pthread_mutex_unlock(&relief->lock);
}

static void end_relief(struct gb_fallback *relief)
{
    (void)pthread_mutex_lock(&relief->lock);
    bool runs = relief->state != GB_FALLBACK_NONE;
    relief->state = GB_FALLBACK_ENDING;
    (void)pthread_cond_broadcast(&relief->changed);
    (void)pthread_mutex_unlock(&relief->lock);
    if (runs) {
        (void)pthread_join(relief->thread, NULL);
    }
}

/* ---- listing ------------------------------------------------------------------------------- */

bool gb_loop_await_listing(struct gb_loop *loop, struct gb_waiter *waiter)
{
    struct gb_listing *listing = &loop->internal->listing;
    if (!listing->due && goblin_list_changes(loop->store, true) != -EAGAIN) {
        return waiter->next != NULL;
    }
    listing->due = true;
    gb_loop_leave(&listing->current, waiter);
    gb_loop_wait(&listing->next, waiter);
    return true;
}

void gb_loop_leave_listing(struct gb_loop *loop, struct gb_waiter *waiter)
{
    gb_loop_leave(&loop->internal->listing.current, waiter); /* works for either line */
}

static void list_changes(struct gb_loop *loop)
{
    struct gb_listing *listing = &loop->internal->listing;
    while (listing->next.ends.next != &listing->next.ends) {
        struct gb_waiter *waiter = listing->next.ends.next;
        gb_loop_leave(&listing->next, waiter);
        gb_loop_wait(&listing->current, waiter);
    }
    listing->due = false;
    listing->under_way = true;
    step_out(loop);
    int rc = goblin_list_changes(loop->store, false);
    GB_ASSERT(rc == GOBLIN_OK);
    step_in(loop);
    listing->under_way = false;
    while (listing->current.ends.next != &listing->current.ends) {
        struct gb_waiter *waiter = listing->current.ends.next;
        gb_loop_leave(&listing->current, waiter);
        waiter->wake(waiter);
    }
}

void gb_loop_run(struct gb_loop *loop)
{
    struct gb_fallback *relief = &loop->internal->relief;
    (void)pthread_mutex_init(&relief->lock, NULL);
    (void)pthread_cond_init(&relief->changed, NULL);
    gb_log_never_wait();
    while (uv_run(&loop->uv, UV_RUN_ONCE) != 0) {
        if (loop->internal->listing.due) {
            list_changes(loop);
        }
    }
    end_relief(relief);
    (void)pthread_cond_destroy(&relief->changed);
    (void)pthread_mutex_destroy(&relief->lock);
}
