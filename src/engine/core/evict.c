/* Evictions: counted, and told to whoever watches. */
#include "engine/core/evict.h"

#include "engine/core/store.h"

void gb_evict_init(struct gb_evictions *evictions)
{
    (void)pthread_mutex_init(&evictions->lock, NULL);
}

void gb_evict_fini(struct gb_evictions *evictions)
{
    (void)pthread_mutex_destroy(&evictions->lock);
}

void goblin_watch_evictions(struct goblin *store, goblin_evicted_fn evicted, void *arg)
{
    struct gb_evictions *evictions = &store->evictions;
    (void)pthread_mutex_lock(&evictions->lock);
    evictions->evicted = evicted;
    evictions->arg = arg;
    atomic_store_explicit(&evictions->watched, evicted != NULL, memory_order_relaxed);
    (void)pthread_mutex_unlock(&evictions->lock);
}

static void tell(struct goblin *store, const struct goblin_eviction *eviction)
{
    struct gb_evictions *evictions = &store->evictions;
    (void)pthread_mutex_lock(&evictions->lock);
    if (evictions->evicted != NULL) {
        evictions->evicted(evictions->arg, eviction);
    }
    (void)pthread_mutex_unlock(&evictions->lock);
}

void gb_evict_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                     enum goblin_eviction_cause cause)
{
    static const enum gb_counter counters[] = {
        [GOBLIN_EVICTION_DISK] = GB_COUNT_left_disk,
        [GOBLIN_EVICTION_RAM] = GB_COUNT_left_ram,
        [GOBLIN_EVICTION_ADMISSION] = GB_COUNT_left_admission,
    };
    gb_store_forget_locked(store, locked, item);
    gb_tally_add_shared(&store->tally, counters[cause], 1);
    if (atomic_load_explicit(&store->evictions.watched, memory_order_relaxed)) {
        /* Its block cannot have been walked to the end while the bucket is locked. */
        struct goblin_eviction eviction = {
            .key = {item->key, gb_item_key_len(item)},
            .now_ms = gb_store_now_ms(store),
            .cause = cause,
        };
        gb_item_describe(item, &eviction.info);
        tell(store, &eviction);
    }
}
