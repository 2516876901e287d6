/* The rounds of the background threads. */
#include "engine/keeper.h"

#include <errno.h>
#include <time.h>

#include "base/clock.h"
#include "base/thread.h"

#include "engine/disk/file_list.h"
#include "engine/disk/segment_hold.h"
#include "engine/gc/catch_up.h"
#include "engine/gc/expire.h"
#include "engine/gc/reclaim.h"
#include "engine/gc/release.h"
#include "engine/gc/relocate.h"
#include "engine/gc/rewrite.h"
#include "engine/gc/trial.h"
#include "engine/log/batches.h"
#include "engine/log/drive_cache.h"
#include "engine/log/footers.h"
#include "engine/log/lane_internal.h"
#include "engine/log/throttle.h"
#include "engine/recovery/recover.h"
#include "engine/recovery/run_state.h"
#include "engine/write/admission.h"

#define ROUND_NS        50000000
#define ROUND_NS_LEAST  1000000
#define SEAL_NS         200000000
#define RECOVERY_ROUNDS 4u /* a probe, a rescue, a rewrite and garbage collection, in turn */
#define HELD_SHARE      4u
#define SMALL_SEGMENT   (16 * GB_MIB)
#define PREFAULT_BYTES  (32u << 20)         /* of RAM, beyond the blocks in use */
#define IDLE_NS         INT64_C(2000000000) /* buffers unused for this long are given back */

static void keep_lanes(struct goblin *store)
{
    /* Half the promised delay: a block waits at most one more round. */
    int64_t age_ns = (int64_t)store->options.flush_ms * 1000000 / 2;
    for (unsigned i = 0; i < store->lane_count; i++) {
        (void)gb_lane_flush(&store->lanes[i], age_ns);
        gb_lane_trim(&store->lanes[i], IDLE_NS);
    }
}

static void keep_memory(struct goblin *store)
{
    gb_ordered_keep(store);
    gb_store_rebudget(store);
    if (atomic_load(&store->budget.lent) > 0) {
        gb_residency_give_way(store); /* a borrower does not wait for it */
    }
    (void)gb_residency_reclaim(store, gb_residency_look_ahead(store));
    gb_residency_release(store);
    gb_residency_serve_claim(store);
    gb_arena_trim(&store->arena, GB_RESIDENCY_HAND);
    gb_arena_prefault(&store->arena, PREFAULT_BYTES >> store->arena.block_shift);
}

/* A quarter of what lies in segments is dead. */
static bool has_garbage(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint64_t used = gb_segments_used_count(segments);
    return gb_segments_live_bytes(segments) < used * segments->segment_bytes / 4 * 3;
}

/* What waits for its footer may be what can be emptied. Before anything is evicted though there is
 * garbage, and before a store is called full, that is worth waiting for. */
static int try_harder(struct goblin *store)
{
    bool all = store->options.mode == GOBLIN_MODE_STORE || has_garbage(store);
    for (unsigned i = 0; all && i < store->lane_count; i++) {
        all = atomic_load(&store->lanes[i].rescue_error) == 0; /* else it would be retried now */
    }
    (void)gb_footers_settle(store, all);
    /* Emptied segments may wait for one that was sealed after this round's rewrites. */
    if (atomic_load(&store->segments.failing_count) > 0) {
        gb_rewrite_round(store);
    }
    return gb_reclaim_some(store, GB_EFFORT_ANY);
}

/* Pins may keep a quarter of the segments from reuse, but none that a writer is waiting for when
 * there is nothing else to free. */
static int take_from_pins(struct goblin *store, bool last_resort)
{
    struct gb_segments *segments = &store->segments;
    uint32_t held = atomic_load(&segments->held_count);
    bool due = last_resort ? held > 0 && gb_segments_coming_count(segments) <=
                                             gb_lane_reserve_segments(store, GB_CLAIM_PLAIN)
                           : held > segments->count / HELD_SHARE;
    return due && gb_segments_release(segments, true) > 0;
}

/* Emptied segments count as free, but readers can keep them for long. While writers find none, some
 * more are therefore emptied. */
static bool lacks_room(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    bool stalled =
        atomic_load(&store->cleaning.waiting) > 0 &&
        gb_segments_free_count(segments) <= gb_lane_reserve_segments(store, GB_CLAIM_PLAIN);
    return gb_segments_coming_count(segments) < gb_reclaim_target(store) * (stalled ? 2 : 1);
}

/* Writers that wait for a segment give up after a few such rounds. */
static void report_no_room(struct goblin *store)
{
    atomic_fetch_add(&store->cleaning.failures, 1);
    if (store->options.mode == GOBLIN_MODE_STORE) {
        gb_segments_none(&store->segments);
    }
}

/* One segment after the other until enough are free, or will be. */
static void make_room(struct goblin *store)
{
    uint32_t freed = gb_release_drained(store);
    bool found = true;
    uint32_t steps = 0; /* what wins nothing by itself may have to be done for each segment once */
    while (found && steps++ < store->segments.count && lacks_room(store) &&
           !atomic_load(&store->keeper_stop)) {
        gb_throttle_begin(store, gb_segments_free_count(&store->segments),
                          gb_reclaim_target(store));
        int rc = take_from_pins(store, false);
        rc = rc != 0 ? rc : gb_reclaim_some(store, GB_EFFORT_MOVE);
        rc = rc != 0 ? rc : try_harder(store);
        rc = rc != 0 ? rc : take_from_pins(store, true);
        if (rc <= 0 && atomic_load(&store->segments.failing_count) > 0 &&
            gb_segments_coming_count(&store->segments) == 0) {
            rc = gb_resume_after_errors(store);
        }
        found = rc > 0;
        freed += found;
    }
    if (!found || steps > store->segments.count ||
        (freed == 0 && gb_segments_free_count(&store->segments) < gb_reclaim_target(store))) {
        report_no_room(store);
    }
    gb_throttle_end(store);
}

static void prepare_segments(struct goblin *store)
{
    struct gb_backoff *backoff = &store->cleaning.prepare;
    if (backoff->pause_ms > 0 && atomic_load(&store->cleaning.waiting) == 0 &&
        !gb_backoff_is_due(backoff, gb_device_now_ms(store))) {
        return;
    }
    /* Two for each lane beside those that they leave: who must not wait takes only such. Of small
     * ones more, as a store that is filled for the first time needs one after the other. */
    uint64_t each = store->segments.segment_bytes <= SMALL_SEGMENT ? 4 : 2;
    uint64_t ahead = gb_max(each * store->lane_count, gb_reclaim_target(store));
    int prepared = gb_segments_prepare(&store->segments, (uint32_t)ahead);
    if (prepared < 0) {
        gb_store_log(store, GOBLIN_LOG_ERROR, "preallocating segments failed: %s",
                     goblin_strerror(prepared));
    }
    if (prepared == 0) {
        *backoff = (struct gb_backoff){0};
    } else {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    }
}

/* The small things that the cleaner records. Each would be tried again in every round. */
static void write_records(struct goblin *store)
{
    struct gb_backoff *backoff = &store->cleaning.records;
    if (backoff->pause_ms > 0 && !gb_backoff_is_due(backoff, gb_device_now_ms(store))) {
        return;
    }
    gb_catch_up_round(store);
    int expired = gb_expire_some(store);
    int settled = gb_batches_round(store);
    int listed = gb_file_list_update(&store->segments);
    if (expired < 0 || settled < 0 || listed < 0) {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    } else {
        *backoff = (struct gb_backoff){0};
    }
}

/* Without a footer, recovery would take a damaged value for a torn write, and discard its key. */
static void seal_damaged(struct goblin *store)
{
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_lane *lane = &store->lanes[i];
        gb_lane_lock(lane);
        if (lane->segment != NULL && atomic_load(&lane->segment->damaged)) {
            (void)gb_lane_seal(lane);
        }
        gb_lane_unlock(lane);
    }
    (void)gb_footers_settle(store, true);
}

static void keep_disk(struct goblin *store)
{
    gb_trial_round(store);
    if (!gb_device_can_write(store)) {
        report_no_room(store);
        return;
    }
    if (atomic_load(&store->segments.failing_count) > 0) {
        gb_rewrite_round(store);
    }
    if (store->options.mode == GOBLIN_MODE_STORE &&
        atomic_exchange(&store->device_log.found_damage, false)) {
        seal_damaged(store);
    }
    prepare_segments(store);
    write_records(store);
    while (atomic_load(&store->segments.failing_count) > 0 && !atomic_load(&store->keeper_stop) &&
           gb_reclaim_some(store, GB_EFFORT_SAVE) > 0) {
        /* the next one */
    }
    make_room(store);
    gb_checkpoint_keep_room(store);
    gb_mover_trim(store, IDLE_NS);
    gb_admission_round(store);
}

void gb_keeper_round(struct goblin *store)
{
    keep_memory(store);
    keep_lanes(store);
    (void)gb_footers_settle(store, false);
    keep_disk(store);
}

/* ---- threads ------------------------------------------------------------------------------- */

/* Returns what it was woken for, of `whom`. Not by the wall clock, which may be set back. */
static uint32_t wait_round(struct goblin *store, struct gb_worker *worker, uint32_t whom,
                           int64_t ns)
{
    int64_t until_ns = gb_now_ns() + ns;
    const struct timespec until = {.tv_sec = until_ns / 1000000000,
                                   .tv_nsec = until_ns % 1000000000};
    (void)pthread_mutex_lock(&store->keeper_lock);
    int rc = 0;
    while (rc == 0 && (atomic_load(&store->poked) & whom) == 0 &&
           !atomic_load(&store->keeper_stop)) {
        rc = pthread_cond_clockwait(&worker->wake, &store->keeper_lock, CLOCK_MONOTONIC, &until);
    }
    uint32_t news = atomic_fetch_and(&store->poked, ~whom) & whom;
    (void)pthread_mutex_unlock(&store->keeper_lock);
    return news;
}

/* Woken for every few blocks of RAM, it looks at the lanes, whose locks puts need, only as often as
 * their time asks for. */
static void *keep(void *arg)
{
    struct goblin *store = arg;
    int64_t trimmed = gb_now_ns();
    int64_t kept = 0;
    /* A block that is half its time old is met well before the other half is over. */
    int64_t flush_ns = (int64_t)store->options.flush_ms * 1000000;
    int64_t round_ns = (int64_t)gb_max(ROUND_NS_LEAST, gb_min(ROUND_NS, (uint64_t)flush_ns / 4));
    while (!atomic_load(&store->keeper_stop)) {
        (void)wait_round(store, &store->keeper, GB_MAINTENANCE, round_ns);
        int64_t now = gb_now_ns();
        if (now - kept >= round_ns / 2) {
            keep_lanes(store);
            kept = now;
        }
        keep_memory(store);
        if (now - trimmed > IDLE_NS) {
            gb_pool_trim(store);
            trimmed = now;
        }
    }
    return NULL;
}

/* Woken when enough segments have been filled. Where enough wait all the same, for their last bytes
 * or for streams, it looks again soon, and then less and less often. In between it syncs drives. */
static void *seal(void *arg)
{
    struct goblin *store = arg;
    int64_t pause_ns = SEAL_NS;
    int64_t until_ns = gb_now_ns() + pause_ns;
    while (!atomic_load(&store->keeper_stop)) {
        int64_t left_ns = until_ns - gb_now_ns();
        uint32_t news =
            wait_round(store, &store->sealer, GB_SEALER | GB_FLUSHER, left_ns > 0 ? left_ns : 0);
        gb_drive_caches_round(store);
        gb_run_state_round(store);
        if (news == GB_FLUSHER && gb_now_ns() < until_ns) {
            continue;
        }
        int dealt = gb_footers_settle(store, false);
        if (dealt > 0) {
            gb_store_wake(store, GB_CLEANER); /* there is something to be emptied, perhaps */
        }
        bool due = gb_footers_due(store);
        pause_ns = due && dealt > 0 ? ROUND_NS_LEAST : 2 * pause_ns;
        pause_ns = due && pause_ns < SEAL_NS ? pause_ns : SEAL_NS;
        until_ns = gb_now_ns() + pause_ns;
    }
    return NULL;
}

static void *clean(void *arg)
{
    struct goblin *store = arg;
    while (!atomic_load(&store->keeper_stop)) {
        (void)wait_round(store, &store->cleaner, GB_CLEANER, ROUND_NS);
        keep_disk(store);
    }
    return NULL;
}

static uint64_t written_bytes(struct goblin *store)
{
    struct goblin_stats stats;
    gb_native_stats(store, &stats);
    return stats.device_write_bytes;
}

static void *write_checkpoints(void *arg)
{
    struct goblin *store = arg;
    int64_t period_ns = (int64_t)store->options.checkpoint_s * 1000000000;
    uint64_t written = 0;
    uint64_t sequence = store->opening_sequence;
    for (;;) {
        (void)wait_round(store, &store->checkpointer, 0, period_ns);
        if (atomic_load(&store->keeper_stop)) {
            return NULL;
        }
        uint64_t now = atomic_load(&store->sequence);
        if (gb_checkpoint_is_due(store, written_bytes(store) - written, now - sequence)) {
            (void)gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING);
            written = written_bytes(store);
            sequence = now;
        }
    }
}

static void *warm(void *arg)
{
    gb_warm(arg);
    return NULL;
}

static int start(struct gb_worker *worker, struct goblin *store, void *(*work)(void *),
                 const char *name)
{
    int rc = gb_thread_start(&worker->thread, name, work, store);
    worker->running = rc == 0;
    return rc;
}

static void join(struct gb_worker *worker)
{
    if (worker->running) {
        (void)pthread_join(worker->thread, NULL);
        worker->running = false;
    }
}

int gb_keeper_start(struct goblin *store)
{
    int rc = start(&store->keeper, store, keep, "goblin-keeper");
    rc = rc == 0 ? start(&store->sealer, store, seal, "goblin-sealer") : rc;
    rc = rc == 0 ? start(&store->cleaner, store, clean, "goblin-cleaner") : rc;
    if (rc == 0 && store->options.checkpoint_s != UINT32_MAX) {
        rc = start(&store->checkpointer, store, write_checkpoints, "goblin-checkpt");
    }
    if (rc == 0 && gb_index_count(store->index) > 0) {
        atomic_store(&store->warming, true); /* until the warmer says that it is done */
        rc = start(&store->warmer, store, warm, "goblin-warmer");
    }
    /* To have memory at hand, and files: others may fill the file system any time. */
    gb_store_wake(store, GB_MAINTENANCE | GB_CLEANER);
    return rc;
}

void gb_keeper_stop(struct goblin *store)
{
    (void)pthread_mutex_lock(&store->keeper_lock);
    atomic_store(&store->keeper_stop, true);
    (void)pthread_cond_signal(&store->keeper.wake);
    (void)pthread_cond_signal(&store->sealer.wake);
    (void)pthread_cond_signal(&store->cleaner.wake);
    (void)pthread_cond_signal(&store->checkpointer.wake);
    (void)pthread_mutex_unlock(&store->keeper_lock);
    join(&store->warmer);
    join(&store->checkpointer);
    join(&store->cleaner);
    join(&store->sealer);
    join(&store->keeper);
}

static bool has_write_errors(struct goblin *store)
{
    bool any = atomic_load(&store->segments.failing_count) > 0 || !gb_device_can_write(store);
    for (unsigned i = 0; i < store->drive_count; i++) {
        any |= gb_outage_is_possible(&store->drives[i].write_outage);
    }
    return any;
}

void gb_keeper_recover(struct goblin *store)
{
    atomic_store(&store->keeper_stop, false);
    for (unsigned i = 0; i < RECOVERY_ROUNDS && has_write_errors(store); i++) {
        store->cleaning.skipped_ms += GB_BACKOFF_MAX_MS;
        gb_keeper_round(store);
    }
    atomic_store(&store->keeper_stop, true);
}

void gb_keeper_finish(struct goblin *store)
{
    gb_keeper_stop(store);
    atomic_store(&store->keeper_stop, false);
    make_room(store);
    atomic_store(&store->keeper_stop, true);
}
