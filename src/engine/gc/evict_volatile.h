/*
 * Evicts from a volatile store, which may give up only the objects that have an expiry. There is
 * one function for a lack of disk space and one for a lack of memory. evict_volatile.c describes
 * the method.
 *
 * Threads: the cleaner, which is the background thread that collects garbage.
 */
#ifndef GB_ENGINE_EVICT_VOLATILE_H
#define GB_ENGINE_EVICT_VOLATILE_H

#include "engine/core/store.h"

/* Evicts until a segment is worth collecting, and collects it. Returns as gb_reclaim_some does, or
 * 1 if it has only evicted so far. `unwritable` counts the free segments of drives that refuse
 * writes. */
int gb_evict_volatile_for_disk(struct goblin *store, uint32_t unwritable);

/* Handles up to `max_objects` of the oldest objects that have an expiry: moves the popular ones to
 * the newest end of the log, and evicts the others. Returns whether it has made progress. */
bool gb_evict_volatile_for_memory(struct goblin *store, uint64_t max_objects);

#endif
