/*
 * Makes sure that a batch would survive a kill of the process before another change depends on it.
 * A batch is an atomic change of several keys, whose records go to several *lanes*, the append
 * streams of the log. A buffered record survives a kill only once it is *saved* in a file. A batch
 * is *deferred* if it is already visible, but its caller has not saved it yet with
 * goblin_list_changes.
 *
 * Suppose that such a batch sets A and B, and a conditional put then replaces A. If only A's lane
 * were saved, recovery would reject the incomplete batch but keep the put that relied on it. So
 * conditional writes, deletes and metadata updates call this file first.
 *
 * Each deferred batch has a rising *serial number*, which it leaves in its lanes under the hash of
 * each key. All batches up to `protected_serial` are known to be saved. If the number for a key is
 * higher, this file saves all lanes. deferred_batches.h has the invariant and the results.
 */
#include "engine/log/deferred_batches.h"

#include "base/assert.h"
#include "engine/log/lane_internal.h"
#include "engine/log/pending.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"

/* Raises `protected_serial` to `serial`, unless another thread has raised it further. */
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
    if (!store->options.lose_writes_on_kill) {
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
        /* The caller must not wait. With `nowait`, goblin_list_changes saves nothing: it succeeds
         * if every lane happens to be saved already, and returns -EAGAIN otherwise. */
        const int rc = goblin_list_changes(store, true);
        return rc < 0 ? rc : 0;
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
