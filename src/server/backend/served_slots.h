/*
 * The slots of a Redis Cluster whose keys a cache serves (server/redis/core/slot_manager.h).
 *
 * Threads: any may read them. All accesses are sequentially consistent.
 */
#ifndef GB_SERVER_SERVED_SLOTS_H
#define GB_SERVER_SERVED_SLOTS_H

#include <stdatomic.h>

#include "proto/redis/slots.h"

struct gb_served_slots {
    _Atomic uint64_t generation; /* of the map */
    _Atomic uint64_t words[GB_SLOTS_WORDS];
};

static inline bool gb_served_slots_include(const struct gb_served_slots *slots, unsigned slot)
{
    return (slots->words[slot / 64] >> slot % 64 & 1) != 0;
}

/* Returns the slot of a key of the store, which for a part is that of its owner. Returns GB_SLOTS
 * for a key that the server reserves. */
unsigned gb_served_slots_find(struct goblin_slice key);

/* Returns whether a key of the store may be stored and listed. `slots` may be NULL. */
static inline bool gb_served_slots_has(const struct gb_served_slots *slots, struct goblin_slice key)
{
    const unsigned slot = slots != NULL ? gb_served_slots_find(key) : GB_SLOTS;
    return slot == GB_SLOTS || gb_served_slots_include(slots, slot);
}

#endif
