/* Protects deferred batches before other changes build on them. See deferred_batches.h. */
#include "engine/log/deferred_batches.h"

#include "base/assert.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"

void gb_deferred_batches_cover(struct goblin *store, uint64_t serial)
{
    _Atomic uint64_t *protected_serial = &store->batches.protected_serial;
    uint64_t old = atomic_load(protected_serial);
    while (old < serial && !atomic_compare_exchange_weak(protected_serial, &old, serial)) {
    }
}

/* Takes no lane's lock, so that the caller can hold some. */
static void save_all_lanes(struct goblin *store)
{
    if (store->options.kill_safe) {
        gb_shadows_save_all(store);
        return;
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        gb_pending_write_deferred(&store->lanes[i]);
    }
}

int gb_deferred_batches_protect(struct gb_lane *lane, uint64_t hash, bool nowait)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct goblin *store = lane->store;
    const uint64_t serial = lane->batch_serials[hash % GB_LANE_BATCH_SERIALS];
    if (serial == 0 || serial <= atomic_load(&store->batches.protected_serial)) {
        return 0;
    }
    if (nowait) {
        /* The lanes may have been saved one by one. */
        return goblin_list_changes(store, true);
    }
    const uint64_t last_serial = atomic_load(&store->batches.last_serial);
    GB_DEV_ASSERT(serial <= last_serial);
    gb_lane_stall_begin(lane);
    save_all_lanes(store);
    gb_lane_stall_end(lane);
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (gb_write_through_has_unprotected(&store->lanes[i])) {
            return GB_MUST_SAVE;
        }
    }
    gb_deferred_batches_cover(store, last_serial);
    return 0;
}
