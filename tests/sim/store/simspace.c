/* The invariants on space: no refusal and no eviction while the unexpired data is far below
 * capacity, and no eviction of much more than is needed. */
#include "base/bits.h"
#include "engine/gc/reclaim.h"
#include "sim/store/simrun_internal.h"

/* An unfinished stream holds its bytes and the rest of its first and last segments. */
static uint64_t held_by_streams(const struct simrun *run)
{
    uint64_t bytes = 0;
    for (unsigned i = 0; i < SIMRUN_STREAMS; i++) {
        if (run->streams[i].writer != NULL) {
            bytes += run->streams[i].state.size + 2 * run->options.segment_bytes;
        }
    }
    return bytes;
}

struct expired_sum {
    int64_t now_ms;
    uint64_t bytes;
};

static void add_if_expired(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct expired_sum *sum = arg;
    if (gb_expired(gb_item_expiry(item), sum->now_ms) && !gb_item_ram_only(item)) {
        sum->bytes += gb_item_size(item);
    }
}

/* The values that count as live although they have expired. A store that is full of keys has small
 * ones, and too many keys to walk before each operation. */
static uint64_t expired_bytes(struct simrun *run)
{
    struct expired_sum sum = {.now_ms = run->now_ms};
    if (run->full.kind != SIMFULL_OF_KEYS) {
        gb_catalog_walk(run->store, add_if_expired, &sum);
    }
    return sum.bytes;
}

static void add_if_evictable(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct expired_sum *sum = arg;
    if (gb_item_expiry(item) > sum->now_ms) {
        sum->bytes += gb_item_key_len(item) + gb_item_size(item);
    }
}

static uint64_t unexpired_evictable_bytes(struct simrun *run)
{
    struct expired_sum sum = {.now_ms = run->now_ms};
    if (run->full.kind != SIMFULL_OF_KEYS) {
        gb_catalog_walk(run->store, add_if_evictable, &sum);
    }
    return sum.bytes;
}

void simspace_step(struct simrun *run)
{
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    run->space = (struct simspace){
        .had_pins = simholds_pinned_segments(run) > 0,
        .needed_bytes = stats.live_bytes - expired_bytes(run) + held_by_streams(run) +
                        simholds_pinned_segments(run) * run->options.segment_bytes,
        .evictable_bytes = stats.volatile_mode != 0 ? unexpired_evictable_bytes(run) : 0,
        .evicted = stats.left_disk,
        /* Free segments are not kept on each drive: a missing one may have had them all. */
        .no_free_left = stats.drives_missing > 0 && stats.segments_free == 0,
    };
}

/* While a drive refuses writes, a cache has only the space of the others. So has a volatile store
 * for the objects that it may evict. */
static uint64_t segments_refusing_writes(const struct simrun *run)
{
    const struct goblin *store = run->store;
    const bool counts = store->options.mode == GOBLIN_MODE_CACHE || run->space.has_evicted;
    uint64_t count = 0;
    for (unsigned i = 0; counts && i < store->drive_count; i++) {
        const struct gb_drive *drive = &store->drives[i];
        count += gb_outage_error(&drive->write_outage) < 0 ? drive->identity.slot_count : 0;
    }
    return count;
}

/* All but those segments, and those that are lost, that the cleaner keeps free, and that the lanes
 * have open. */
static uint64_t capacity(const struct simrun *run)
{
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    uint64_t kept = stats.segments_lost + gb_reclaim_target(run->store) + run->options.lanes +
                    segments_refusing_writes(run);
    return (stats.segments - gb_min(stats.segments, kept)) * run->options.segment_bytes;
}

static void add_key_if_live(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    (void)locked;
    struct expired_sum *sum = arg;
    if (!gb_expired(gb_item_expiry(item), sum->now_ms) && !gb_item_ram_only(item)) {
        sum->bytes += gb_item_key_len(item);
    }
}

/* An object takes its key twice (docs/reference/disk-space.md), and live_bytes has it once. */
static uint64_t repeated_key_bytes(struct simrun *run)
{
    struct expired_sum sum = {.now_ms = run->now_ms};
    gb_catalog_walk(run->store, add_key_if_live, &sum);
    return sum.bytes;
}

static bool may_be_short_of_space(struct simrun *run)
{
    bool excused = simrun_dark(run) || run->faults.was_full || run->outage.no_files ||
                   run->outage.refused || run->space.no_free_left;
    return excused || run->space.needed_bytes > capacity(run) / 2 ||
           run->space.needed_bytes + repeated_key_bytes(run) > capacity(run) / 2;
}

bool simspace_ran_out(struct simrun *run, const char *how)
{
    if (may_be_short_of_space(run)) {
        return true;
    }
    return simrun_fail(run, "%s for lack of space, with %llu bytes needed of %llu", how,
                       (unsigned long long)run->space.needed_bytes,
                       (unsigned long long)capacity(run));
}

/* A volatile store refuses a write only if its lasting objects leave too little. While the disk
 * has errors, it waits for their end instead of evicting, as store mode would. */
bool simspace_may_refuse(struct simrun *run)
{
    const uint64_t needed_bytes = run->space.needed_bytes;
    if (simrun_failures(run) == 0) {
        run->space.needed_bytes -= gb_min(needed_bytes, run->space.evictable_bytes);
    }
    const bool may = simspace_ran_out(run, "a write was refused");
    run->space.needed_bytes = needed_bytes;
    return may;
}

/* A segment that cannot be read cannot be collected either, whatever garbage it holds. */
static bool is_short_of_readable_segments(struct goblin *store)
{
    bool has_outage = false;
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (gb_outage_error(&store->drives[i].read_outage) < 0) {
            has_outage = true;
        }
    }
    return has_outage && gb_segments_free_count(&store->segments) < gb_reclaim_target(store);
}

/* Pins lose their segments if they hold over a quarter of them, or all that can be freed. They do
 * not hold one that has failed. */
static void note_pressure_on_pins(struct simrun *run)
{
    const uint64_t pinned = simholds_pinned_segments(run);
    /* A pin that has lost its segment within this step no longer counts in `pinned`. */
    const bool has_pins = pinned > 0 || run->space.had_pins;
    if (simfaults_given_up(run) ||
        (has_pins && (4 * pinned > gb_segments_usable_count(&run->store->segments) ||
                      may_be_short_of_space(run) || is_short_of_readable_segments(run->store)))) {
        simholds_allow_losses(run);
    }
}

bool simspace_check(struct simrun *run)
{
    struct goblin_stats stats;
    goblin_stats(run->store, &stats);
    note_pressure_on_pins(run);
    if (stats.left_disk == run->space.evicted) {
        return true;
    }
    /* The cleaner doubles its target while writers wait, and each victim may free a second segment
     * that held the rest of a large object. */
    uint64_t free_max = 2 * (uint64_t)gb_reclaim_target(run->store) + 2;
    if (run->full.healthy && stats.segments_free > free_max + held_by_streams(run) / GB_MIB) {
        return simrun_fail(run, "objects were evicted until %llu of %llu segments were free",
                           (unsigned long long)stats.segments_free,
                           (unsigned long long)stats.segments);
    }
    run->space.has_evicted = true;
    return simspace_ran_out(run, "objects were evicted");
}
