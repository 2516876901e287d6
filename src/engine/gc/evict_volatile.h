/*
 * Evicts from a volatile store, which may give up only the objects that have an expiry. There is
 * one function for a lack of disk space and one for a lack of memory.
 *
 * The store's log consists of files called *segments*. Both functions begin at the oldest segment
 * that has objects with an expiry. They move the popular ones to the newest end of the log, and
 * delete the others as a client would. Disk space is gained only when the segment is then
 * *collected*: its remaining objects are copied, and it becomes free. evict_volatile.c has the
 * details.
 *
 * Threads: the cleaner, which is the background thread that collects garbage.
 */
#ifndef GB_ENGINE_EVICT_VOLATILE_H
#define GB_ENGINE_EVICT_VOLATILE_H

#include "engine/core/store.h"

/* Evicts from up to two segments, and after each tries to collect a segment. Returns 1 if it has
 * evicted or collected, 0 if there was nothing to do, or a negative error. `unwritable` counts the
 * free segments of drives that refuse writes, which cannot be used for now. */
int gb_evict_volatile_for_disk(struct goblin *store, uint32_t unwritable);

/* Handles up to `max_objects` of the oldest objects that have an expiry: moves the popular ones to
 * the newest end of the log, and evicts the others. Returns whether it has made progress. */
bool gb_evict_volatile_for_memory(struct goblin *store, uint64_t max_objects);

#endif
