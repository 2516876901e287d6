/*
 * Operations on the index as a whole: allocating overflow nodes, growing the table, and scanning
 * all buckets.
 *
 * Problem: The table must grow with the number of objects, without a pause to rehash and without a
 * second copy (ADR 2).
 *
 * Method: Linear hashing. With 2^level + n home buckets, the next bucket to split is bucket n. The
 * split appends one home bucket and moves to it the entries whose hash has bit `level` set. A
 * writer that has just unlocked a bucket performs up to two splits if the table is too full, and
 * gives up rather than wait for a lock.
 *
 * Invariants: Only the holder of `growing` splits. A split holds the old bucket's lock, and
 * publishes the new number of buckets before it unlocks. It allocates no nodes, so it cannot fail
 * halfway.
 */
#include "engine/index/index_internal.h"

#include <stdlib.h>

#include "base/assert.h"

/* At most one entry is added per unlock, so two splits per unlock always catch up. */
#define SPLITS_PER_UNLOCK 2
#define CONFIRM_BUCKETS   32u /* splits between two exact counts of the entries */
#define SCAN_AHEAD        4u

/* ---- overflow nodes ------------------------------------------------------------------------- */

static void lock_nodes(struct gb_index *index)
{
    unsigned spins = 0;
    while (atomic_flag_test_and_set_explicit(&index->nodes_lock, memory_order_acquire)) {
        gb_index_wait(&spins);
    }
}

static void unlock_nodes(struct gb_index *index)
{
    atomic_flag_clear_explicit(&index->nodes_lock, memory_order_release);
}

static void clear_slots(struct gb_bucket *bucket)
{
    for (unsigned i = 0; i < GB_BUCKET_SLOTS; i++) {
        gb_index_set_slot(&bucket->slots[i], 0);
    }
}

struct gb_bucket *gb_index_alloc_node(struct gb_index *index)
{
    struct gb_bucket *node = NULL;
    lock_nodes(index);
    uint64_t nodes = atomic_load_explicit(&index->nodes, memory_order_relaxed);
    /* Reuse a free node, or else extend the nodes downwards from the end of the range. */
    if (index->free_node != 0) {
        node = index->end - index->free_node;
        struct gb_bucket *next = gb_index_next(index, node);
        index->free_node = next == NULL ? 0 : (uint64_t)(index->end - next);
    } else if (nodes < GB_WORD_NODE_MAX && nodes + index->reserved < index->max_buckets) {
        node = index->end - (nodes + 1);
        atomic_store_explicit(&index->nodes, nodes + 1, memory_order_relaxed);
    }
    unlock_nodes(index);
    if (node != NULL) {
        gb_index_link(index, node, NULL);
    }
    return node;
}

/* The node's slots must be empty: a reader with an outdated view may still search the node, and
 * would follow any entry there to an item. */
void gb_index_free_node(struct gb_index *index, struct gb_bucket *node)
{
    GB_DEV_ASSERT(gb_index_slot(node, 0) == 0);
    lock_nodes(index);
    gb_index_link(index, node, index->free_node == 0 ? NULL : index->end - index->free_node);
    index->free_node = (uint64_t)(index->end - node);
    unlock_nodes(index);
}

/* ---- splitting ----------------------------------------------------------------------------- */

/* A chain under construction. */
struct chain {
    struct gb_bucket *tail;
    unsigned used; /* used slots in `tail` */
};

/* Appends the entry `value` to a chain, taking a node from the list `spare` if the chain is full.
 * That list holds the nodes that the split has already emptied. They always suffice, because two
 * dense chains never need more nodes than the one chain that held their entries. */
static void append_entry(struct gb_index *index, struct chain *chain, uint64_t value,
                         struct gb_bucket **spare)
{
    if (chain->used == GB_BUCKET_SLOTS) {
        struct gb_bucket *node = *spare;
        GB_ASSERT(node != NULL);
        *spare = gb_index_next(index, node);
        gb_index_link(index, node, NULL);
        gb_index_link(index, chain->tail, node);
        *chain = (struct chain){.tail = node};
    }
    gb_index_set_slot(&chain->tail->slots[chain->used++], value);
}

/* Recomputes the hash of the key that the slot contents `value` point to. */
static uint64_t rehash_entry(const struct gb_index *index, uint64_t value)
{
    const struct gb_item *item = gb_index_item(index, value);
    return gb_index_hash(index, gb_item_key(item), gb_item_key_len(item));
}

/* Moves the entries of one bucket into `values` and returns their number. With `prefetch_keys`,
 * also prefetches the items, whose keys the caller will hash. */
static unsigned drain_bucket(const struct gb_index *index, struct gb_bucket *bucket,
                             bool prefetch_keys, uint64_t values[static GB_BUCKET_SLOTS])
{
    unsigned used = 0;
    while (used < GB_BUCKET_SLOTS) {
        values[used] = gb_index_slot(bucket, used);
        if (values[used] == 0) {
            break;
        }
        if (prefetch_keys) {
            const struct gb_item *item = gb_index_item(index, values[used]);
            __builtin_prefetch(&item->shape);
            __builtin_prefetch((const unsigned char *)item + GB_HEADER_WIDE_BYTES);
        }
        used++;
    }
    clear_slots(bucket);
    return used;
}

/* Moves the entries of `old` whose hash has bit `level` set to `fresh`. The caller has locked
 * `old`, so its items do not move. No other thread can reach `fresh` yet. */
static void redistribute(struct gb_index *index, struct gb_bucket *old, struct gb_bucket *fresh,
                         unsigned level)
{
    GB_DEV_ASSERT(gb_index_bucket_is_locked(old));
    /* If the slots do not store that bit of the hash (mask 0), the keys must be hashed again. */
    uint64_t mask = gb_index_split_mask(level);
    struct chain stay = {.tail = old};
    struct chain move = {.tail = fresh};
    struct gb_bucket *spare = NULL;
    struct gb_bucket *bucket = old;
    /* Empty the old chain one bucket at a time, and append each entry to one of the new chains. */
    while (bucket != NULL) {
        uint64_t values[GB_BUCKET_SLOTS];
        struct gb_bucket *next = gb_index_next(index, bucket);
        unsigned used = drain_bucket(index, bucket, mask == 0, values);
        if (bucket == old) {
            gb_index_link(index, old, NULL);
        } else {
            gb_index_link(index, bucket, spare);
            spare = bucket;
        }
        for (unsigned i = 0; i < used; i++) {
            bool moves = mask != 0 ? (values[i] & mask) != 0
                                   : (rehash_entry(index, values[i]) >> level & 1) != 0;
            append_entry(index, moves ? &move : &stay, values[i], &spare);
        }
        bucket = next;
    }
    while (spare != NULL) {
        struct gb_bucket *next = gb_index_next(index, spare);
        gb_index_free_node(index, spare);
        spare = next;
    }
}

/* Reserves the address of the next home bucket; returns false if the range is full. Home buckets
 * and nodes grow towards each other, and the reservation is there to keep a node from being
 * allocated at that address before the split is published. */
static bool reserve_bucket(struct gb_index *index)
{
    lock_nodes(index);
    GB_DEV_ASSERT(index->reserved == atomic_load(&index->buckets));
    bool has_space = index->reserved + atomic_load_explicit(&index->nodes, memory_order_relaxed) <
                     index->max_buckets;
    index->reserved += has_space ? 1 : 0;
    unlock_nodes(index);
    return has_space;
}

static void unreserve_bucket(struct gb_index *index)
{
    lock_nodes(index);
    GB_DEV_ASSERT(index->reserved == atomic_load(&index->buckets) + 1);
    index->reserved--;
    unlock_nodes(index);
}

/* Splits the next bucket in order. The caller holds `growing`. Returns false if that bucket is
 * locked or the range is full. */
static bool split_next(struct gb_index *index)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    unsigned level = 63 - (unsigned)__builtin_clzll(buckets);
    uint64_t half = UINT64_C(1) << level;
    struct gb_bucket *old = &index->table[buckets - half];
    if (!reserve_bucket(index)) {
        return false;
    }
    if (!gb_index_bucket_try_lock(old)) {
        unreserve_bucket(index);
        return false;
    }
    redistribute(index, old, &index->table[buckets], level);
    /* Release: pairs with the acquire loads of `buckets`, and publishes the new bucket's contents.
     * The store precedes the unlock, so a thread that sees the old bucket without the moved entries
     * also sees the new number of buckets. */
    atomic_store_explicit(&index->buckets, buckets + 1, memory_order_release);
    gb_index_bucket_unlock(old);
    return true;
}

/* Returns whether the table is too full and has space to grow. The number of entries is estimated
 * from the stripe of `hash`. Expiry empties one stripe after another, so now and then the sum of
 * all must confirm the estimate. */
static bool should_split(struct gb_index *index, uint64_t hash)
{
    uint64_t count =
        atomic_load_explicit(&gb_index_stripe(index, hash)->count, memory_order_relaxed);
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    uint64_t max_count = buckets * GB_INDEX_LOAD_SIXTEENTHS / 16;
    return count * GB_INDEX_STRIPES > max_count &&
           (buckets % CONFIRM_BUCKETS != 0 || gb_index_count(index) > max_count - max_count / 32) &&
           buckets + atomic_load_explicit(&index->nodes, memory_order_relaxed) < index->max_buckets;
}

void gb_index_grow(struct gb_index *index, uint64_t hash)
{
    if (!should_split(index, hash) ||
        atomic_flag_test_and_set_explicit(&index->growing, memory_order_acquire)) {
        return;
    }
    for (unsigned i = 0; i < SPLITS_PER_UNLOCK && should_split(index, hash); i++) {
        if (!split_next(index)) {
            break;
        }
    }
    atomic_flag_clear_explicit(&index->growing, memory_order_release);
}

/* ---- scanning the table --------------------------------------------------------------------- */

static uint64_t reverse_bits(uint64_t x)
{
    x = (x & UINT64_C(0x5555555555555555)) << 1 | (x >> 1 & UINT64_C(0x5555555555555555));
    x = (x & UINT64_C(0x3333333333333333)) << 2 | (x >> 2 & UINT64_C(0x3333333333333333));
    x = (x & UINT64_C(0x0f0f0f0f0f0f0f0f)) << 4 | (x >> 4 & UINT64_C(0x0f0f0f0f0f0f0f0f));
    return __builtin_bswap64(x);
}

static unsigned chain_length(const struct gb_index *index, const struct gb_bucket *bucket)
{
    unsigned length = 0;
    for (; bucket != NULL; bucket = gb_index_next(index, bucket)) {
        for (unsigned i = 0; i < GB_BUCKET_SLOTS && gb_index_slot(bucket, i) != 0; i++) {
            length++;
        }
    }
    return length;
}

/* Returns slot `i` of the chain that begins at `bucket`, counting across its nodes. */
static _Atomic uint64_t *chain_slot(const struct gb_index *index, struct gb_bucket *bucket,
                                    unsigned i)
{
    for (; i >= GB_BUCKET_SLOTS; i -= GB_BUCKET_SLOTS) {
        bucket = gb_index_next(index, bucket);
    }
    return &bucket->slots[i];
}

/* A key's position is its hash with the bits reversed. The low bits that select a bucket thus
 * become the leading bits, so each bucket covers one interval of positions, and a split cuts an
 * interval in half. The cursor moves up from 0. All keys before it have been visited, whichever
 * buckets are split during the scan. */
uint64_t gb_index_scan_position(const struct gb_index *index, const void *key, size_t key_len)
{
    return reverse_bits(gb_index_hash(index, key, key_len));
}

void gb_index_visit_locked(struct gb_locked *locked, gb_index_visit_fn visit, void *arg)
{
    /* Go backwards, because `visit` may remove the entry. The chain's last entry then fills the
     * hole, and that entry has been visited already. */
    for (unsigned i = chain_length(locked->index, locked->bucket); i-- > 0;) {
        locked->slot = chain_slot(locked->index, locked->bucket, i);
        visit(arg, locked, gb_index_item_locked(locked));
    }
    locked->slot = NULL;
}

static void prefetch_items(const struct gb_index *index, const struct gb_bucket *bucket)
{
    for (unsigned i = 0; i < GB_BUCKET_SLOTS; i++) {
        uint64_t value = gb_index_slot(bucket, i);
        if (value == 0) {
            break;
        }
        const unsigned char *item = (const unsigned char *)gb_index_item(index, value);
        __builtin_prefetch(item);
        __builtin_prefetch(item + GB_HEADER_WIDE_BYTES + 8);
    }
}

/* Consecutive buckets of a scan are far apart, and so are their items. For each of the narrowest
 * intervals in the `width` that a scan has passed, this prefetches one bucket ahead, and the items
 * of one that was prefetched earlier. The slots are only hints, so it takes no lock. */
static void prefetch_scan(const struct gb_index *index, uint64_t cursor, uint64_t width)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    uint64_t step = UINT64_C(1) << __builtin_clzll(buckets);
    for (uint64_t back = 0; back < width && back < 2 * step; back += step) {
        uint64_t near = cursor - back + SCAN_AHEAD * step;
        uint64_t far = near + SCAN_AHEAD * step;
        __builtin_prefetch(&index->table[gb_index_home(buckets, reverse_bits(far))]);
        const struct gb_bucket *bucket = &index->table[gb_index_home(buckets, reverse_bits(near))];
        prefetch_items(index, bucket);
        __builtin_prefetch(gb_index_next(index, bucket));
    }
    const struct gb_bucket *node =
        gb_index_next(index, &index->table[gb_index_home(buckets, reverse_bits(cursor))]);
    if (node != NULL) {
        prefetch_items(index, node);
    }
}

/* Returns the width of the bucket's interval. */
static uint64_t visit_and_advance(struct gb_index *index, uint64_t *cursor, gb_index_visit_fn visit,
                                  void *arg)
{
    struct gb_locked locked;
    gb_index_lock(index, reverse_bits(*cursor), &locked);
    gb_index_visit_locked(&locked, visit, arg);
    /* Advance the cursor to the end of this bucket's interval. It wraps to 0 after the last. */
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    uint64_t home = (uint64_t)(locked.bucket - index->table);
    uint64_t width = UINT64_C(1) << (64 - gb_index_level(buckets, home));
    *cursor = gb_align_down(*cursor, width) + width;
    gb_index_unlock(&locked);
    return width;
}

void gb_index_scan_bucket(struct gb_index *index, uint64_t *cursor, gb_index_visit_fn visit,
                          void *arg)
{
    uint64_t width = visit_and_advance(index, cursor, visit, arg);
    prefetch_scan(index, *cursor, width);
}

void gb_index_scan_range(struct gb_index *index, uint64_t first, uint64_t last,
                         gb_index_visit_fn visit, void *arg)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    unsigned shift = (unsigned)__builtin_clzll(buckets); /* for the narrowest intervals */
    for (uint64_t i = first >> shift; i <= last >> shift; i++) {
        __builtin_prefetch(&index->table[gb_index_home(buckets, reverse_bits(i << shift))]);
    }
    for (uint64_t i = first >> shift; i <= last >> shift; i++) {
        prefetch_items(index, &index->table[gb_index_home(buckets, reverse_bits(i << shift))]);
    }
    uint64_t cursor = first;
    do {
        (void)visit_and_advance(index, &cursor, visit, arg);
    } while (cursor != 0 && cursor <= last);
}

/* ---- sizing the table ----------------------------------------------------------------------- */

static uint64_t buckets_for(uint64_t count)
{
    return count * 16 / GB_INDEX_LOAD_SIXTEENTHS + GB_INDEX_FIRST_BUCKETS;
}

static void set_size(struct gb_index *index, uint64_t buckets)
{
    GB_ASSERT(gb_index_count(index) == 0);
    index->reserved = buckets;
    atomic_store(&index->buckets, buckets);
}

void gb_index_reserve(struct gb_index *index, uint64_t count)
{
    uint64_t buckets = gb_min(buckets_for(count) - GB_INDEX_FIRST_BUCKETS, index->max_buckets / 2);
    set_size(index, gb_max(buckets, atomic_load(&index->buckets)));
}

static void collect_item(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct gb_item ***next = arg;
    (void)locked;
    *(*next)++ = item;
}

bool gb_index_shrink(struct gb_index *index)
{
    uint64_t count = gb_index_count(index);
    uint64_t needed = buckets_for(count);
    if (atomic_load(&index->buckets) < needed + needed / 16) {
        return false;
    }
    struct gb_item **items = calloc(count + 1, sizeof(struct gb_item *));
    if (items == NULL) {
        return false;
    }
    struct gb_item **next = items;
    uint64_t cursor = 0;
    do {
        gb_index_scan_bucket(index, &cursor, collect_item, &next);
    } while (cursor != 0);
    GB_ASSERT(next == items + count);
    gb_index_reset(index);
    /* Set the size first: the scan's order would crowd a table that is still growing. */
    set_size(index, needed);
    for (uint64_t i = 0; i < count; i++) {
        struct gb_locked locked;
        gb_index_lock(index, gb_index_hash(index, gb_item_key(items[i]), gb_item_key_len(items[i])),
                      &locked);
        int rc =
            gb_index_insert_locked(&locked, (uint64_t)((unsigned char *)items[i] - index->arena));
        GB_ASSERT(rc == 0);
        gb_index_bucket_unlock(locked.bucket);
    }
    free(items);
    return true;
}
