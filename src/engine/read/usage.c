/* Records hits and misses: see usage.h. */
#include "engine/read/usage.h"

#include "engine/core/catalog/catalog_inline.h"
#include "engine/write/admission.h"

void gb_usage_record_hit(struct gb_usage usage, const struct gb_item *item, uint64_t hash)
{
    struct goblin *store = usage.store;
    struct gb_key_sample *sample = &store->evictions.sample;
    if (gb_hot_keys_is_due(usage.hot)) {
        gb_hot_keys_count(store, usage.hot, gb_item_key_slice(item), hash);
    }
    if (gb_key_sample_wants_hit(sample, hash)) {
        gb_key_sample_hit(sample, hash, item, gb_usage_is_get(usage.flags));
    }
    if (gb_item_ram_only(item)) {
        gb_admission_queue_write(store, (struct gb_item *)(uintptr_t)item);
    }
}

unsigned gb_usage_count_hit(struct gb_usage usage, const struct gb_item *item, uint64_t hash)
{
    (void)gb_hot_keys_advance(usage.hot);
    gb_usage_record_hit(usage, item, hash);
    return gb_catalog_touch(usage.store, item);
}

void gb_usage_count_miss(struct gb_usage usage, struct goblin_slice key, uint64_t hash,
                         bool expired)
{
    if (!gb_usage_is_get(usage.flags)) {
        return;
    }
    struct gb_evictions *evictions = &usage.store->evictions;
    gb_recent_misses_add(&evictions->recent_misses, hash);
    const struct gb_miss miss = gb_miss_causes_take(&evictions->miss_causes, hash, expired);
    if (miss.is_first && miss.cause == GB_MISS_CAUSE_EXPIRED) {
        gb_counters_add_shared(&usage.store->counters, GB_COUNT_misses_expired, 1);
    } else if (miss.is_first && miss.cause == GB_MISS_CAUSE_CLEARED) {
        gb_counters_add_shared(&usage.store->counters, GB_COUNT_misses_cleared, 1);
    }
    if (gb_hot_keys_advance(usage.hot)) {
        gb_hot_keys_count(usage.store, usage.hot, key, hash);
    }
    /* The sample estimates only the misses whose cause is not known exactly. */
    if (miss.cause == GB_MISS_CAUSE_NONE && gb_key_sample_has(&evictions->sample, hash)) {
        gb_key_sample_miss(&evictions->sample, hash, GB_ABSENCE_UNKNOWN);
    }
}

void gb_usage_count_loss(const struct gb_get *get)
{
    struct goblin *store = get->reader->store;
    uint64_t hash = gb_index_hash(store->index, get->key.data, get->key.len);
    if (get->request != NULL && gb_usage_is_get(get->request->flags) &&
        gb_key_sample_has(&store->evictions.sample, hash)) {
        gb_key_sample_miss(&store->evictions.sample, hash, GB_ABSENCE_LOST);
    }
}
