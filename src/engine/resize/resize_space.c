/*
 * Makes space for the resize of a cache that has filled its file system. Before the old store can
 * be consumed, the resize must write its plan, a checkpoint and the new store's first files.
 */
#include "engine/gc/reclaim.h"
#include "engine/gc/reinsertion.h"
#include "engine/open.h"
#include "engine/recovery/recover.h"
#include "engine/resize/resize.h"

#define SMALL_FILES_BYTES GB_MIB

static uint64_t needed_bytes(struct goblin *store)
{
    gb_checkpoint_reserve_space(store); /* updates the estimate */
    /* A new checkpoint is complete before the old one is removed. */
    uint64_t checkpoint =
        gb_max(store->cleaning.checkpoint_estimate_bytes, atomic_load(&store->checkpoint_bytes));
    return 2 * checkpoint + SMALL_FILES_BYTES;
}

/* Removes files of the drive's free segments, and evicts to get more of those. It gives up little
 * more than is needed, because another program may be taking the space. Returns whether it removed
 * any. */
static bool remove_files(struct goblin *store, unsigned number)
{
    const struct gb_drive *drive = &store->drives[number];
    uint64_t max_files = needed_bytes(store) / store->segments.segment_bytes + 2;
    /* The oldest segments are on all drives and in all lanes. */
    uint64_t max_reclaimed = gb_counters_get(&store->counters, GB_COUNT_segments_reclaimed) +
                             max_files * store->drive_count + store->lane_count;
    uint64_t files = 0;
    for (uint32_t left = 2 * store->segments.count;
         left > 0 && files < max_files &&
         store->io->ops->file_lacks_space(drive->identity_file, needed_bytes(store), true);
         left--) {
        if (gb_segments_drop_spare_file(&store->segments, number, 0)) {
            files++;
        } else if (gb_counters_get(&store->counters, GB_COUNT_segments_reclaimed) >=
                       max_reclaimed ||
                   gb_reclaim_some(store, GB_EFFORT_EVICT) <= 0) {
            break;
        }
    }
    return files > 0;
}

bool gb_resize_make_space(struct gb_io *io, const struct gb_resize_inspection *inspection,
                          const struct goblin_resize_options *options, uint64_t *evicted)
{
    if (inspection->identity.mode != GOBLIN_MODE_CACHE ||
        inspection->target.mode != GOBLIN_MODE_CACHE) {
        return false;
    }
    struct goblin_options old = gb_resize_base_options(&inspection->target);
    old.dirs = inspection->from;
    old.dir_count = inspection->from_count;
    old.degraded = inspection->target.degraded;
    struct gb_io *view = gb_resize_view(io, "");
    struct goblin *store = NULL;
    if (view == NULL || gb_store_load(&store, &old, view, NULL) < 0) {
        return false;
    }
    gb_reinsertion_stop(store);
    bool removed = false;
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (store->drives[i].missing) {
            continue;
        }
        if (remove_files(store, i)) {
            removed = true;
        }
    }
    struct goblin_resize_result result = {.dropped = 0};
    gb_resize_count_losses(&result, store);
    *evicted += result.dropped;
    gb_resize_report(&result, store, options);
    return goblin_close(store) >= 0 && removed;
}
