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

#include "engine/core/access/hot_keys.h"
#include "engine/core/access/key_sample.h"
#include "engine/core/access/miss_causes.h"
#include "engine/core/access/recent_misses.h"
#include "engine/core/memory/key_limit.h"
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
    struct gb_recent_misses recent_misses;
    struct gb_key_limit key_limit;
    /* Volatile mode: the keys of the lasting and of the evictable objects, each with a header. */
    _Atomic uint64_t lasting_key_bytes;
    _Atomic uint64_t evictable_key_bytes;
    _Atomic bool warned; /* gb_catalog_warn_full has logged its warning */
};

void gb_evict_init(struct gb_evictions *evictions);
void gb_evict_fini(struct gb_evictions *evictions);

/* Returns whether the store may evict objects for lack of RAM. */
bool gb_evict_is_enabled(const struct goblin *store);
/* Returns whether it evicts at least some objects for that, as a volatile store does. */
bool gb_evict_serves_memory(const struct goblin *store);
/* Returns the number of objects that the store's mode allows it to evict. */
uint64_t gb_evict_count_candidates(const struct goblin *store);
/* Returns the share of the keys' memory that a volatile store may not evict. */
double gb_evict_lasting_share(const struct goblin *store);

/* Records a new value of `bytes`, with its key, for the causes of later misses. */
static inline void gb_evict_note_put(struct gb_evictions *evictions, uint64_t hash, uint64_t bytes)
{
    gb_miss_causes_forget(&evictions->miss_causes, hash);
    if (gb_key_sample_has(&evictions->sample, hash)) {
        gb_key_sample_put(&evictions->sample, hash, bytes);
    }
}

/* Allocates the table of recent misses, if the plan has one. Returns 0 or -ENOMEM. */
int gb_evict_remember_misses(struct goblin *store);

/* Returns the heat with which an object begins whose key is new (recent_misses.h). */
uint8_t gb_evict_heat_of_new_key(const struct goblin *store, struct goblin_slice key,
                                 uint64_t hash);

/* Like gb_store_forget_locked, for an object that was not deleted. If it has expired, that counts
 * as the cause. */
bool gb_evict_forget_locked(struct goblin *store, struct gb_locked *locked,
                            const struct gb_item *item, enum gb_absence cause);

/* Removes the item from the index as gb_store_forget_locked does, counts the eviction and calls the
 * callback. The bucket must be locked, and `locked` must have found the item. */
void gb_evict_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                     enum goblin_eviction_cause cause);

#endif
