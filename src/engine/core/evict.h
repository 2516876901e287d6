/*
 * Objects that leave for lack of room, and the embedder who wants to hear of them.
 *
 * The embedder is called under the bucket's lock: only so is each told once, and before anything
 * newer of its key is there. Calls come one at a time, by a lock that is a leaf, so that who has
 * changed the watch knows that the one before is not being called.
 */
#ifndef GB_ENGINE_EVICT_H
#define GB_ENGINE_EVICT_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include <goblin/eviction.h>

#include "engine/core/departed.h"

struct gb_item;
struct gb_locked;

struct gb_evictions {
    _Atomic bool watched; /* relaxed: a hint, so that nobody takes the lock for nothing */
    pthread_mutex_t lock; /* for what follows, and while it is called */
    goblin_evicted_fn evicted;
    void *arg;
    size_t info_size;            /* of struct goblin_info as the embedder was built */
    struct gb_departed departed; /* needs no lock */
};

void gb_evict_init(struct gb_evictions *evictions);
void gb_evict_fini(struct gb_evictions *evictions);

/* How far the horizon (pending_file.h) should reach before the hand evicts from this arena block,
 * which it has begun to walk. */
uint64_t gb_evict_choose_horizon(struct goblin *store, uint32_t block);

/* Whether the horizon has reached the item. */
bool gb_evict_is_allowed(const struct goblin *store, const struct gb_item *item);

/* Whether the item has been read, and the hand therefore leaves it as it is. That costs it half its
 * heat, so it goes once the reads end. */
bool gb_evict_spare(const struct goblin *store, struct gb_item *item);

/* Takes the item out of the index as gb_store_forget_locked does, counts it and tells of it. The
 * bucket is locked and `locked` has found the item. */
void gb_evict_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                     enum goblin_eviction_cause cause);

#endif
