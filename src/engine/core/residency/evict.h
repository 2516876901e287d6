/*
 * Removes the objects that a store evicts when its disk or memory is full, and notifies the
 * application's eviction callback. The callers choose the objects. This module also holds the
 * statistics that explain why later gets miss.
 *
 * The store's mode decides what may be evicted. A cache may evict any object, and store mode none.
 * A *volatile* store evicts only objects with an expiry; its other objects are called *lasting*.
 *
 * An *item* is an object's entry in the index in RAM. The lock of its *bucket* in the hash table
 * guards it, and `locked` stands for that locked bucket. The callback runs under this lock. That
 * guarantees that each eviction is reported once, and before the key can get a newer value. For
 * example, an application that mirrors the set of keys never sees the eviction of an old value
 * after it has put a new one.
 *
 * A further lock, the innermost, serializes the calls, so a thread that has replaced the callback
 * knows that the old callback is no longer running.
 */
#ifndef GB_ENGINE_EVICT_H
#define GB_ENGINE_EVICT_H

#include <pthread.h>
#include <stdatomic.h>

#include <goblin/eviction.h>

#include "engine/core/access/hot_keys.h"
#include "engine/core/access/key_sample.h"
#include "engine/core/access/miss_causes.h"
#include "engine/core/access/recent_misses.h"
#include "engine/core/memory/key_limit.h"
#include "engine/index/item.h"

struct gb_hit_history;
struct gb_locked;

/* A store's state for evictions. */
struct gb_evictions {
    _Atomic bool watched; /* a callback is set; a relaxed hint that avoids taking the lock */
    pthread_mutex_t lock; /* guards the next three fields, and is held during the callback */
    goblin_evicted_fn evicted;
    void *arg;
    size_t info_size; /* size of struct goblin_info in the application's build */
    /* These three explain the hit ratio: the fate of a sample of the keys, the most requested keys,
     * and the hit ratio over time. They are empty in a store that takes no samples. */
    struct gb_key_sample sample;
    struct gb_hot_keys *hot_keys;
    struct gb_hit_history *history;
    struct gb_miss_causes miss_causes;     /* why keys have left; needs no lock */
    struct gb_recent_misses recent_misses; /* the keys that gets have recently missed */
    struct gb_key_limit key_limit;         /* limits the memory that keys may take */
    /* In a volatile store: the memory for the keys and item headers of the lasting objects, and of
     * the others. */
    _Atomic uint64_t lasting_key_bytes;
    _Atomic uint64_t evictable_key_bytes;
    _Atomic bool warned; /* gb_catalog_warn_full has logged its warning */
};

void gb_evict_init(struct gb_evictions *evictions);
void gb_evict_fini(struct gb_evictions *evictions);

/* Returns whether the store may evict any of its objects for lack of RAM, as a cache does. */
bool gb_evict_is_enabled(const struct goblin *store);
/* Returns whether it may evict at least some objects for lack of RAM, as a volatile store does
 * too. */
bool gb_evict_serves_memory(const struct goblin *store);
/* Returns the number of objects that the store's mode allows it to evict. */
uint64_t gb_evict_count_candidates(const struct goblin *store);
/* Returns the share of the keys' memory that a volatile store may not evict. */
double gb_evict_lasting_share(const struct goblin *store);

/* Records, for the statistics of misses, that the key with this hash has a new value. `bytes` is
 * the size of the value and the key. */
static inline void gb_evict_note_put(struct gb_evictions *evictions, uint64_t hash, uint64_t bytes)
{
    gb_miss_causes_forget(&evictions->miss_causes, hash);
    if (gb_key_sample_has(&evictions->sample, hash)) {
        gb_key_sample_put(&evictions->sample, hash, bytes);
    }
}

/* Allocates the table of recent misses, if the store's memory plan has one. Returns 0 or
 * -ENOMEM. */
int gb_evict_remember_misses(struct goblin *store);

/* Returns the initial *heat*, the encoded access count, of an object whose key is new. If no get
 * has recently missed the key, the object is probably an upload that is read only once, and its
 * heat is such that the first read does not protect it from eviction. */
uint8_t gb_evict_heat_of_new_key(const struct goblin *store, struct goblin_slice key,
                                 uint64_t hash);

/* Removes the item from the index without writing to disk, and records `cause` for the statistics
 * of misses. If the object has expired, that is recorded instead. Returns whether the object was
 * removed, as gb_catalog_remove_locked does. */
bool gb_evict_forget_locked(struct goblin *store, struct gb_locked *locked,
                            const struct gb_item *item, enum gb_absence cause);

/* Evicts an object: removes its item in the same way, counts the eviction and calls the callback.
 * The bucket must be locked, and the item must be the result of the last lookup with `locked`. */
void gb_evict_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                     enum goblin_eviction_cause cause);

#endif
