/*
 * Finds the Redis Cluster hash slot of a key in the store. The slot is a hash of the key that the
 * client knows, which can differ from the stored key. A hidden part of a large collection is first
 * mapped to the collection's key, and the prefix that selects a Redis database is removed.
 * served_slots.h says what slots are used for.
 */
#include "server/backend/served_slots.h"

#include <string.h>

#include <goblin/groups.h>

#include "base/parts.h"
#include "proto/kv/kv.h"

unsigned gb_served_slots_find(struct goblin_slice key)
{
    const size_t prefix_len = sizeof(GOBLIN_GROUP_PREFIX); /* with the database's byte */
    unsigned char buffer[GB_PARTS_KEY_BYTES];
    if (gb_kv_is_internal(key)) {
        return GB_SLOTS;
    }
    key = gb_parts_slot_of(key) >= 0 ? gb_parts_owner(key, buffer) : key;
    if (key.len >= prefix_len && memcmp(key.data, GOBLIN_GROUP_PREFIX, prefix_len - 1) == 0) {
        key = (struct goblin_slice){(const char *)key.data + prefix_len, key.len - prefix_len};
    }
    return gb_slots_of_key(key);
}
