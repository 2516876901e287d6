/*
 * Subtracts the downtime from old TTLs, after an open at which the clock was behind
 * (core/steady.h).
 *
 * Problem: The downtime becomes known only when the clock is corrected. It must be subtracted from
 * the TTLs that were set before the open, but not from those set since. An item has no spare field
 * to distinguish the two.
 *
 * Method: Until then, the lowest bit of an expiry time serves as that field: the open makes all
 * expiries even, and new expiries are odd. After the correction the cleaner walks the index, and
 * shortens each even expiry with a metadata update that makes it odd.
 *
 * Invariants: No TTL is shortened twice. A crash during the walk leaves the remaining TTLs
 * unchanged.
 */
#ifndef GB_ENGINE_CATCH_UP_H
#define GB_ENGINE_CATCH_UP_H

#include "engine/core/store.h"

/* Makes all expiries even, if the clock was behind at the open. Call after recovery, before any
 * other thread uses the store. */
void gb_catch_up_prepare(struct goblin *store);

/* Performs a bounded part of the walk, if the clock has been corrected. Does not wait for locked
 * lanes or for space.
 * Threads: the cleaner. */
void gb_catch_up_tick(struct goblin *store);
/* Completes the walk, waiting where necessary. Call after the cleaner has stopped. */
void gb_catch_up_finish(struct goblin *store);

#endif
