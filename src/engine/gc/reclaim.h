/*
 * Garbage collection: empties segments so that lanes can fill them again. empty.c describes the
 * algorithm.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_RECLAIM_H
#define GB_ENGINE_RECLAIM_H

#include "engine/core/store.h"
#include "engine/gc/victim.h"

/* Collects one segment, or a few small ones, if any is worth collecting. Returns:
 * - 1 if it did; the segments are free, or will be as soon as their readers are done;
 * - 0 if no segment can be collected now, also for lack of space or memory;
 * - a negative error otherwise. */
int gb_reclaim_some(struct goblin *store, enum gb_effort effort);

/* Moves the live records out of a sealed segment, and frees it. Only for a store without background
 * threads or readers. Returns 0, -EBUSY if the segment cannot be emptied now, or another error. */
int gb_reclaim_segment(struct goblin *store, struct gb_segment *segment);

/* Returns the number of free segments that the cleaner tries to maintain. */
uint32_t gb_reclaim_target(struct goblin *store);

#endif
