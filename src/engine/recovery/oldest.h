/*
 * Evicts the oldest objects of a cache that is opened with less memory than its keys need.
 *
 * Problem: The open cannot move objects, and it does not meet them in the order of their age.
 *
 * Method: A sample gives the sequence that ends the oldest eighth of the loaded objects. All
 * horizons rise to it, and every object up to it is evicted, whether it is loaded yet or not.
 *
 * Invariants: What remains is the newest part of the log, so a kill drops nothing more.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_OLDEST_H
#define GB_ENGINE_OLDEST_H

#include "engine/core/store.h"

/* Evicts once. Returns false if the store may not evict, or is empty. */
bool gb_oldest_evict(struct goblin *store);

/* Evicts until the keys leave the cleaner the memory that it needs to evict others. Call it after
 * gb_budget_reserve. */
void gb_oldest_evict_for_reserves(struct goblin *store);

#endif
