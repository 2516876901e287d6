/*
 * Empties the catalog without a walk (ADR 59).
 *
 * Problem: A clear holds all lanes, so it cannot visit every key. But when it returns, the objects
 * must be absent, the counters right, and the space and memory available.
 *
 * Method: The clear publishes its sequence number. An item with a lower one is *cleared*: it still
 * has a slot in the hash table and bytes in the arena, but counts in no other account. Those are
 * set to zero at once, and the tree of keys is replaced by an empty one. Lookups without a lock
 * ignore cleared items. A thread that locks a bucket removes those in it, so new keys take their
 * slots, and the clock hand treats them as dead. The maintenance thread *sweeps* the hash table for
 * the others.
 *
 * Invariants: The catalog returns no cleared item, since its segment may have been reused. An item
 * can become cleared while its bucket is locked, unless its lane is locked too. A change of the
 * accounts or the tree without the lane's lock is therefore enclosed in gb_cleared_block and
 * gb_cleared_unblock, and skipped for a cleared item.
 */
#ifndef GB_ENGINE_CLEARED_H
#define GB_ENGINE_CLEARED_H

#include <pthread.h>

#include <goblin/groups.h>

#include "engine/index/index.h"
#include "engine/index/item.h"
#include "engine/index/keypages.h"

#define GB_CLEARED_SLICE_BUCKETS 2048u /* about 10,000 keys, or a millisecond */

struct gb_cleared_sweep {
    pthread_mutex_t lock; /* guards the other fields; comes before the buckets */
    uint64_t before;      /* the clear for which the current pass began */
    uint64_t cursor;
};

/* A clear that a crash has kept from reaching all lanes; see recovery/clears.h. */
struct gb_torn_clear {
    uint64_t sequence;
    uint32_t flags; /* of the CLEAR record that was found, which its copies keep */
    uint32_t lanes; /* a bit for each that needs its CLEAR record */
};

struct gb_cleared {
    /* Items with a lower sequence are cleared. Relaxed loads suffice: a thread that must see a
     * clear is ordered after it by a lane, a bucket, `lock` or the application. */
    _Atomic uint64_t before;
    _Atomic uint64_t last_group_clear; /* the highest of `group_before` */
    _Atomic uint64_t swept_before;     /* no item has a lower sequence */
    _Atomic uint64_t block_stamp;      /* arena blocks that were sealed by then have no live item */
    _Atomic uint64_t old_tree_bytes;   /* of replaced trees that are being freed */
    /* A later CLEAR is durable in every lane, so those up to this sequence are garbage. */
    _Atomic uint64_t superseded;
    _Atomic uint64_t group_before[GOBLIN_GROUPS]; /* like `before`; see group_clears.h */
    struct gb_torn_clear torn;                    /* owned by the open, and then by the cleaner */
    struct gb_cleared_sweep sweep;
    pthread_rwlock_t lock; /* a clear holds it exclusively; between the buckets and the trees */
};

void gb_cleared_init(struct gb_cleared *cleared);
void gb_cleared_fini(struct gb_cleared *cleared);

static inline bool gb_cleared_has(const struct gb_cleared *cleared, const struct gb_item *item)
{
    return atomic_load_explicit(&item->sequence, memory_order_relaxed) <
           atomic_load_explicit(&cleared->before, memory_order_relaxed);
}

/* Returns whether the key's group has been cleared since `sequence`. groups.c defines it. */
bool gb_cleared_group_since(const struct gb_cleared *cleared, struct goblin_slice key,
                            uint64_t sequence);

/* Returns whether the item is left over from a clear of its group (group_clears.h). */
static inline bool gb_cleared_is_leftover(const struct gb_cleared *cleared,
                                          const struct gb_item *item)
{
    uint64_t sequence = atomic_load_explicit(&item->sequence, memory_order_relaxed);
    return sequence < atomic_load_explicit(&cleared->last_group_clear, memory_order_relaxed) &&
           gb_cleared_group_since(cleared, gb_item_key_slice(item), sequence);
}

/* Returns whether a lookup without a lock must ignore the item. */
static inline bool gb_cleared_hides(const struct gb_cleared *cleared, const struct gb_item *item)
{
    return gb_cleared_has(cleared, item) || gb_cleared_is_leftover(cleared, item);
}

/* Returns whether cleared items may remain. */
static inline bool gb_cleared_is_sweeping(const struct gb_cleared *cleared)
{
    return atomic_load_explicit(&cleared->swept_before, memory_order_relaxed) !=
           atomic_load_explicit(&cleared->before, memory_order_relaxed);
}

/* Keeps clears out until gb_cleared_unblock. Returns whether the item is not cleared. */
static inline bool gb_cleared_block(struct gb_cleared *cleared, const struct gb_item *item)
{
    (void)pthread_rwlock_rdlock(&cleared->lock);
    return !gb_cleared_has(cleared, item);
}

static inline void gb_cleared_unblock(struct gb_cleared *cleared)
{
    (void)pthread_rwlock_unlock(&cleared->lock);
}

/* Clears all objects. The caller holds all lanes, and calls gb_cleared_finish with `old_tree` after
 * unlocking them. */
void gb_cleared_publish(struct goblin *store, struct gb_keypages *old_tree);
/* Frees the old tree, and starts the sweep. */
void gb_cleared_finish(struct goblin *store, struct gb_keypages *old_tree);

/* Records a clear as the cause of later misses of the key with this hash. */
void gb_cleared_note_departure(struct goblin *store, uint64_t hash);
/* Removes a found item if it is cleared or a leftover. Returns whether it was. */
bool gb_cleared_remove_locked(struct goblin *store, struct gb_locked *locked,
                              const struct gb_item *item);
/* Removes all cleared items of a locked bucket. */
void gb_cleared_sweep_locked(struct goblin *store, struct gb_locked *locked);
/* Continues the sweep for up to `buckets`, unless another thread is doing so. */
void gb_cleared_sweep(struct goblin *store, uint32_t buckets);

#endif
