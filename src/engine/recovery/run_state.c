/*
 * Maintains the run state: the store's usual memory limit and index, the mark that it is open, the
 * steps of the clock, and the time at which it last ran. See run_state.h.
 *
 * A run's *skew* is how far the store's own time is ahead of the clock (core/steady.h). The state
 * lists the skew of recent runs, each with the last sequence that the run may have drawn.
 */
#include "engine/recovery/run_state.h"

#include <string.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/disk/file_list.h"

#define RECORD_INTERVAL_MS 200  /* between two records of the time, with max_downtime_ms */
#define LAZY_INTERVAL_MS   1000 /* the same without max_downtime_ms */
#define CLOCK_STEP_MS      1000 /* a backward step up to this is taken for clock adjustment */
/* A shorter run without changes counts as a failed start. */
#define RUN_MIN_NS         INT64_C(1000000000)

/* ---- steps of the clock -------------------------------------------------------------------- */

int64_t gb_run_state_adjust_expiry(const struct goblin *store, uint64_t sequence,
                                   int64_t expires_ms)
{
    const struct gb_state_skews *skews = &store->state.skews;
    for (uint32_t i = 0; i < skews->count; i++) {
        if (sequence <= skews->runs[i].last_sequence) {
            expires_ms = gb_steady_shift(expires_ms, -skews->runs[i].skew_ms);
        }
    }
    return expires_ms;
}

/* Returns the skew entry of the run that has no last sequence yet, or NULL if every run has
 * ended. */
static struct gb_state_skew *find_open_run(struct gb_state_skews *skews)
{
    bool open = skews->count > 0 && skews->runs[skews->count - 1].last_sequence == UINT64_MAX;
    return open ? &skews->runs[skews->count - 1] : NULL;
}

/* Ends the previous run's skew entry just before this run's first sequence. Returns whether the
 * state has changed. */
static bool end_last_run(struct goblin *store)
{
    struct gb_state_skew *run = find_open_run(&store->state.skews);
    if (run != NULL) {
        run->last_sequence = store->epoch_start_sequence - 1;
    }
    return run != NULL;
}

/* Updates this run's skew entry and the recorded clock, in memory. If the list is full, drops the
 * oldest entry. Returns whether the skew has changed. */
static bool update_skew(struct goblin *store)
{
    struct gb_state_skews *skews = &store->state.skews;
    struct gb_state_skew *run = find_open_run(skews);
    int64_t skew_ms =
        gb_steady_snapshot(&store->uptime.steady, &store->options, &store->state.clock);
    if (skew_ms == (run != NULL ? run->skew_ms : 0)) {
        return false;
    }
    if (run == NULL && skews->count == GB_STATE_SKEWS) {
        memmove(skews->runs, skews->runs + 1, --skews->count * sizeof(skews->runs[0]));
    }
    GB_DEV_ASSERT(run != NULL || skews->count < GB_STATE_SKEWS);
    run = run != NULL ? run : &skews->runs[skews->count++];
    *run = (struct gb_state_skew){UINT64_MAX, skew_ms};
    return true;
}

/* Updates the recorded clock at an open, and returns whether the state must be synced. An open
 * without steady_expiry sets expiries by the clock as it is, so it erases the record if the clock
 * has stepped. A later open would otherwise move those expiries for a step that preceded them. */
static bool update_clock_at_open(struct goblin *store)
{
    if (store->options.steady_expiry) {
        return update_skew(store);
    }
    struct gb_state_clock *clock = &store->state.clock;
    int64_t now_ms = clock->last_ms != 0 ? gb_store_clock_ms(store) : 0;
    /* Either the clock was set back, or an earlier backward step has been corrected. */
    bool stepped = now_ms < clock->last_ms ||
                   (clock->set_back_ms > 0 && now_ms >= clock->last_ms + clock->set_back_ms);
    if (stepped) {
        *clock = (struct gb_state_clock){.last_ms = 0};
    }
    return stepped;
}

/* ---- opening and closing ------------------------------------------------------------------- */

int gb_run_state_load(struct goblin *store, struct goblin_options *options,
                      struct goblin_error *error)
{
    int rc = gb_state_read(store->drives, store->drive_count, &store->state, error);
    if (rc < 0) {
        return rc;
    }
    gb_steady_init(&store->uptime.steady, &store->options, store->io, &store->state.clock);
    uint64_t last = store->state.memory_bytes;
    if (options->memory_bytes == 0) {
        bool use_last = options->maintenance && last != 0;
        options->memory_bytes = use_last ? last : gb_max(last, GB_MEMORY_DEFAULT);
    }
    enum goblin_index last_index = store->state.packed ? GOBLIN_INDEX_PACKED : GOBLIN_INDEX_HASHED;
    options->index = options->index != GOBLIN_INDEX_DEFAULT ? options->index : last_index;
    bool fresh = gb_drives_epoch(store->drives, store->drive_count) == 0;
    /* A maintenance tool that may have less memory than the usual program, or has another index,
     * must not evict keys for lack of RAM (docs/adr/0030). */
    bool may_hold_less = options->memory_bytes < last || options->index != last_index;
    store->keeps_keys = options->maintenance && (last == 0 ? !fresh : may_hold_less);
    return 0;
}

/* Returns the memory limit to record. A maintenance tool's limit does not replace a higher one. If
 * none is recorded, a limit that barely holds the keys is not recorded either, because the store
 * may have had more. */
static uint64_t memory_to_record(struct goblin *store)
{
    uint64_t last = store->state.memory_bytes;
    bool keep_last = store->keeps_keys && (last != 0 ? store->options.memory_bytes < last
                                                     : gb_catalog_fill(store) > 0.5);
    return keep_last ? last : store->options.memory_bytes;
}

void gb_run_state_begin(struct goblin *store)
{
    GB_DEV_ASSERT(!store->sealer.running);
    if (store->state.copied) {
        gb_store_log(
            store, GOBLIN_LOG_WARN,
            "%s: the store was copied while it was open, or after a crash. If it was running, "
            "objects may be missing or out of date: use goblin backup instead. But a copy that "
            "began after a crash is complete: accept it with goblin check --repair",
            store->drives[0].dir);
        gb_counters_add_shared(&store->counters, GB_COUNT_damage_at_open, 1);
    }
    if (store->state.restoring) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "%s: a restore into this store did not finish, so objects are missing; repeat "
                     "it with --overwrite, or accept the store as it is with goblin check --repair",
                     store->drives[0].dir);
    }
    if (store->options.read_only) {
        return;
    }
    gb_file_list_begin(&store->segments);
    for (unsigned i = 0; i < store->drive_count; i++) {
        gb_state_record_boot(&store->drives[i], store->epoch_start_sequence);
    }
    uint64_t memory_bytes = memory_to_record(store);
    bool packed = store->options.index == GOBLIN_INDEX_PACKED;
    bool must_sync = memory_bytes != store->state.memory_bytes || packed != store->state.packed ||
                     store->state.copied;
    if (end_last_run(store)) {
        must_sync = true;
    }
    if (update_clock_at_open(store)) {
        must_sync = true;
    }
    store->state.memory_bytes = memory_bytes;
    store->state.packed = packed;
    if (gb_catalog_count(store) == 0) {
        store->state.running_ms =
            /* An empty store has no object that could be stale, so its downtime restarts. */
            gb_store_clock_ms(store);
    }
    int rc = gb_state_write(store->drives, store->drive_count, &store->state, true, must_sync);
    if (rc < 0) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "the file STATE cannot be written (%s): the memory limit is not recorded, and "
                     "a copy of the open store will not be recognised",
                     goblin_strerror(rc));
    }
}

void gb_run_state_inherit(struct goblin *store, const struct goblin *old)
{
    GB_DEV_ASSERT(!store->sealer.running);
    store->state = old->state;
    store->state.skews.count = 0; /* the copied objects already have their expiries by the clock */
    store->state.packed = store->options.index == GOBLIN_INDEX_PACKED;
    store->keeps_keys = old->keeps_keys;
    (void)gb_state_write(store->drives, store->drive_count, &store->state, true, true);
}

void gb_run_state_end(struct goblin *store)
{
    GB_DEV_ASSERT(!store->options.read_only && !store->sealer.running);
    bool stepped = store->options.steady_expiry && update_skew(store);
    (void)gb_file_list_update(&store->segments);
    /* Errors are ignored: if the open mark stays, the next open only assumes a crash. */
    (void)gb_state_write(store->drives, store->drive_count, &store->state, false, stepped);
}

/* ---- downtime ------------------------------------------------------------------------------ */

bool gb_run_state_check_downtime(struct goblin *store)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_CACHE);
    int64_t last = store->state.running_ms;
    int64_t now = last != 0 ? gb_store_clock_ms(store) : 0;
    bool known = last != 0 && now >= last - CLOCK_STEP_MS;
    if (known) {
        /* 0 means unknown, so a known downtime is at least 1. */
        store->uptime.downtime_ms = now > last ? (uint64_t)(now - last) : 1;
    } else {
        store->uptime.downtime_ms = 0;
    }
    int64_t limit = store->options.max_downtime_ms;
    return limit < 0 || (limit > 0 && (!known || store->uptime.downtime_ms > (uint64_t)limit));
}

void gb_run_state_start_serving(struct goblin *store)
{
    GB_DEV_ASSERT(!store->options.read_only && !store->sealer.running);
    store->uptime.is_serving =
        store->options.mode == GOBLIN_MODE_CACHE && !store->options.maintenance;
    store->uptime.opened_ns = gb_now_ns();
    store->uptime.sequence = atomic_load(&store->sequence);
}

/* Returns whether the cache counts as running: it has made a change or has been open long enough. A
 * server that fails soon after each start must not count. */
static bool is_running(const struct goblin *store)
{
    return store->uptime.is_serving && (atomic_load(&store->sequence) != store->uptime.sequence ||
                                        gb_now_ns() - store->uptime.opened_ns >= RUN_MIN_NS);
}

/* Records a step of the clock at once. Records the clock's reading only after changes, and only if
 * some object can expire. A serving cache skips the latter, because it writes the state after
 * changes anyway. */
static void record_clock_locked(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->uptime.state_lock);
    struct gb_steady *steady = &store->uptime.steady;
    bool stepped = update_skew(store);
    int64_t now_ms = store->state.clock.last_ms;
    uint64_t sequence = atomic_load(&store->sequence);
    bool due = !store->uptime.is_serving && atomic_load(&store->expiring) &&
               sequence != store->uptime.sequence &&
               now_ms >= steady->recorded_ms + LAZY_INTERVAL_MS;
    if (stepped || due) {
        steady->recorded_ms = now_ms;
        store->uptime.sequence = due ? sequence : store->uptime.sequence;
        (void)gb_state_write(store->drives, store->drive_count, &store->state, true, stepped);
    }
}

/* Implements gb_run_state_record_time. The caller holds `state_lock`. */
static void record_time_locked(struct goblin *store)
{
    GB_ASSERT_LOCKED(&store->uptime.state_lock);
    if (store->options.steady_expiry) {
        record_clock_locked(store);
    }
    bool limited = store->options.max_downtime_ms > 0;
    uint64_t sequence = atomic_load(&store->sequence);
    if (!is_running(store) || (!limited && sequence == store->uptime.sequence)) {
        return;
    }
    int64_t now = gb_store_clock_ms(store);
    int64_t last = store->state.running_ms;
    if (now < last || now >= last + (limited ? RECORD_INTERVAL_MS : LAZY_INTERVAL_MS)) {
        store->state.running_ms = now;
        store->uptime.sequence = sequence;
        (void)gb_state_write(store->drives, store->drive_count, &store->state, true, false);
    }
}

void gb_run_state_record_time(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->uptime.state_lock);
    record_time_locked(store);
    (void)pthread_mutex_unlock(&store->uptime.state_lock);
}

void gb_run_state_stop_serving(struct goblin *store)
{
    GB_DEV_ASSERT(!store->sealer.running);
    if (is_running(store)) {
        store->state.running_ms = gb_store_clock_ms(store);
    }
}
