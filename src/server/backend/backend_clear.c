/*
 * Immediate and delayed clears of the local backend (memcached's flush_all).
 *
 * Problem: a delayed clear must take place even if the process restarts before its time.
 *
 * Method: the time is stored in the store itself, in an object called the clear note
 * (base/clear_note.h). The clear removes the note in the same step as all other objects. While a
 * clear is pending, one event loop runs a timer, and each tick has a worker check whether the time
 * has come. A cache evicts its oldest records, so the tick also rewrites the note long before it
 * becomes one of them.
 *
 * Invariants: at most one clear is pending, and a new clear replaces it. clear.at_ms changes only
 * under clear.lock, after the store has been updated. At most one loop runs the timer.
 */
#include <stddef.h>

#include <goblin/groups.h>

#include "base/bits.h"
#include "base/clear_note.h"
#include "base/explain.h"
#include "server/backend/backend_local.h"
#include "server/backend/replicated.h"

#define TICK_MS         100
#define RENEWAL_DIVISOR 8u /* rewrite the note each time an eighth of the disk has been written */

/* Returns the time in the store's clear note, in milliseconds since 1970, or 0 if there is no
 * note. */
static int64_t read_note(struct goblin *store)
{
    struct goblin_info info;
    bool found = goblin_stat(store, GOBLIN_LITERAL(GB_CLEAR_NOTE_KEY), &info) == GOBLIN_OK &&
                 (info.marks & GB_CLEAR_NOTE_MARK) != 0;
    return found ? (int64_t)info.flags * 1000 : 0;
}

/* Writes and syncs the clear note. Its flags hold the time in seconds, rounded up. */
static int write_note_locked(struct gb_local *local, int64_t at_ms)
{
    const struct goblin_put_options options = {
        .flags = (uint32_t)gb_min((uint64_t)(at_ms + 999) / 1000, UINT32_MAX),
        .marks = GB_CLEAR_NOTE_MARK,
        .durability = GOBLIN_DURABILITY_SYNCED,
    };
    int result = goblin_put(local->store, GOBLIN_LITERAL(GB_CLEAR_NOTE_KEY), GOBLIN_LITERAL(""),
                            &options, NULL);
    if (result == GOBLIN_OK) {
        struct goblin_stats stats;
        goblin_stats(local->store, &stats);
        local->clear.noted_bytes = stats.device_write_bytes;
        atomic_fetch_add_explicit(&local->clear.notes, 1, memory_order_relaxed);
    }
    return result;
}

/* Clears the store if at_ms is 0; otherwise records a clear for that time. */
static int clear_locked(struct gb_local *local, int64_t at_ms)
{
    int result;
    if (at_ms == 0) {
        result = goblin_clear(local->store);
    } else {
        result = write_note_locked(local, at_ms);
    }
    if (result == GOBLIN_OK) {
        atomic_store(&local->clear.at_ms, at_ms);
    }
    return result;
}

int gb_local_clear(struct gb_local *local, int64_t at_ms)
{
    (void)pthread_mutex_lock(&local->clear.lock);
    int result = clear_locked(local, at_ms);
    (void)pthread_mutex_unlock(&local->clear.lock);
    return result;
}

int gb_local_clear_group(struct gb_local *local, unsigned group)
{
    (void)pthread_mutex_lock(&local->clear.lock);
    int result = goblin_group_clear(local->store, group);
    int64_t at_ms = atomic_load(&local->clear.at_ms);
    if (at_ms != 0 && read_note(local->store) == 0) {
        (void)write_note_locked(local, at_ms); /* it was in group 0; each tick retries */
    }
    (void)pthread_mutex_unlock(&local->clear.lock);
    return result;
}

/* ---- the timer of a delayed clear ----------------------------------------------------------- */

static struct gb_local *local_of(void *member, size_t offset)
{
    return (struct gb_local *)(void *)((char *)member - offset);
}

/* Returns whether the note must be rewritten, because it is missing or is getting closer to
 * eviction. */
static bool note_is_old_locked(struct gb_local *local)
{
    struct goblin_stats stats;
    goblin_stats(local->store, &stats);
    return read_note(local->store) == 0 ||
           stats.device_write_bytes - local->clear.noted_bytes > stats.disk_bytes / RENEWAL_DIVISOR;
}

/* Clears the store if the time has come, or else renews an old note. Runs on a worker. */
static void run_tick(struct gb_job *job)
{
    struct gb_local *local = local_of(job, offsetof(struct gb_local, clear.job));
    struct gb_local_clear *clear = &local->clear;
    (void)pthread_mutex_lock(&clear->lock);
    int64_t at_ms = atomic_load(&clear->at_ms);
    bool due = at_ms <= clear->now_ms;
    int result = GOBLIN_OK;
    if (at_ms != 0 && (due || note_is_old_locked(local))) {
        result = clear_locked(local, due ? 0 : at_ms);
    }
    (void)pthread_mutex_unlock(&clear->lock);
    /* Every tick retries, so log an error only when it differs from the previous result. */
    if (result < 0 && result != clear->result) {
        const struct gb_log_field fields[] = {GB_LOG_TEXT("error", goblin_strerror(result))};
        gb_log_event(clear->loop->log, GOBLIN_LOG_ERROR, "delayed_flush_failed", fields, 1);
    }
    clear->result = result;
}

/* Gives up the timer, and takes it again if a clear is still pending. Runs on the loop. */
static void end_tick(struct gb_job *job)
{
    struct gb_local *local = local_of(job, offsetof(struct gb_local, clear.job));
    struct gb_loop *loop = local->clear.loop;
    atomic_store(&local->clear.scheduled, false);
    gb_local_schedule_clear(local, loop);
}

/* Hands a tick to a worker, because both a clear and a write of the note would block the loop. */
static void on_timer(struct gb_deadline *deadline)
{
    struct gb_local *local = local_of(deadline, offsetof(struct gb_local, clear.tick));
    struct gb_local_clear *clear = &local->clear;
    clear->now_ms = clear->loop->wall_ms;
    clear->job = (struct gb_job){.run = run_tick, .done = end_tick};
    gb_work_submit(local->work, clear->loop, &clear->job);
}

void gb_local_schedule_clear(struct gb_local *local, struct gb_loop *loop)
{
    struct gb_local_clear *clear = &local->clear;
    int64_t at_ms = atomic_load(&clear->at_ms);
    if (at_ms == 0 || atomic_exchange(&clear->scheduled, true)) {
        return;
    }
    int64_t left_ms = at_ms - loop->wall_ms;
    clear->loop = loop;
    clear->tick.fire = on_timer;
    gb_loop_arm(loop, &clear->tick,
                loop->now_ms + (left_ms > 0 && left_ms < TICK_MS ? left_ms : TICK_MS));
}

/* ---- startup and statistics ----------------------------------------------------------------- */

int gb_backend_resume(struct gb_loop *loop, struct goblin_error *error)
{
    int64_t at_ms = 0;
    if (!gb_backend_is_replicated(loop->backend)) {
        at_ms = read_note(loop->store);
    }
    if (at_ms == 0) {
        return GOBLIN_OK;
    }
    struct gb_local *local = gb_local_of(loop->backend);
    int result = gb_local_clear(local, at_ms <= loop->wall_ms ? 0 : at_ms);
    if (result < 0) {
        gb_explain_set(error, "resume a delayed flush_all: %s", goblin_strerror(result));
        return result;
    }
    gb_local_schedule_clear(local, loop);
    return GOBLIN_OK;
}

/* The parts of values are no objects to a client. */
static void read_visible_stats(struct goblin *store, struct goblin_stats *stats)
{
    goblin_stats(store, stats);
    stats->objects -= gb_min(stats->objects, goblin_group_count_parts(store));
}

void gb_backend_stats(struct gb_loop *loop, struct goblin_stats *stats)
{
    if (gb_backend_is_replicated(loop->backend)) {
        read_visible_stats(loop->store, stats);
        return;
    }
    struct gb_local_clear *clear = &gb_local_of(loop->backend)->clear;
    uint64_t notes = atomic_load_explicit(&clear->notes, memory_order_relaxed);
    read_visible_stats(loop->store, stats);
    stats->puts -= gb_min(notes, stats->puts);
    /* While a clear is pending, its note is one of the objects. */
    if (stats->objects > 0 && atomic_load(&clear->at_ms) != 0) {
        stats->objects--;
    }
}
