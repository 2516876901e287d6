/*
 * The set of Redis Cluster hash slots that this server serves.
 *
 * Redis Cluster divides all keys among GB_SLOTS *slots*, by a hash. Several caches can share the
 * keys that way, according to a *slot map* that gives each slot to one server.
 * server/redis/core/slot_manager.h keeps this set in line with the map. The code that stores or
 * lists keys consults it, for every protocol, so that a cache keeps no key of another server's
 * slot.
 *
 * Threads: any thread may read the set. All accesses are sequentially consistent.
 */
#ifndef GB_SERVER_SERVED_SLOTS_H
#define GB_SERVER_SERVED_SLOTS_H

#include <stdatomic.h>

#include "proto/redis/slots.h"

struct gb_served_slots {
    _Atomic uint64_t generation;            /* the version of the slot map */
    _Atomic uint64_t words[GB_SLOTS_WORDS]; /* a bit for each slot */
};

static inline bool gb_served_slots_include(const struct gb_served_slots *slots, unsigned slot)
{
    return (slots->words[slot / 64] >> slot % 64 & 1) != 0;
}

/* Returns the slot of a key as the store has it. A *part*, a hidden object that holds a piece of a
 * large collection (base/parts.h), has the slot of the collection's key. Returns GB_SLOTS for a key
 * that the server reserves for itself. */
unsigned gb_served_slots_find(struct goblin_slice key);

/* Returns whether this server may store and list the key. `slots` is NULL without a slot map; all
 * keys are then allowed. */
static inline bool gb_served_slots_has(const struct gb_served_slots *slots, struct goblin_slice key)
{
    const unsigned slot = slots != NULL ? gb_served_slots_find(key) : GB_SLOTS;
    return slot == GB_SLOTS || gb_served_slots_include(slots, slot);
}

#endif
