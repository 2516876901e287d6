/*
 * Evicts objects from a store that is opened with less memory than its keys need. That applies to a
 * cache, which may evict any object, and to a *volatile* store, which may evict those with an
 * expiry.
 *
 * Problem: A running store evicts the oldest objects, and moves the popular ones to the newest end
 * of its log. Recovery, which rebuilds the index in RAM during the open, cannot move objects, and
 * it does not meet them in the order of their age.
 *
 * Method: Every write has a rising *sequence number*. The *cutoff* (core/residency/cutoff.h) is a
 * limit on these numbers that is lower for objects that have been read more often. It *covers* the
 * objects at or below their limit. For example, it may cover unread objects up to number 900, but
 * those that were read once only up to 600. Whenever the memory is full, the cutoff rises until it
 * covers an eighth of the loaded objects. All objects that it covers are evicted, whether they are
 * loaded yet or not. A volatile store evicts only objects with an expiry that no later record
 * removes (renewals.h).
 *
 * Afterwards the evictions are recorded on disk. A cache raises its *eviction watermarks*, the
 * sequence numbers up to which recovery drops all objects. If older objects have stayed, it first
 * writes them again, by garbage-collecting their *segments*, the files of the log. A volatile store
 * garbage-collects the segments that hold the evicted records.
 *
 * Invariant: Once the open has returned, no kill of the process brings back an evicted object or
 * drops another.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_OLDEST_H
#define GB_ENGINE_OLDEST_H

#include "engine/core/store.h"

/* Raises the cutoff by one step, and evicts the objects that it covers. Returns false if the store
 * may not evict, or has nothing to evict. */
bool gb_oldest_evict(struct goblin *store);

/* Returns whether the cutoff covers the object of a PUT record, which must then not be loaded. */
bool gb_oldest_covers(const struct goblin *store, const struct gb_entry *entry);

/* Ends the evictions of an open. Evicts until the keys leave enough memory for the buffers of the
 * *cleaner*, the background thread that evicts from then on, and records all evictions on disk.
 * Call it after gb_budget_reserve has set those buffers aside. Returns 0, or in volatile mode an
 * error. */
int gb_oldest_evict_for_reserves(struct goblin *store);

#endif
