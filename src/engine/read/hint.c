/*
 * goblin_hint: prefetches the index buckets and items of keys that the caller will use soon. All
 * buckets of a group are prefetched before its items, so that the cache misses of many keys
 * overlap.
 */
#include "engine/core/store.h"

static void prefetch_group(const struct goblin *store, const struct goblin_slice *keys,
                           size_t count)
{
    uint64_t hash[GB_INDEX_PREFETCH_MAX];
    for (size_t i = 0; i < count; i++) {
        bool valid = gb_check_key(keys[i]) == 0;
        hash[i] = valid ? gb_index_hash(store->index, keys[i].data, keys[i].len) : 0;
    }
    /* `true` prefetches the items as well as the buckets. */
    gb_index_prefetch_many(store->index, hash, count, true);
}

void goblin_hint(const struct goblin *store, const struct goblin_slice *keys, size_t count)
{
    while (count > 0) {
        size_t group_size = gb_min(count, GB_INDEX_PREFETCH_MAX);
        prefetch_group(store, keys, group_size);
        keys += group_size;
        count -= group_size;
    }
}
