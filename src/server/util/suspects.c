/*
 * The table of suspect keys. It is direct-mapped: a key's hash selects one slot, and a new entry
 * replaces the old one. See suspects.h.
 */
#include "server/util/suspects.h"

/* Returns the FNV-1a hash of the key, with the top bit set so that it is never 0. */
static uint64_t hash_of(struct goblin_slice key)
{
    const unsigned char *bytes = key.data;
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    for (size_t i = 0; i < key.len; i++) {
        hash = (hash ^ bytes[i]) * UINT64_C(0x100000001b3);
    }
    return hash | UINT64_C(1) << 63;
}

void gb_suspects_add(struct gb_suspects *suspects, struct goblin_slice key, uint64_t offset)
{
    uint64_t hash = hash_of(key);
    size_t at = hash % GB_SUSPECTS_SLOTS;
    atomic_store_explicit(&suspects->slots[at].offset, offset, memory_order_relaxed);
    if (atomic_exchange_explicit(&suspects->slots[at].hash, hash, memory_order_relaxed) == 0) {
        atomic_fetch_add_explicit(&suspects->count, 1, memory_order_relaxed);
    }
}

bool gb_suspects_find(const struct gb_suspects *suspects, struct goblin_slice key, uint64_t *offset)
{
    if (atomic_load_explicit(&suspects->count, memory_order_relaxed) == 0) {
        return false;
    }
    uint64_t hash = hash_of(key);
    size_t at = hash % GB_SUSPECTS_SLOTS;
    if (atomic_load_explicit(&suspects->slots[at].hash, memory_order_relaxed) != hash) {
        return false;
    }
    *offset = atomic_load_explicit(&suspects->slots[at].offset, memory_order_relaxed);
    return true;
}

void gb_suspects_remove(struct gb_suspects *suspects, struct goblin_slice key)
{
    uint64_t hash = hash_of(key);
    if (atomic_compare_exchange_strong_explicit(&suspects->slots[hash % GB_SUSPECTS_SLOTS].hash,
                                                &hash, 0, memory_order_relaxed,
                                                memory_order_relaxed)) {
        atomic_fetch_sub_explicit(&suspects->count, 1, memory_order_relaxed);
    }
}
