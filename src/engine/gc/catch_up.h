/*
 * Counting the downtime late, after an open whose clock was behind (core/steady.h).
 *
 * Problem. The downtime becomes known when the clock is corrected. It must be taken from the TTLs
 * that were set before the open, and not from those set since, and an item has no room to say
 * which.
 *
 * Method. Until then, the lowest bit of an expiry says it: the open makes all expiries even, and
 * new ones are odd. After the correction the cleaner walks the index, and shortens each even expiry
 * with a metadata update that makes it odd.
 *
 * Invariant. No TTL is shortened twice. A crash during the walk leaves the others as they were.
 */
#ifndef GB_ENGINE_CATCH_UP_H
#define GB_ENGINE_CATCH_UP_H

#include "engine/core/store.h"

/* After recovery, before any other thread uses the store. */
void gb_catch_up_prepare(struct goblin *store);

/* A part of the walk, if one is due. Threads: the cleaner. */
void gb_catch_up_round(struct goblin *store);
/* The rest of it, once the cleaner has stopped. */
void gb_catch_up_finish(struct goblin *store);

#endif
