/*
 * A step of the store simulator (simrun.h) that forces garbage collection at the worst moments.
 *
 * Garbage collection frees a *sealed* (closed) segment file of the log by moving its live
 * records. The store's own *cleaner* chooses the segments that gain the most space. So it seldom
 * moves a record that a crash could still affect, and a crash seldom follows at once. This step
 * collects any segment that the cleaner would be allowed to choose, whatever it gains. The
 * simulated process may be killed while it frees a segment, and may end right after the step.
 * simchain.c uses the same functions for one key's segment.
 */
#include "engine/gc/reclaim.h"
#include "engine/log/footers.h"
#include "engine/log/lane.h"
#include "sim/store/simrun_internal.h"

/* Returns the oldest sealed segment of at least this generation, or NULL. A generation is the
 * store's sequence number at the time when the segment was opened. */
static struct gb_segment *find_sealed(struct goblin *store, uint64_t generation)
{
    struct gb_segment *oldest = NULL;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        if (segment->status == GB_SEGMENT_SEALED && segment->generation >= generation &&
            (oldest == NULL || segment->generation < oldest->generation)) {
            oldest = segment;
        }
    }
    return oldest;
}

/* The cleaner leaves a failing disk alone, and needs free segments for what it moves. */
bool simcollect_is_allowed(struct simrun *run)
{
    return !simrun_dark(run) && !simoutage_recovering(run) && !run->faults.was_full &&
           gb_segments_free_count(&run->store->segments) > gb_reclaim_target(run->store);
}

void simcollect_segment(struct simrun *run, struct gb_segment *segment)
{
    int rc = gb_reclaim_segment(run->store, segment);
    simrun_trace(run, "collect segment %u: %d", segment->slot, rc);
}

bool simcollect_step(struct simrun *run)
{
    if (!simcollect_is_allowed(run)) {
        return true;
    }
    struct goblin *store = run->store;
    if (simrun_chance(run, 50)) {
        (void)gb_lane_roll(&store->lanes[simrun_below(run, store->lane_count)]);
        (void)gb_footers_settle(store, true);
    }
    if (simrun_chance(run, 25)) {
        simdisk_cut_at_nth(run->disk, SIMDISK_SYNC, 1 + simrun_below(run, 6));
    }
    /* A tombstone, the record of a delete, is dropped only with the oldest segment. Collecting in
     * order of age therefore keeps none, while skipping segments forces tombstones to be moved. */
    const unsigned skip_percent = simrun_chance(run, 50) ? 0 : 50;
    const uint64_t end = atomic_load(&store->sequence);
    struct gb_segment *segment = find_sealed(store, 0);
    while (segment != NULL && segment->generation < end && simcollect_is_allowed(run)) {
        const uint64_t generation = segment->generation;
        if (!simrun_chance(run, skip_percent)) {
            simcollect_segment(run, segment);
        }
        segment = find_sealed(store, generation + 1);
    }
    run->is_ending = simrun_chance(run, 25);
    return true;
}
