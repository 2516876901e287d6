/* Applies the CLEAR records of the log in few walks. clears.h describes the method. */
#include "engine/recovery/clears.h"

#include "engine/log/lane.h"

#define STEPS_PER_OBJECT 128u /* of a walk, for which each added object pays */
#define BUCKET_BYTES     64u

struct clear_walk {
    struct goblin *store;
    const struct gb_clears *clears;
};

static void remove_if_cleared(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    const struct clear_walk *walk = arg;
    unsigned lane = gb_store_lane(walk->store, gb_item_key(item), gb_item_key_len(item))->number;
    if (atomic_load(&item->sequence) < walk->clears->lanes[lane].before) {
        gb_store_forget_locked(walk->store, locked, item);
    }
}

void gb_clears_init(struct gb_clears *clears, const struct goblin *store)
{
    *clears = (struct gb_clears){.last = 0};
    for (unsigned i = 0; i < GB_LANES_MAX; i++) {
        clears->lanes[i] = (struct gb_lane_clear){.objects = gb_catalog_count(store)};
    }
}

bool gb_clears_apply(struct gb_clears *clears, struct goblin *store)
{
    const struct gb_clears noted = *clears;
    bool any = false;
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (clears->lanes[i].before != 0) {
            clears->lanes[i] = (struct gb_lane_clear){.before = 0};
            any = true;
        }
    }
    if (any) {
        gb_catalog_walk(store, remove_if_cleared, &(struct clear_walk){store, &noted});
    }
    return any;
}

static uint64_t walk_steps(const struct goblin *store)
{
    return gb_index_bytes(store->index) / BUCKET_BYTES + gb_catalog_count(store);
}

void gb_clears_note(struct gb_clears *clears, struct goblin *store, unsigned lane,
                    const struct gb_record *record)
{
    struct gb_lane_clear *clear = &clears->lanes[lane];
    if (record->type == GB_RECORD_PUT) {
        clear->objects++;
    }
    clears->ends[lane] = gb_max(clears->ends[lane], record->sequence);
    if (record->type == GB_RECORD_CLEAR) {
        clears->last = gb_max(clears->last, record->sequence);
        if ((record->flags & GB_CLEAR_ALL_LANES) != 0) {
            clears->last_for_all = gb_max(clears->last_for_all, record->sequence);
        }
        clear->before = gb_max(clear->before, record->sequence);
    }
    if (clear->before != 0 && clear->objects * STEPS_PER_OBJECT >= walk_steps(store)) {
        (void)gb_clears_apply(clears, store);
    }
}

/* Returns whether the last clear also holds for `lane` if that has no record of it. */
static bool reaches(const struct gb_clears *clears, unsigned lane)
{
    return clears->last_for_all == clears->last || clears->ends[lane] < clears->last;
}

static void remove_if_torn(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    const struct clear_walk *walk = arg;
    unsigned lane = gb_store_lane(walk->store, gb_item_key(item), gb_item_key_len(item))->number;
    if (atomic_load(&item->sequence) < walk->clears->last && reaches(walk->clears, lane)) {
        gb_store_forget_locked(walk->store, locked, item);
        walk->store->cleared.torn.lanes |= UINT32_C(1) << lane;
    }
}

void gb_clears_finish(struct gb_clears *clears, struct goblin *store)
{
    (void)gb_clears_apply(clears, store);
    bool may_be_torn = false;
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (store->checkpoint_sequence < clears->last && reaches(clears, i)) {
            may_be_torn = true;
        }
    }
    if (may_be_torn && gb_catalog_count(store) > 0) {
        store->cleared.torn.sequence = clears->last;
        store->cleared.torn.flags = clears->last_for_all == clears->last ? GB_CLEAR_ALL_LANES : 0;
        gb_catalog_walk(store, remove_if_torn, &(struct clear_walk){store, clears});
    }
}

static int append_clear(struct gb_lane *lane, uint64_t sequence)
{
    struct gb_append append = {
        .record = {.type = GB_RECORD_CLEAR, .flags = lane->store->cleared.torn.flags},
        .priority = GB_PRIORITY_MOVE};
    gb_lane_lock(lane);
    int rc = gb_lane_begin(lane, &append);
    uint64_t serial = rc == 0 ? gb_lane_commit(lane, &append, sequence) : 0;
    gb_lane_unlock(lane);
    if (rc >= 0) {
        rc = gb_lane_synced(lane, serial);
    }
    gb_lane_lock(lane);
    lane->owed_clear = rc < 0 ? sequence : 0;
    gb_lane_unlock(lane);
    return rc;
}

int gb_clears_persist(struct goblin *store)
{
    struct gb_torn_clear *torn = &store->cleared.torn;
    int error = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        uint32_t bit = UINT32_C(1) << i;
        int rc = (torn->lanes & bit) != 0 ? append_clear(&store->lanes[i], torn->sequence) : 0;
        if (rc < 0) {
            atomic_store(&store->log_has_unindexed, true);
            error = rc;
        } else if ((torn->lanes & bit) != 0) {
            torn->lanes &= ~bit;
        }
    }
    return error;
}
