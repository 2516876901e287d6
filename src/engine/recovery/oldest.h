/*
 * Evicts from a cache or a volatile store that is opened with less memory than its keys need.
 *
 * Problem: A running store evicts the oldest objects, and moves the popular ones to the newest end
 * of its log. Recovery cannot move objects, and it does not meet them in the order of their age.
 *
 * Method: A *cutoff* (core/residency/cutoff.h) is a limit on sequence numbers that is lower for
 * objects that have been read more often. Whenever the memory is full, the cutoff rises over an
 * eighth of the loaded objects. All objects that it covers are evicted, whether they are loaded yet
 * or not. A volatile store evicts only objects with an expiry that no later record removes
 * (renewals.h).
 *
 * Afterwards the evictions are recorded on disk. A cache raises its eviction watermarks, the
 * sequence numbers up to which recovery drops all objects; if older objects have stayed, it first
 * moves them by garbage-collecting their segments. A volatile store collects the segments that hold
 * the evicted records.
 *
 * Invariant: Once the open has returned, no kill of the process brings back an evicted object or
 * drops another.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_OLDEST_H
#define GB_ENGINE_OLDEST_H

#include "engine/core/store.h"

/* Evicts once. Returns false if the store may not evict, or has nothing to evict. */
bool gb_oldest_evict(struct goblin *store);

/* Returns whether the object of a PUT record has been evicted before it was loaded. */
bool gb_oldest_covers(const struct goblin *store, const struct gb_entry *entry);

/* Evicts until the keys leave the cleaner thread the memory that it needs to evict others, and
 * records all evictions. Call it after gb_budget_reserve. Returns 0, or in volatile mode an
 * error. */
int gb_oldest_evict_for_reserves(struct goblin *store);

#endif
