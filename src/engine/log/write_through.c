/*
 * Implements goblin_list_changes, which makes the buffered changes of all lanes (the append streams
 * of the log) safe from a kill of the process. An event loop calls it before it acknowledges the
 * changes that it has made with `nowait`. The usual protection is to save each change in a file:
 * its record in a shadow block (shadows.h), or its key's hash in the change list (pending.h). If
 * that has failed, the lane is in *write-through*, and the call waits until the drive has the
 * records instead. This file also ends write-through; write_through.h describes the method.
 */
#include "engine/log/write_through.h"

#include "engine/log/deferred_batches.h"
#include "engine/log/pending.h"
#include "engine/log/saved_order.h"
#include "engine/log/shadows.h"

/* Returns whether the options call for shadow blocks or a change list, but that file is not
 * open. */
static bool lacks_protecting_file(const struct goblin *store)
{
    if (!store->options.lose_writes_on_kill) {
        return store->pending.blocks.file == NULL;
    }
    return gb_pending_is_enabled(store) && store->pending.file == NULL;
}

void gb_write_through_end(struct gb_lane *lane)
{
    const bool stays = lacks_protecting_file(lane->store);
    atomic_store(&lane->write_through, stays ? GB_WRITE_THROUGH_ON : 0);
}

int gb_write_through_finish_nowait(struct gb_lane *lane, uint64_t serial)
{
    if (lane->store->options.defer_listing || !gb_write_through_has_unprotected(lane)) {
        return 0;
    }
    return gb_lane_written(lane, serial);
}

/* Waits for the drive if the lane has changes that could not be protected. */
static int write_unprotected(struct gb_lane *lane, bool nowait)
{
    if (!gb_write_through_has_unprotected(lane)) {
        return 0;
    }
    if (nowait) {
        return -EAGAIN;
    }
    return gb_lane_written(lane, gb_lane_serial(lane));
}

int gb_write_through_protect_deferred(struct gb_lane *lane, bool nowait)
{
    const bool has_shadows = !lane->store->options.lose_writes_on_kill;
    if (has_shadows ? gb_shadows_has_unsaved(lane) : gb_pending_has_deferred(lane)) {
        if (nowait) {
            return -EAGAIN;
        }
        if (has_shadows) {
            gb_shadows_save(lane);
        } else {
            gb_pending_write_deferred(lane);
        }
    }
    return write_unprotected(lane, nowait);
}

/* Protects the changes of all lanes; with `nowait`, only checks that none is left, or returns
 * -EAGAIN. Afterwards it records that the ordered changes (saved_order.h) and the batches
 * (deferred_batches.h) are safe. It reads their latest numbers before it saves, because a change
 * that is made during the call may be missed. */
int goblin_list_changes(struct goblin *store, bool nowait)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (nowait && gb_saved_order_is_behind(store)) {
        return -EAGAIN;
    }
    const uint64_t last_ordered = atomic_load(&store->batches.last_ordered);
    const uint64_t last_serial = atomic_load(&store->batches.last_serial);
    const bool saves_all = !store->options.lose_writes_on_kill && !nowait;
    if (saves_all) {
        gb_shadows_save_all(store);
    }
    /* After an error the other lanes still get their turn, so that fewer changes are at risk. */
    int error = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        int rc = 0;
        if (saves_all) {
            rc = write_unprotected(&store->lanes[i], false);
        } else {
            rc = gb_write_through_protect_deferred(&store->lanes[i], nowait);
        }
        if (rc < 0 && nowait) {
            return rc;
        }
        error = error < 0 ? error : rc;
    }
    if (error < 0) {
        return error;
    }
    if (saves_all) {
        gb_saved_order_extend(store, last_ordered);
    }
    gb_deferred_batches_cover(store, last_serial);
    return GOBLIN_OK;
}
