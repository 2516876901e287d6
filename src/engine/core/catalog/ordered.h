/*
 * The ordered set: a sorted copy of all keys in the index, for scans with the hashed index. It
 * changes only when a key is added or removed.
 *
 * Problem: The index is a hash table and has no order. The sorted copy must be built while writers
 * continue, and its memory must never make a put fail.
 *
 * Method: The first scan starts the build, or the open does if the options require it. The build
 * walks the index bucket by bucket and inserts the keys that it finds. Meanwhile every writer that
 * adds or removes a key does the same in the set, under the bucket's lock, and writers keep doing
 * so after the build. The set is dropped completely if it would need more than half of the memory
 * budget, or if it takes memory that headers and keys need. Scans then walk the index
 * (read/scan_page.h), until the number of objects has fallen by a quarter.
 *
 * Invariants: In the state GB_ORDERED_COMPLETE, the set holds exactly the keys of the index. The
 * lock order is building -> bucket -> the set's lock, which is a leaf. That lock is held
 * exclusively to change one key, or shared while one batch of keys is copied out.
 */
#ifndef GB_ENGINE_ORDERED_H
#define GB_ENGINE_ORDERED_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "engine/index/keytree.h"

enum gb_ordered_state {
    GB_ORDERED_IDLE = 0,     /* the set has not been built */
    GB_ORDERED_BUILDING = 1, /* the index is being walked; writers update the set */
    GB_ORDERED_COMPLETE = 2, /* the set holds every key of the index */
    GB_ORDERED_DROPPED = 3,  /* there was not enough memory for the set */
};

struct gb_ordered {
    pthread_rwlock_t lock; /* guards the tree and every change of state */
    struct gb_keytree tree;
    _Atomic unsigned state; /* enum gb_ordered_state */
    /* Counts the trees that were created, each after its first allocation. Sequentially consistent;
     * gb_lane_acquire_cursor reads it. */
    _Atomic uint64_t builds;
    pthread_mutex_t building; /* guards the next three fields, and creating and freeing the tree */
    uint64_t cursor;          /* position of the walk over the index */
    uint64_t failed_count;    /* number of objects when the set was dropped; 0: unknown */
    uint64_t failed_bytes;    /* the remaining memory (budget.h) at that time */
};

void gb_ordered_init(struct gb_ordered *ordered);
void gb_ordered_fini(struct gb_ordered *ordered);

/* Returns whether writers must update the set. A relaxed load suffices: under a bucket's lock the
 * result is right for that bucket's keys, because a later walk takes the same lock. */
static inline bool gb_ordered_is_active(const struct gb_ordered *ordered)
{
    unsigned state = atomic_load_explicit(&ordered->state, memory_order_relaxed);
    return state == GB_ORDERED_BUILDING || state == GB_ORDERED_COMPLETE;
}

/* Adds or removes one key. The key's bucket must be locked. Called only if gb_ordered_is_active.
 * Neither fails: if the key does not fit, the set is dropped. */
void gb_ordered_add(struct gb_ordered *ordered, struct goblin_slice key);
void gb_ordered_remove(struct gb_ordered *ordered, struct goblin_slice key);
/* Removes all keys of an active set, as gb_keytree_reset does. */
void gb_ordered_reset(struct gb_ordered *ordered, struct gb_keypages *old);

uint64_t gb_ordered_bytes(const struct gb_ordered *ordered);
uint64_t gb_ordered_count(const struct gb_ordered *ordered);

/* Starts or continues the build, for a few thousand keys. Returns 1 if the set is complete, 0 if
 * more calls are needed, or -ENOMEM if the set does not fit. The caller must hold no lock. */
int gb_ordered_build(struct goblin *store);

/* Frees a dropped set, and continues the build if the options always require the set. Threads: the
 * maintenance thread, once per tick. */
void gb_ordered_maintain(struct goblin *store);

/* Drops the set, and leaves it to the maintenance thread to free its memory, which takes time in
 * proportion to the keys. The caller must hold no bucket lock. */
void gb_ordered_abandon(struct goblin *store);

/* Frees the memory of a dropped set, and leaves any other. The caller must hold no bucket lock. */
void gb_ordered_free_dropped(struct goblin *store);

/* Drops the set and frees its memory. Returns false if it had none. The caller must hold no bucket
 * lock. */
bool gb_ordered_drop(struct goblin *store);

/* Selects the keys that gb_ordered_copy copies into `batch`. */
struct gb_ordered_request {
    struct goblin_slice bound; /* forward: first key; reverse: keys before it; empty: no bound */
    bool exclusive;            /* forward: skip a key equal to the bound */
    bool reverse;
    uint32_t max_keys;
    struct gb_keybatch *batch;
};

/* Copies one batch of keys out of the set. Returns false if the set is not complete. */
bool gb_ordered_copy(struct gb_ordered *ordered, const struct gb_ordered_request *request);

#endif
