/*
 * The layout of the index's buckets and table, and the helpers that the index's files share.
 *
 * A *chain* is a home bucket followed by its *nodes* (overflow buckets). Chains are dense: every
 * bucket fills from slot 0, all buckets but the last are full, and no node is empty. A search can
 * therefore stop at the first empty slot, and a chain never has more nodes than its entries need.
 * The home bucket's lock covers the whole chain.
 */
#ifndef GB_ENGINE_INDEX_INTERNAL_H
#define GB_ENGINE_INDEX_INTERNAL_H

#include <sched.h>

#include "base/pause.h"
#include "engine/index/index.h"
#include "engine/index/item.h"
#include "engine/util/rcu.h"

#define GB_BUCKET_SLOTS 7

/* A bucket's word holds, from the top: 35 bits of version, 28 bits with the number of the next node
 * (0: none), and the lock bit. Each unlock increments the version, which wraps around. */
#define GB_WORD_LOCKED   UINT64_C(1)
#define GB_WORD_NODE_LOW UINT64_C(2)
#define GB_WORD_NODE_MAX ((UINT64_C(1) << 28) - 1)
#define GB_WORD_NODE     (GB_WORD_NODE_MAX << 1)
#define GB_WORD_VERSION  (UINT64_C(1) << 29)

/*
 * A slot holds, from the top:
 *
 *     bits 48-63   the tag: the top 16 bits of the hash
 *     bits 41-47   bits 13-19 of the hash
 *     bits  3-40   the place, whose lowest three bits are always zero
 *     bits  0-2    bits 20-22 of the hash
 *
 * Hash bits 13 to 22 decide the splits in tables of 2^13 to 2^23 buckets. With them in the slot, a
 * split need not read the keys from items, which have long left the CPU caches.
 */
#define GB_TAG_LOW         48
#define GB_PLACE_BITS      41
#define GB_PLACE_MASK      (((UINT64_C(1) << GB_PLACE_BITS) - 1) & ~UINT64_C(7))
#define GB_SPLIT_FIRST_BIT 13 /* first hash bit that is stored for splits */
#define GB_SPLIT_HIGH      7  /* hash bits stored above the place */
#define GB_SPLIT_LOW       3  /* further hash bits, stored below the place */

struct gb_bucket {
    alignas(64) _Atomic uint64_t word;
    _Atomic uint64_t slots[GB_BUCKET_SLOTS]; /* 0: empty */
};

static_assert(sizeof(struct gb_bucket) == 64, "a bucket is a cache line");

/* The count of entries is divided into stripes by the low bits of the hash. Writers thus rarely
 * share a cache line, and each stripe alone is a fair sample of how full the table is. */
#define GB_INDEX_STRIPES 8

/* The initial number of buckets. It is at least the number of stripes, so that all entries of a
 * bucket belong to one stripe. */
#define GB_INDEX_FIRST_BUCKETS 64

/* The average number of entries per bucket at which the table grows, in sixteenths. See
 * docs/adr/0002-index.md. */
#define GB_INDEX_LOAD_SIXTEENTHS 76

struct gb_stripe {
    alignas(64) _Atomic uint64_t count;
};

/* Home buckets fill the reserved range from its start, and nodes from its end: node i is
 * end[-i]. */
/* The parts of the range that allow huge pages. Owned by the caller of gb_index_form_huge_pages. */
struct gb_index_huge {
    uint64_t page_bytes;  /* 0: the index uses no huge pages */
    uint64_t front_bytes; /* home buckets */
    uint64_t back_bytes;  /* nodes, below the last huge page boundary */
};

struct gb_index {
    struct gb_bucket *table;
    struct gb_bucket *end;
    const unsigned char *arena;
    uint64_t seed;
    uint64_t max_buckets; /* capacity for home buckets and nodes together */

    /* The number of home buckets, which is the only state of linear hashing. It is stored with
     * release order under `growing`, so a thread that loads it with acquire order sees the contents
     * of the newest bucket. */
    _Atomic uint64_t buckets;

    alignas(64) atomic_flag growing; /* held during splits; taken before a bucket's lock */

    /* Allocation of nodes. This lock is the innermost, and is held for only a few instructions. */
    alignas(64) atomic_flag nodes_lock;
    uint64_t free_node;     /* under nodes_lock: first free node (0: none), linked by `word` */
    uint64_t reserved;      /* under nodes_lock: `buckets`, plus one during a split */
    _Atomic uint64_t nodes; /* written under nodes_lock: nodes ever taken from the range */

    struct gb_index_huge huge;
    struct gb_stripe stripes[GB_INDEX_STRIPES];
};

/* The fences of the seqlock. ThreadSanitizer does not model fences, and gcc rejects them when it is
 * enabled. All accesses that they order are atomic, so it reports nothing without them. */
static inline void gb_index_fence_acquire(void)
{
#if GB_TSAN
    atomic_signal_fence(memory_order_seq_cst);
#else
    atomic_thread_fence(memory_order_acquire);
#endif
}

static inline void gb_index_fence_release(void)
{
#if GB_TSAN
    atomic_signal_fence(memory_order_seq_cst);
#else
    atomic_thread_fence(memory_order_release);
#endif
}

/* Waits briefly for a lock: with the CPU's pause instruction for the first 64 calls, then by
 * yielding the time slice. *spins counts the calls and starts at 0. */
static inline void gb_index_wait(unsigned *spins)
{
    if (++*spins > 64) {
        (void)sched_yield();
        return;
    }
    gb_pause();
}

/* Returns the number of the home bucket of `hash`. With 2^level <= `buckets` < 2^(level + 1),
 * this is the low level + 1 bits of the hash if that bucket exists, and otherwise its low
 * `level` bits. */
static inline uint64_t gb_index_home(uint64_t buckets, uint64_t hash)
{
    uint64_t mask = UINT64_MAX >> __builtin_clzll(buckets);
    uint64_t home = hash & mask;
    return home < buckets ? home : home & mask >> 1;
}

/* Returns how many low bits of the hash all entries of bucket `home` have in common. */
static inline unsigned gb_index_level(uint64_t buckets, uint64_t home)
{
    unsigned level = 63 - (unsigned)__builtin_clzll(buckets);
    uint64_t half = UINT64_C(1) << level;
    return home >= half || home < buckets - half ? level + 1 : level;
}

/* Returns the next node that a bucket's word names, or NULL. */
static inline struct gb_bucket *gb_index_node(const struct gb_index *index, uint64_t word)
{
    uint64_t number = (word & GB_WORD_NODE) / GB_WORD_NODE_LOW;
    return number == 0 ? NULL : index->end - number;
}

static inline struct gb_bucket *gb_index_next(const struct gb_index *index,
                                              const struct gb_bucket *bucket)
{
    return gb_index_node(index, atomic_load_explicit(&bucket->word, memory_order_relaxed));
}

/* Makes `node` (NULL: none) the successor of `bucket`, keeping the version and the lock bit.
 * Relaxed order suffices, because readers detect the change by the home bucket's version. */
static inline void gb_index_link(const struct gb_index *index, struct gb_bucket *bucket,
                                 const struct gb_bucket *node)
{
    uint64_t word = atomic_load_explicit(&bucket->word, memory_order_relaxed) & ~GB_WORD_NODE;
    if (node != NULL) {
        word |= (uint64_t)(index->end - node) * GB_WORD_NODE_LOW;
    }
    atomic_store_explicit(&bucket->word, word, memory_order_relaxed);
}

/* Returns whether some thread holds the bucket's lock. For assertions. */
static inline bool gb_index_bucket_is_locked(const struct gb_bucket *bucket)
{
    return (atomic_load_explicit(&bucket->word, memory_order_relaxed) & GB_WORD_LOCKED) != 0;
}

static inline uint64_t gb_index_slot(const struct gb_bucket *bucket, unsigned i)
{
    return atomic_load_explicit(&bucket->slots[i], memory_order_relaxed);
}

/* Returns the bits of `hash` that a slot stores (its "marks"), in their positions in the slot. They
 * are unrelated to the marks of an object. */
static inline uint64_t gb_index_marks(uint64_t hash)
{
    uint64_t split = hash >> GB_SPLIT_FIRST_BIT;
    uint64_t high = split & ((1u << GB_SPLIT_HIGH) - 1);
    uint64_t low = split >> GB_SPLIT_HIGH & ((1u << GB_SPLIT_LOW) - 1);
    return hash >> GB_TAG_LOW << GB_TAG_LOW | high << GB_PLACE_BITS | low;
}

/* Returns the mask of the slot bit that stores bit `level` of the hash, which decides the splits in
 * a table of 2^level buckets. Returns 0 if slots do not store that bit. */
static inline uint64_t gb_index_split_mask(unsigned level)
{
    return gb_index_marks(UINT64_C(1) << level) & ~(UINT64_MAX << GB_TAG_LOW);
}

/* Stores a slot with release order. A reader that loads the slot with acquire order sees the item's
 * contents and, when it checks the version again, the lock taken before this store. */
static inline void gb_index_set_slot(_Atomic uint64_t *slot, uint64_t value)
{
    atomic_store_explicit(slot, value, memory_order_release);
}

static inline struct gb_item *gb_index_item(const struct gb_index *index, uint64_t slot)
{
    /* The arena belongs to the index's user; the index itself never writes to it. */
    return (struct gb_item *)(uintptr_t)(index->arena + (slot & GB_PLACE_MASK));
}

static inline struct gb_stripe *gb_index_stripe(struct gb_index *index, uint64_t hash)
{
    return &index->stripes[hash % GB_INDEX_STRIPES];
}

/* ---- index.c ------------------------------------------------------------------------------- */

bool gb_index_bucket_try_lock(struct gb_bucket *bucket);
void gb_index_bucket_unlock(struct gb_bucket *bucket);

/* ---- index_grow.c -------------------------------------------------------------------------- */

/* Returns an empty node without a successor, or NULL if the reserved range is full. */
struct gb_bucket *gb_index_alloc_node(struct gb_index *index);
void gb_index_free_node(struct gb_index *index, struct gb_bucket *node);

/* Splits up to two buckets if the stripe of `hash` shows that the table is too full. The caller
 * holds no lock. Gives up instead of waiting. */
void gb_index_grow(struct gb_index *index, uint64_t hash);

#endif
