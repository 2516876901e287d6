/*
 * Evicts objects when disk or memory is full, and notifies the application's eviction callback.
 *
 * The callback runs under the key's bucket lock. That guarantees that each eviction is reported
 * once, and before the key can get a newer value. A leaf lock serializes the calls, so a thread
 * that has replaced the callback knows that the old callback is no longer running.
 */
#ifndef GB_ENGINE_EVICT_H
#define GB_ENGINE_EVICT_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include <goblin/eviction.h>

#include "engine/core/hot_keys.h"
#include "engine/core/key_sample.h"
#include "engine/core/miss_causes.h"
#include "engine/index/item.h"

struct gb_hit_history;
struct gb_locked;

struct gb_evictions {
    _Atomic bool watched; /* a callback is set; a relaxed hint that avoids taking the lock */
    pthread_mutex_t lock; /* guards the next three fields, and is held during the callback */
    goblin_evicted_fn evicted;
    void *arg;
    size_t info_size; /* size of struct goblin_info in the application's build */
    /* These three explain the hit ratio. They are empty in a store that takes no samples. */
    struct gb_key_sample sample;
    struct gb_hot_keys *hot_keys;
    struct gb_hit_history *history;
    struct gb_miss_causes miss_causes; /* needs no lock */
    uint64_t old_limits[2];            /* see evict.c; guarded by the residency lock */
    /* The same lock: the block of the oldest victim in the last sample, and that block if the last
     * slice had no victim. GB_NO_BLOCK: none. */
    uint32_t oldest_block;
    uint32_t wanted_block;
    _Atomic bool warned; /* gb_catalog_warn_full has logged its warning */
};

void gb_evict_init(struct gb_evictions *evictions);
void gb_evict_fini(struct gb_evictions *evictions);

/* Returns whether the store may evict objects for lack of RAM. */
bool gb_evict_is_enabled(const struct goblin *store);

/* Returns whether the item's resident bytes are fewer than the header and key that would remain, so
 * that cutting it gains little. Only such items are evicted. */
static inline bool gb_evict_is_tiny(const struct gb_item *item)
{
    return gb_item_resident(item) <= gb_item_footprint(item) / 2;
}

/* The objects that the clock hand may evict. A caller that gets no memory escalates. */
enum gb_evict_need {
    GB_EVICT_OLD_UNREAD,
    GB_EVICT_READ_TOO,
    GB_EVICT_ANY,
};

/* Returns the sequence number to which the horizon (pending_file.h) should be raised before the
 * clock hand evicts from the next `bytes` of its block. */
uint64_t gb_evict_choose_horizon(struct goblin *store, uint32_t bytes, enum gb_evict_need need);

/* Returns whether the horizon has reached the item, which is required before evicting it. */
bool gb_evict_is_allowed(const struct goblin *store, const struct gb_item *item);

/* Gives the item a second chance: returns true if it has been read recently, in which case the
 * clock hand keeps it. Halves its access count, so that the item is evicted once the reads stop. */
bool gb_evict_spare(const struct goblin *store, struct gb_item *item);

/* Records a new value of `bytes`, with its key, for the causes of later misses. */
static inline void gb_evict_note_put(struct gb_evictions *evictions, uint64_t hash, uint64_t bytes)
{
    gb_miss_causes_forget(&evictions->miss_causes, hash);
    if (gb_key_sample_has(&evictions->sample, hash)) {
        gb_key_sample_put(&evictions->sample, hash, bytes);
    }
}

/* Like gb_store_forget_locked, for an object that was not deleted. If it has expired, that counts
 * as the cause. */
bool gb_evict_forget_locked(struct goblin *store, struct gb_locked *locked,
                            const struct gb_item *item, enum gb_absence cause);

/* Removes the item from the index as gb_store_forget_locked does, counts the eviction and calls the
 * callback. The bucket must be locked, and `locked` must have found the item. */
void gb_evict_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                     enum goblin_eviction_cause cause);

#endif
