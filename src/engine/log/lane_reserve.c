/* Keeps a part of the reserve for deletes. lane_reserve.h describes the method. */
#include "engine/log/lane_reserve.h"

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/log/lane_internal.h"

#define GARBAGE_SHARE 16u /* twice what makes a segment worth collecting */

static bool is_supplied_after(const struct gb_lane *lane, uint64_t bytes)
{
    return lane->segment != NULL &&
           lane->position + lane->summary_len + bytes <= lane->store->segments.segment_bytes / 2;
}

void gb_lane_reserve_update(struct gb_lane *lane)
{
    atomic_store_explicit(&lane->reserve.supplied, is_supplied_after(lane, 0),
                          memory_order_relaxed);
}

bool gb_lane_reserve_allows(const struct gb_lane *lane, uint64_t need)
{
    struct goblin *store = lane->store;
    uint32_t supplied = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        supplied += i != lane->number &&
                    atomic_load_explicit(&store->lanes[i].reserve.supplied, memory_order_relaxed);
    }
    return is_supplied_after(lane, need) || gb_segments_free_count(&store->segments) + supplied >=
                                                gb_lane_reserved_segments(store, GB_CLAIM_PLAIN);
}

void gb_lane_reserve_seal_garbage(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->lock);
    const struct gb_segment *segment = lane->segment;
    struct gb_segments *segments = &lane->store->segments;
    if (segment == NULL || atomic_load(&segment->pending) > 0 ||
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
            awaited |= !gb_lane_can_get_space(lane, waiter->need, waiter->claim);
        }
        gb_lane_unlock(lane);
    }
    return awaited;
}
