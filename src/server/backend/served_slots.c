/*
 * Finds the Redis Cluster hash slot of a key in the store. Redis Cluster hashes each key to one of
 * GB_SLOTS *slots*, and a server keeps only the keys of the slots that it serves (served_slots.h).
 *
 * The hash must be that of the key that the client knows, which can differ from the stored key:
 * - A *part*, a hidden object with a piece of a large collection, is mapped to the collection's
 *   key. (The "slot" in gb_parts_slot_of is unrelated: it numbers the parts, and is -1 for other
 *   keys.)
 * - A prefix that selects a Redis database is removed. For example, "user" in database 3 is stored
 *   as GOBLIN_GROUP_PREFIX, the byte 3 and "user", and only "user" is hashed.
 *
 * The server's own internal keys belong to no slot, and the result for them is GB_SLOTS.
 */
#include "server/backend/served_slots.h"

#include <string.h>

#include <goblin/groups.h>

#include "base/parts.h"
#include "proto/kv/kv.h"

unsigned gb_served_slots_find(struct goblin_slice key)
{
    const size_t prefix_len =
        sizeof(GOBLIN_GROUP_PREFIX); /* the NUL counts for the database's byte */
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
