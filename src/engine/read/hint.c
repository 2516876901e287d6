/* Keys that come next. Buckets are asked for first and items after all of them: one wait for memory
 * serves many keys. */
#include "engine/core/store.h"

static void hint_some(const struct goblin *store, const struct goblin_slice *keys, size_t count)
{
    uint64_t hash[GB_INDEX_PREFETCH_MAX];
    for (size_t i = 0; i < count; i++) {
        bool good = gb_check_key(keys[i]) == 0;
        hash[i] = good ? gb_index_hash(store->index, keys[i].data, keys[i].len) : 0;
    }
    gb_index_prefetch_many(store->index, hash, count, true);
}

void goblin_hint(const struct goblin *store, const struct goblin_slice *keys, size_t count)
{
    while (count > 0) {
        size_t some = gb_min(count, GB_INDEX_PREFETCH_MAX);
        hint_some(store, keys, some);
        keys += some;
        count -= some;
    }
}
