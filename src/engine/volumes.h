/*
 * Fits a store to the file systems that it is on (*volumes*). They may have less space than the
 * store's size, share it with others, or copy on write. volumes.c describes the method.
 *
 * Threads: the caller of the open. The cleaner runs the ticks.
 */
#ifndef GB_ENGINE_VOLUMES_H
#define GB_ENGINE_VOLUMES_H

#include "engine/core/store.h"

/* If the options create a store, chooses smaller segments where few of the usual ones would fit.
 * Returns 0, or -ENOSPC if the volumes cannot hold the segments that a store needs to work. */
int gb_volumes_fit_options(struct goblin_options *options, struct gb_io *io,
                           struct goblin_error *error);

/* Removes the files of free segments that are copied on write. Call it after recovery and before
 * the open's first write, which may need their space. */
void gb_volumes_drop_copied_files(struct goblin *store);

/* Warns of volumes that are too small or copy on write, and turns on the following ticks. */
void gb_volumes_watch(struct goblin *store);

/* Updates the space that new segment files must leave, and makes some if a write has found none. */
void gb_volumes_keep_headroom(struct goblin *store);

/* If the store is nearly empty and a volume is full, removes all but `keep` free files. */
void gb_volumes_give_back(struct goblin *store, uint32_t keep);

#endif
