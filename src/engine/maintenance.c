/* The main loops of the background threads, and the work that they do in each tick. */
#include "engine/maintenance.h"

#include <errno.h>
#include <time.h>

#include "base/assert.h"
#include "base/clock.h"
#include "base/thread.h"

#include "engine/core/memory/budget.h"
#include "engine/disk/file_list.h"
#include "engine/disk/segment_hold.h"
#include "engine/gc/catch_up.h"
#include "engine/gc/evict_keys.h"
#include "engine/gc/evict_volatile.h"
#include "engine/gc/evictable_parts.h"
#include "engine/gc/expire.h"
#include "engine/gc/health_probe.h"
#include "engine/gc/hide.h"
#include "engine/gc/reclaim.h"
#include "engine/gc/reinsertion.h"
#include "engine/gc/release.h"
#include "engine/gc/relocate.h"
#include "engine/gc/rewrite.h"
#include "engine/hit_report.h"
#include "engine/log/batches.h"
#include "engine/log/drive_cache.h"
#include "engine/log/footers.h"
#include "engine/log/lane_internal.h"
#include "engine/log/sync_timer.h"
#include "engine/log/throttle.h"
#include "engine/recovery/recover.h"
#include "engine/recovery/run_state.h"
#include "engine/volumes.h"
#include "engine/write/admission.h"

#define TICK_NS        50000000
#define TICK_MIN_NS    1000000
#define SEAL_NS        200000000
#define TURNOVER_NS    100000000 /* between two looks at how far the log has turned over */
#define RECOVERY_TICKS 4u /* one each for a probe, a rescue, a rewrite and garbage collection */
/* Pins may keep 1/4 of the segments from being reused. */
#define HELD_SHARE     4u
#define SMALL_SEGMENT  (16 * GB_MIB)
#define PREFAULT_BYTES (32u << 20)         /* RAM to prefault ahead of the blocks in use */
#define IDLE_NS        INT64_C(2000000000) /* buffers unused for this long are freed */

/* Flushes write blocks that have waited long enough, and frees idle ones. */
static void maintain_lanes(struct goblin *store)
{
    /* Flush at half the promised delay, because a block may wait one more tick. */
    int64_t age_ns = (int64_t)store->options.flush_ms * 1000000 / 2;
    for (unsigned i = 0; i < store->lane_count; i++) {
        (void)gb_lane_flush(&store->lanes[i], age_ns);
        gb_lane_trim(&store->lanes[i], IDLE_NS);
    }
}

/* Brings the arena within its limit, and frees blocks for future puts and for a promotion
 * request. */
static void maintain_memory(struct goblin *store)
{
    gb_catalog_maintain(store);
    gb_store_rebudget(store);
    gb_residency_seal_lanes(store);
    uint32_t spare = gb_residency_update_spare_target(store);
    (void)gb_residency_reclaim(store, spare);
    gb_residency_recycle(store, spare);
    gb_residency_release(store);
    gb_residency_serve_promote_request(store);
    gb_arena_trim(&store->arena, GB_RESIDENCY_HAND);
    gb_index_form_huge_pages(store->index, 1);
    gb_arena_prefault(&store->arena, PREFAULT_BYTES >> store->arena.block_shift);
}

/* Returns whether more than a quarter of the space in used segments is dead. */
static bool has_garbage(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint64_t used = gb_segments_used_count(segments);
    return gb_segments_live_bytes(segments) < used * segments->segment_bytes / 4 * 3;
}

/* If there is no segment to move records into, reopens those that an error closed early. Returns
 * whether it has reopened any. */
static bool resume_if_none_free(struct goblin *store)
{
    return atomic_load(&store->segments.failing_count) > 0 &&
           gb_segments_free_soon_count(&store->segments) == 0 && gb_resume_after_errors(store);
}

/* Waiting for a lane whose rescue has failed retries that at once. Only a cache without a free
 * segment does so, with pauses, because it would evict next. */
static bool may_wait_for_lanes(struct goblin *store)
{
    struct gb_backoff *backoff = &store->cleaning.rescues;
    bool has_failed = false;
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (atomic_load(&store->lanes[i].rescue_error) != 0) {
            has_failed = true;
        }
    }
    if (!has_failed) {
        *backoff = (struct gb_backoff){};
        return true;
    }
    bool retries = store->options.mode == GOBLIN_MODE_CACHE &&
                   gb_segments_free_soon_count(&store->segments) == 0 &&
                   gb_backoff_is_due(backoff, gb_device_now_ms(store));
    if (retries) {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    }
    return retries;
}

/* The second attempt to free a segment, which may also evict. A segment cannot be collected before
 * it has its footer, so pending footers are written first. Waiting for the device to finish all of
 * them is worthwhile before a cache evicts despite having garbage, and before a store is declared
 * full. Returns the result of gb_reclaim_some, or 1 if a cache has reopened a segment instead. */
static int seal_and_reclaim(struct goblin *store)
{
    bool all = store->options.mode != GOBLIN_MODE_CACHE || has_garbage(store);
    (void)gb_footers_settle(store, all && may_wait_for_lanes(store));
    /* Emptied segments may be waiting for the rewrite of a failing segment that was sealed after
     * this tick's rewrites. */
    if (atomic_load(&store->segments.failing_count) > 0) {
        gb_rewrite_tick(store);
    }
    /* Without a segment to move records into, a cache would evict however much garbage it has. */
    if (store->options.mode == GOBLIN_MODE_CACHE && resume_if_none_free(store)) {
        return 1;
    }
    if (store->options.mode == GOBLIN_MODE_CACHE) {
        gb_hide_streaming_segments(store);
    }
    return gb_reclaim_some(store, GB_EFFORT_ANY);
}

/* Takes an emptied segment away from the pins that hold it; returns 1 if a segment was freed. Pins
 * may hold a quarter of the segments. As the `last_resort`, when nothing else can be freed, they
 * may hold none that writers need. */
static int free_pinned_segment(struct goblin *store, bool last_resort)
{
    struct gb_segments *segments = &store->segments;
    uint32_t held = atomic_load(&segments->held_count);
    bool due = last_resort ? held > 0 && gb_segments_free_soon_count(segments) <=
                                             gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN)
                           : held > gb_segments_usable_count(segments) / HELD_SHARE;
    if (!due) {
        return false;
    }
    return gb_segments_free_held(segments, true) > 0;
}

/* Returns the free segments on drives with an outage of writes. Store mode must free others while
 * it still has space for the moves, whereas a cache can evict later. */
static uint32_t count_unwritable(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint32_t count = 0;
    for (unsigned d = 0; store->options.mode != GOBLIN_MODE_CACHE && d < store->drive_count; d++) {
        const struct gb_drive *drive = &store->drives[d];
        const struct gb_segment *first = &segments->table[drive->identity.first_slot];
        uint32_t slots = gb_outage_error(&drive->write_outage) < 0 ? drive->identity.slot_count : 0;
        for (uint32_t i = 0; i < slots; i++) {
            if (gb_segments_status(segments, &first[i]) == GB_SEGMENT_FREE) {
                count++;
            }
        }
    }
    return count;
}

/* The second attempt of a volatile store, before it turns to segments with little garbage. */
static int reclaim_or_evict(struct goblin *store)
{
    (void)gb_footers_settle(store, has_garbage(store) && may_wait_for_lanes(store));
    int rc = gb_reclaim_some(store, GB_EFFORT_MOVE);
    if (rc != 0) {
        return rc;
    }
    return gb_evict_volatile_for_disk(store, count_unwritable(store));
}

/* Returns whether fewer segments than the target are free. Emptied segments count as free, but
 * readers can hold them for a long time, so the target rises while writers are stalled. A cache
 * then evicts until readers hold half of it. */
static bool needs_segments(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    bool stalled =
        atomic_load(&store->cleaning.waiting) > 0 &&
        gb_segments_free_count(segments) <= gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN);
    uint64_t target = gb_reclaim_target(store) + count_unwritable(store);
    if (stalled) {
        bool cache = store->options.mode == GOBLIN_MODE_CACHE;
        target += gb_max(target, cache ? gb_segments_usable_count(segments) / 2 : 0);
    }
    return gb_segments_free_soon_count(segments) < target;
}

/* Records a tick that could free nothing. Waiting writers give up after a few such ticks. */
static void report_no_space(struct goblin *store)
{
    atomic_fetch_add(&store->cleaning.failures, 1);
    if (store->options.mode != GOBLIN_MODE_CACHE) {
        gb_segments_wake_waiters(&store->segments);
    }
}

/* Collects segments one after another, until enough are free or will be once their readers finish.
 * Writers are throttled meanwhile. */
static void collect_garbage(struct goblin *store)
{
    gb_reinsertion_reserve(store);
    /* The sweep of a cleared group is about to make garbage, so writers must not give up yet. */
    bool is_sweeping = atomic_load(&store->group_clears.leftovers) > 0;
    uint32_t freed = gb_release_drained(store);
    bool found = true;
    /* Bounds the loop. A collection that gains nothing by itself may be needed once for each
     * segment. */
    uint32_t steps = 0;
    while (found && steps < store->segments.count && needs_segments(store) &&
           !atomic_load(&store->stopping)) {
        steps++;
        gb_throttle_begin(store, gb_segments_free_count(&store->segments),
                          gb_reclaim_target(store));
        /* Try the least harmful way first. Each returns 0 if it finds nothing to do. */
        int rc = free_pinned_segment(store, false);
        if (rc == 0) {
            rc = gb_reclaim_some(store, GB_EFFORT_MOVE);
        }
        if (rc == 0 && store->options.mode == GOBLIN_MODE_VOLATILE) {
            rc = reclaim_or_evict(store);
        }
        if (rc == 0) {
            rc = seal_and_reclaim(store);
        }
        if (rc == 0) {
            rc = free_pinned_segment(store, true);
        }
        found = rc > 0;
        if (!found) {
            found = resume_if_none_free(store);
        }
        if (found) {
            freed++;
        }
        if (goblin_group_count_parts(store) > 0) {
            (void)gb_expire_some(store); /* only that frees the parts of expired values */
        }
        gb_evict_keys(store); /* its writers must not wait for this loop to end */
    }
    /* Report failure if the loop gave up, or if segments are short and none was freed. */
    bool has_failed =
        !found || steps >= store->segments.count ||
        (freed == 0 && gb_segments_free_count(&store->segments) < gb_reclaim_target(store));
    if (has_failed && !is_sweeping) {
        report_no_space(store);
    }
    gb_throttle_end(store);
}

/* Moves one old segment that holds up tombstones. Reaching them may take a copy of all live data,
 * so this begins when less space than that is free. */
static void collect_ahead(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint64_t free_bytes = gb_segments_free_count(segments) * segments->segment_bytes;
    uint64_t target_bytes = gb_reclaim_target(store) * segments->segment_bytes;
    if (free_bytes >= target_bytes &&
        free_bytes - target_bytes < gb_segments_live_bytes(segments) &&
        !atomic_load(&store->stopping) && gb_reclaim_some(store, GB_EFFORT_AHEAD) > 0) {
        gb_store_wake(store, GB_CLEANER);
    }
}

/* Returns how many free segments should have a file: two per lane, and at least the cleaner's
 * target, because a `nowait` write can take only such a segment. Small segments get more, because a
 * store that is being filled for the first time needs them in quick succession. */
static uint32_t files_ahead(struct goblin *store)
{
    uint64_t per_lane = store->segments.segment_bytes <= SMALL_SEGMENT ? 4 : 2;
    return (uint32_t)gb_max(per_lane * store->lane_count, gb_reclaim_target(store));
}

/* Creates the files of free segments in advance. After a failure it backs off, unless a writer is
 * waiting for a segment. */
static void prepare_segments(struct goblin *store)
{
    struct gb_backoff *backoff = &store->cleaning.prepare;
    if (backoff->pause_ms > 0 && atomic_load(&store->cleaning.waiting) == 0 &&
        !gb_backoff_is_due(backoff, gb_device_now_ms(store))) {
        return;
    }
    int prepared = gb_segments_prepare(&store->segments, files_ahead(store));
    if (prepared < 0) {
        gb_store_log(store, GOBLIN_LOG_ERROR, "preallocating segments failed: %s",
                     goblin_strerror(prepared));
    }
    if (prepared == 0) {
        *backoff = (struct gb_backoff){};
    } else {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    }
}

/* Does the cleaner's small writes: shortened expiries, unsaved clears, removal of expired objects,
 * settled batches and the file list. Backs off after an error, or each tick would retry them. */
static void write_housekeeping(struct goblin *store)
{
    struct gb_backoff *backoff = &store->cleaning.records;
    if (backoff->pause_ms > 0 && !gb_backoff_is_due(backoff, gb_device_now_ms(store))) {
        return;
    }
    gb_catch_up_tick(store);
    int cleared = gb_clears_persist(store);
    int saved = gb_group_clears_persist(store);
    int expired = gb_expire_some(store);
    int settled = gb_batches_settle_if_due(store);
    int listed = gb_file_list_update(&store->segments);
    if (cleared < 0 || saved < 0 || expired < 0 || settled < 0 || listed < 0) {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    } else {
        *backoff = (struct gb_backoff){};
    }
}

/* Seals open segments in which a damaged value was found. Without a footer, recovery would mistake
 * the damage for a torn write and discard the key. */
static void seal_damaged(struct goblin *store)
{
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_lane *lane = &store->lanes[i];
        gb_lane_lock(lane);
        if (lane->segment != NULL && atomic_load(&lane->segment->health.damaged)) {
            (void)gb_lane_seal(lane);
        }
        gb_lane_unlock(lane);
    }
    (void)gb_footers_settle(store, true);
}

/* Runs one tick of the cleaner. */
static void maintain_disk(struct goblin *store)
{
    gb_health_probe_tick(store);
    gb_volumes_keep_headroom(store);
    if (!gb_device_can_write(store)) {
        report_no_space(store);
        gb_evict_keys(store); /* which fails, and so ends the waits */
        return;
    }
    if (atomic_load(&store->segments.failing_count) > 0) {
        gb_rewrite_tick(store);
    }
    if (store->options.mode != GOBLIN_MODE_CACHE &&
        atomic_exchange(&store->device_log.damage_found, false)) {
        seal_damaged(store);
    }
    prepare_segments(store);
    write_housekeeping(store);
    /* Move all live records out of failing segments. */
    while (atomic_load(&store->segments.failing_count) > 0 && !atomic_load(&store->stopping) &&
           gb_reclaim_some(store, GB_EFFORT_RESCUE) > 0) {
        /* continue with the next segment */
    }
    collect_garbage(store);
    gb_evict_keys(store);
    collect_ahead(store);
    gb_volumes_give_back(store, files_ahead(store));
    gb_checkpoint_reserve_space(store);
    gb_mover_trim(store, IDLE_NS);
    gb_admission_tick(store);
    gb_evictable_parts_tick(store);
}

void gb_maintenance_tick(struct goblin *store)
{
    maintain_memory(store);
    maintain_lanes(store);
    (void)gb_footers_settle(store, false);
    maintain_disk(store);
}

/* ---- threads ------------------------------------------------------------------------------- */

/* Sleeps until one of the `wanted` wake bits is set, the store stops, or `ns` have passed. Clears
 * and returns the wanted bits that were set. The timeout uses the monotonic clock, because the wall
 * clock may be set back. */
static uint32_t wait_for_tick(struct goblin *store, struct gb_store_thread *worker, uint32_t wanted,
                              int64_t ns)
{
    int64_t until_ns = gb_now_ns() + ns;
    const struct timespec until = {.tv_sec = until_ns / 1000000000,
                                   .tv_nsec = until_ns % 1000000000};
    (void)pthread_mutex_lock(&store->wake_lock);
    int rc = 0;
    while (rc == 0 && (atomic_load(&store->wake_bits) & wanted) == 0 &&
           !atomic_load(&store->stopping)) {
        rc = pthread_cond_clockwait(&worker->wake, &store->wake_lock, CLOCK_MONOTONIC, &until);
    }
    uint32_t woken_by = atomic_fetch_and(&store->wake_bits, ~wanted) & wanted;
    (void)pthread_mutex_unlock(&store->wake_lock);
    return woken_by;
}

/* Waits until all workers are marked as running, since each reads the marks of the others. */
static struct goblin *await_start(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->wake_lock);
    (void)pthread_mutex_unlock(&store->wake_lock);
    return store;
}

/* The maintenance thread. Puts wake it for every few arena blocks, but it visits the lanes only as
 * often as flush_ms requires, because puts need their locks. */
static void *run_maintenance(void *arg)
{
    struct goblin *store = await_start(arg);
    int64_t trimmed = gb_now_ns();
    int64_t flushed = 0;
    /* A block is due at half of flush_ms, and a tick finds it well before the other half ends. */
    int64_t flush_ns = (int64_t)store->options.flush_ms * 1000000;
    int64_t tick_ns = (int64_t)gb_max(TICK_MIN_NS, gb_min(TICK_NS, (uint64_t)flush_ns / 4));
    while (!atomic_load(&store->stopping)) {
        (void)wait_for_tick(store, &store->maintenance, GB_MAINTENANCE, tick_ns);
        int64_t now = gb_now_ns();
        if (now - flushed >= tick_ns / 2) {
            maintain_lanes(store);
            gb_hit_report_update(store);
            flushed = now;
        }
        maintain_memory(store);
        if (now - trimmed > IDLE_NS) {
            gb_pool_trim(store);
            trimmed = now;
        }
    }
    return NULL;
}

/* The sealer thread, which is woken when enough segments are full. If enough of them still lack a
 * footer afterwards, because their last writes or streams are unfinished, it retries soon and then
 * at growing intervals. Between these ticks it syncs the drives, and the changes that are due. */
static void *run_sealer(void *arg)
{
    struct goblin *store = await_start(arg);
    int64_t pause_ns = SEAL_NS;
    int64_t until_ns = gb_now_ns() + pause_ns;
    struct gb_sync_timer sync_timer = {};
    while (!atomic_load(&store->stopping)) {
        int64_t left_ns = until_ns - gb_now_ns();
        uint32_t woken_by =
            wait_for_tick(store, &store->sealer, GB_SEALER | GB_FLUSHER, left_ns > 0 ? left_ns : 0);
        gb_drive_caches_tick(store);
        gb_sync_timer_tick(&sync_timer, store, gb_now_ns() / 1000000);
        gb_run_state_record_time(store);
        /* Footers are not due if the thread was woken only to sync the drives. */
        if (woken_by == GB_FLUSHER && gb_now_ns() < until_ns) {
            continue;
        }
        int sealed = gb_footers_settle(store, false);
        if (sealed > 0) {
            gb_store_wake(store, GB_CLEANER); /* the sealed segments can now be collected */
        }
        bool due = gb_footers_due(store);
        pause_ns = due && sealed > 0 ? TICK_MIN_NS : 2 * pause_ns;
        pause_ns = due && pause_ns < SEAL_NS ? pause_ns : SEAL_NS;
        until_ns = gb_now_ns() + pause_ns;
    }
    return NULL;
}

static void *run_cleaner(void *arg)
{
    struct goblin *store = await_start(arg);
    while (!atomic_load(&store->stopping)) {
        (void)wait_for_tick(store, &store->cleaner, GB_CLEANER, TICK_NS);
        maintain_disk(store);
    }
    return NULL;
}

static uint64_t written_bytes(struct goblin *store)
{
    uint64_t bytes = gb_counters_get(&store->counters, GB_COUNT_device_write_bytes);
    for (unsigned i = 0; i < store->lane_count; i++) {
        bytes += gb_counters_get(&store->lanes[i].counters, GB_COUNT_device_write_bytes);
    }
    return bytes;
}

/* The checkpointer thread. Once per period, writes a checkpoint if the log has grown enough. With
 * the default period, a store that evicts also writes some in each turnover. */
static void *run_checkpointer(void *arg)
{
    struct goblin *store = await_start(arg);
    const int64_t period_ns = (int64_t)store->options.checkpoint_s * 1000000000;
    const bool follows_turnover = store->options.mode != GOBLIN_MODE_STORE &&
                                  store->options.checkpoint_s == GB_DEFAULT_CHECKPOINT_S;
    uint64_t written = 0;
    uint64_t sequence = store->epoch_start_sequence;
    int64_t due_ns = gb_now_ns() + period_ns;
    for (;;) {
        (void)wait_for_tick(store, &store->checkpointer, 0,
                            follows_turnover ? TURNOVER_NS : period_ns);
        if (atomic_load(&store->stopping)) {
            return NULL;
        }
        const uint64_t now = atomic_load(&store->sequence);
        bool is_due = false;
        if (gb_now_ns() >= due_ns) {
            is_due = gb_checkpoint_is_due(store, written_bytes(store) - written, now - sequence);
            due_ns = gb_now_ns() + period_ns;
        } else if (follows_turnover && now != sequence) {
            is_due = gb_checkpoint_saves_reads(store, written_bytes(store) - written);
        }
        if (is_due) {
            (void)gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING);
            written = written_bytes(store);
            sequence = now;
        }
    }
}

static void *run_warmer(void *arg)
{
    gb_warm(await_start(arg));
    return NULL;
}

static int start_worker(struct gb_store_thread *worker, struct goblin *store, void *(*work)(void *),
                        const char *name)
{
    GB_DEV_ASSERT(!worker->running);
    int rc = gb_thread_start(&worker->thread, name, work, store);
    worker->running = rc == 0;
    return rc;
}

static void join_worker(struct gb_store_thread *worker)
{
    if (worker->running) {
        (void)pthread_join(worker->thread, NULL);
    }
}

int gb_maintenance_start(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->wake_lock);
    int rc = start_worker(&store->maintenance, store, run_maintenance, "goblin-keeper");
    if (rc == 0) {
        rc = start_worker(&store->sealer, store, run_sealer, "goblin-sealer");
    }
    if (rc == 0) {
        rc = start_worker(&store->cleaner, store, run_cleaner, "goblin-cleaner");
    }
    if (rc == 0 && store->options.checkpoint_s != UINT32_MAX) {
        rc = start_worker(&store->checkpointer, store, run_checkpointer, "goblin-checkpt");
    }
    if (rc == 0 && gb_catalog_count(store) > 0) {
        atomic_store(&store->warming, true); /* the warmer clears this when it has finished */
        rc = start_worker(&store->warmer, store, run_warmer, "goblin-warmer");
    }
    (void)pthread_mutex_unlock(&store->wake_lock);
    /* Start a first tick at once, to have memory and segment files ready: other programs may fill
     * the file system at any time. */
    gb_store_wake(store, GB_MAINTENANCE | GB_CLEANER);
    return rc;
}

void gb_maintenance_stop(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->wake_lock);
    atomic_store(&store->stopping, true);
    (void)pthread_cond_signal(&store->maintenance.wake);
    (void)pthread_cond_signal(&store->sealer.wake);
    (void)pthread_cond_signal(&store->cleaner.wake);
    (void)pthread_cond_signal(&store->checkpointer.wake);
    (void)pthread_mutex_unlock(&store->wake_lock);
    join_worker(&store->warmer);
    join_worker(&store->checkpointer);
    join_worker(&store->cleaner);
    join_worker(&store->sealer);
    join_worker(&store->maintenance);
    store->warmer.running = store->checkpointer.running = store->cleaner.running = false;
    store->sealer.running = store->maintenance.running = false;
}

static bool has_write_errors(struct goblin *store)
{
    bool any = atomic_load(&store->segments.failing_count) > 0 || !gb_device_can_write(store);
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (gb_outage_is_possible(&store->drives[i].write_outage)) {
            any = true;
        }
    }
    return any;
}

void gb_maintenance_recover(struct goblin *store)
{
    GB_DEV_ASSERT(!store->maintenance.running && !store->cleaner.running);
    /* The ticks run on this thread, and would end early with the stop flag set. */
    atomic_store(&store->stopping, false);
    for (unsigned i = 0; i < RECOVERY_TICKS && has_write_errors(store); i++) {
        store->cleaning.skipped_ms += GB_BACKOFF_MAX_MS;
        gb_maintenance_tick(store);
    }
    atomic_store(&store->stopping, true);
}

void gb_maintenance_finish(struct goblin *store)
{
    gb_maintenance_stop(store);
    atomic_store(&store->stopping, false);
    collect_garbage(store);
    atomic_store(&store->stopping, true);
}
