/*
 * Makes space for the resize of a cache that has filled its file system. Before the old store can
 * be consumed, the resize must write its plan, a checkpoint and the new store's first files.
 */
#include "engine/gc/reclaim.h"
#include "engine/recovery/recover.h"
#include "engine/resize/resize.h"

#define SMALL_FILES_BYTES GB_MIB

static bool lacks_space(struct goblin *store, const struct gb_drive *drive)
{
    gb_checkpoint_reserve_space(store); /* updates the estimate */
    /* A new checkpoint is complete before the old one is removed. */
    uint64_t checkpoint =
        gb_max(store->cleaning.checkpoint_estimate_bytes, atomic_load(&store->checkpoint_bytes));
    return !drive->missing && store->io->ops->file_lacks_space(
                                  drive->identity_file, 2 * checkpoint + SMALL_FILES_BYTES, true);
}

/* Removes files of free segments, and evicts to get more of those. Returns whether it removed
 * any. */
static bool remove_files(struct goblin *store)
{
    bool removed = false;
    for (unsigned i = 0; i < store->drive_count; i++) {
        bool more = true;
        for (uint32_t left = 2 * store->segments.count;
             more && left > 0 && lacks_space(store, &store->drives[i]); left--) {
            bool dropped = gb_segments_drop_spare_file(&store->segments, i, 0);
            more = dropped || gb_reclaim_some(store, GB_EFFORT_EVICT) > 0;
            removed |= dropped;
        }
    }
    return removed;
}

bool gb_resize_make_space(struct gb_io *io, const struct gb_resize_inspection *inspection,
                          const struct goblin_resize_options *options)
{
    if (inspection->identity.mode != GOBLIN_MODE_CACHE ||
        inspection->target.mode != GOBLIN_MODE_CACHE || io->ops->file_lacks_space == NULL) {
        return false;
    }
    struct goblin_options old = gb_resize_base_options(&inspection->target);
    old.dirs = inspection->from;
    old.dir_count = inspection->from_count;
    old.degraded = inspection->target.degraded;
    struct gb_io *view = gb_resize_view(io, "");
    struct goblin *store = NULL;
    if (view == NULL || gb_store_open(&store, &old, view, NULL) < 0) {
        return false;
    }
    bool removed = remove_files(store);
    struct goblin_resize_result result = {.dropped = 0};
    gb_resize_count_losses(&result, store);
    gb_resize_report(&result, store, options);
    return goblin_close(store) >= 0 && removed;
}
