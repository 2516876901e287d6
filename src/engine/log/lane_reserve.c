/*
 * Decides how a nearly full store shares its last free segments (the files of its log), which are
 * called the *reserve*. The log is appended to in several *lanes*, each with one open segment. The
 * *cleaner* is the background thread that frees segments by copying their live records.
 *
 * A delete must append a record before it frees anything, so one part of the reserve is kept for
 * deletes: a segment for each lane and one for the cleaner, or fewer in a small store. A lane whose
 * open segment is at least half unused is *supplied*, and does not need its segment. Changes that
 * add no live data, such as an overwrite with a shorter value, may append only while deletes keep
 * their part. For example, if that part is 5 segments and 3 are free, such a change may fill its
 * lane's segment beyond half only if 2 other lanes are supplied.
 *
 * The option `shrink_reserve` adds a second part for those changes. Before it runs out, the cleaner
 * *compacts* a lane, that is, copies its oldest segments even for a small gain. lane_reserve.h
 * describes the method.
 */
#include "engine/log/lane_reserve.h"

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/log/lane_internal.h"

#define GARBAGE_SHARE 16u /* twice the garbage that makes a segment worth collecting */
#define GROWTH_SHARE  8u  /* a copy is at most 1/8 longer, even with the smallest records */
#define RESERVE_SHARE 8u /* each part of the reserve for the lanes is at most 1/8 of the segments */

uint32_t gb_lane_reserve_for_deletes(const struct goblin *store)
{
    return (uint32_t)gb_min(gb_max(2, store->segments.count / RESERVE_SHARE),
                            store->lane_count + 1);
}

/* Returns the bytes by which copying the whole log may lengthen it. An object's entry in a
 * *summary*, a segment's list of its records, can grow when the object moves, and syncs add
 * padding. */
static uint64_t copy_growth_bytes(struct goblin *store)
{
    return gb_catalog_count(store) * GB_PACKING_FIELD_BYTES +
           (uint64_t)gb_segments_usable_count(&store->segments) * GB_BLOCK;
}

/* Returns the second part of the reserve, in segments. It has an open segment for each lane and one
 * more, and the bytes by which the log can grow without new data: through a copy, and through an
 * expiry for each object that has none. The growth of a copy counts twice, because a compaction
 * allows for it even after it has happened. */
uint32_t gb_lane_reserve_for_shrinking(struct goblin *store)
{
    if (!gb_budget_has_shrink_reserve(store)) {
        return 0;
    }
    struct gb_segments *segments = &store->segments;
    uint64_t growth = 2 * copy_growth_bytes(store) +
                      gb_groups_count_without_expiry(&store->groups) * GB_PACKING_FIELD_BYTES;
    /* A value that consists of several objects (base/parts.h) frees space only by being
     * rewritten. */
    growth += gb_min(gb_groups_largest_part_bound(&store->groups),
                     gb_segments_usable_count(segments) / 2 * segments->segment_bytes);
    uint64_t open =
        gb_min(gb_segments_usable_count(segments) / RESERVE_SHARE, store->lane_count + 1);
    return (uint32_t)(open + (growth + segments->segment_bytes / 2) / segments->segment_bytes);
}

/* Returns whether the lane is still *supplied* after `bytes` more: half of its open segment is then
 * unused, so its deletes need no free segment. */
static bool is_supplied_after(const struct gb_lane *lane, uint64_t bytes)
{
    return lane->segment != NULL &&
           lane->position + lane->summary_len + bytes <= lane->store->segments.segment_bytes / 2;
}

/* Publishes whether the lane is supplied. If a writer has just opened a segment from the reserve,
 * also records that segment's *generation*, the sequence number at which it was opened. */
void gb_lane_reserve_update(struct gb_lane *lane)
{
    atomic_store_explicit(&lane->reserve.supplied, is_supplied_after(lane, 0),
                          memory_order_relaxed);
    if (lane->position == 0 && lane->reserved_for != GB_PRIORITY_PLAIN &&
        lane->reserved_for != GB_PRIORITY_MOVE) {
        atomic_store_explicit(&lane->store->cleaning.borrowed_generation, lane->footer.generation,
                              memory_order_relaxed);
    }
}

/* Returns whether deletes keep their part of the reserve, however full the lane's open segment
 * becomes. */
static bool has_spare_segment(const struct gb_lane *lane)
{
    struct goblin *store = lane->store;
    uint32_t supplied = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (i != lane->number &&
            atomic_load_explicit(&store->lanes[i].reserve.supplied, memory_order_relaxed)) {
            supplied++;
        }
    }
    return gb_segments_free_count(&store->segments) + supplied >=
           gb_lane_reserve_for_deletes(store);
}

bool gb_lane_reserve_allows(const struct gb_lane *lane, uint64_t need)
{
    return is_supplied_after(lane, need) || has_spare_segment(lane);
}

/* Returns the generation below which the lane's segments should be compacted, or 0 for none.
 * Compaction is due when the free segments are down to the deletes' part and the growth of a copy.
 * It ends at the last segment that a writer took from the reserve, so it does not copy its own
 * output. */
uint64_t gb_lane_reserve_compaction_end(const struct gb_lane *lane)
{
    struct goblin *store = lane->store;
    if (!gb_budget_has_shrink_reserve(store)) {
        return 0;
    }
    uint32_t free_count = gb_segments_free_count(&store->segments);
    uint64_t growth = copy_growth_bytes(store) / store->segments.segment_bytes + 1;
    bool is_due = free_count <= gb_lane_reserve_for_deletes(store) + growth;
    /* The copy of a full segment may take more than one free segment. */
    return is_due && free_count > 1 && has_spare_segment(lane)
               ? atomic_load_explicit(&store->cleaning.borrowed_generation, memory_order_relaxed)
               : 0;
}

/* Returns whether the free segments and the rest of the lane's open segment can take the copy of
 * one whole segment and `growth_bytes` more. If so, holds the `excess` by which that copy may be
 * longer than a segment. */
bool gb_lane_reserve_begin_move(struct gb_lane *lane, uint64_t growth_bytes, uint64_t gap_bytes)
{
    struct gb_segments *segments = &lane->store->segments;
    uint64_t whole = segments->segment_bytes;
    uint64_t excess = whole / GROWTH_SHARE + gap_bytes;
    gb_lane_lock(lane);
    GB_DEV_ASSERT(lane->reserve.move_bytes == 0);
    uint64_t space = gb_segments_free_count(segments) * whole;
    if (gb_lane_has_space(lane, 0, GB_PRIORITY_MOVE)) {
        space += whole - lane->position - gb_lane_summary_space(lane);
    }
    bool fits = space >= whole + excess + growth_bytes;
    lane->reserve.move_bytes = fits ? excess : 0;
    gb_lane_unlock(lane);
    return fits;
}

void gb_lane_reserve_end_move(struct gb_lane *lane)
{
    if (lane->reserve.move_bytes > 0) { /* only this thread changes it */
        gb_lane_lock(lane);
        lane->reserve.move_bytes = 0;
        gb_lane_unlock(lane);
    }
}

/* Seals (closes) the lane's open segment if at least 1/16 of a segment is garbage in it, because
 * the cleaner can collect only sealed segments. */
void gb_lane_reserve_seal_garbage(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->lock);
    const struct gb_segment *segment = lane->segment;
    struct gb_segments *segments = &lane->store->segments;
    if (segment == NULL || atomic_load(&segment->pending) > 0 || lane->reserve.move_bytes > 0 ||
        gb_segments_free_count(segments) == 0) {
        return;
    }
    uint64_t kept = atomic_load(&segment->live_bytes) + atomic_load(&segment->tombstone_bytes) +
                    segment->packing.overhead_bytes;
    if (kept + segments->segment_bytes / GARBAGE_SHARE <= lane->position + lane->summary_len) {
        (void)gb_lane_seal(lane); /* after an error, the append fails for lack of space */
    }
}

bool gb_lane_reserve_is_awaited(struct goblin *store)
{
    bool awaited = false;
    for (unsigned i = 0; !awaited && i < store->lane_count; i++) {
        struct gb_lane *lane = &store->lanes[i];
        gb_lane_lock(lane);
        for (const struct gb_reserve_waiter *waiter = lane->reserve.waiters; waiter != NULL;
             waiter = waiter->next) {
            if (!gb_lane_can_get_space(lane, waiter->need, waiter->priority)) {
                awaited = true;
            }
        }
        gb_lane_unlock(lane);
    }
    return awaited;
}
