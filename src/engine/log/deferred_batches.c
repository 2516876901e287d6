/*
 * Makes sure that a batch would survive a kill of the process before another change depends on it.
 * A batch is an atomic change of several keys. It is *deferred* if it is already visible, but its
 * caller has not saved it yet with goblin_list_changes. Conditional writes, deletes and metadata
 * updates call this file first; if a deferred batch may have changed their key, it saves the
 * changes of all lanes (the append streams of the log). deferred_batches.h describes the problem
 * and the method.
 */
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

/* Saves the deferred changes of every lane. Takes no lane's lock, so the caller may hold some. */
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
        /* The lanes may have been saved one by one. With `nowait`, this call only checks for
         * that. */
        return goblin_list_changes(store, true);
    }
    const uint64_t last_serial = atomic_load(&store->batches.last_serial);
    GB_DEV_ASSERT(serial <= last_serial);
    gb_lane_stall_begin(lane);
    save_all_lanes(store);
    gb_lane_stall_end(lane);
    /* A lane whose changes could not be saved must wait for its drive, which needs the caller to
     * release its locks. */
    for (unsigned i = 0; i < store->lane_count; i++) {
        if (gb_write_through_has_unprotected(&store->lanes[i])) {
            return GB_MUST_SAVE;
        }
    }
    gb_deferred_batches_cover(store, last_serial);
    return 0;
}
