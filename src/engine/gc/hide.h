/*
 * Lets a cache evict past the segments that unfinished streams keep in its log.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_HIDE_H
#define GB_ENGINE_HIDE_H

#include "engine/core/store.h"

/* Evicts the objects of such segments once the tombstones of their lanes pile up. Call it before a
 * cache evicts for disk space. */
void gb_hide_streaming_segments(struct goblin *store);

#endif
