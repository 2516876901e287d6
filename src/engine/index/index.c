/*
 * The index (index.h): creation, prefetching, lookups, bucket locks, and changes to single entries.
 * index_grow.c grows the table.
 *
 * Problem: Every get starts with a lookup, so lookups must take no lock, although writers change
 * entries and split buckets at the same time.
 *
 * Method: The word of each home bucket is a seqlock for the bucket and its chain of overflow nodes.
 * A writer sets the lock bit, changes slots, and increments the version as it unlocks. A reader
 * waits until the bucket is unlocked, searches the chain, and retries if the word has changed. A
 * split can move a key to another bucket, so a writer after locking, and a reader after a miss,
 * check that the bucket is still the key's home.
 *
 * Invariants: A chain changes only under the lock of its home bucket, and stays dense
 * (index_internal.h). Slots are stored with release order, so a reader that loads a slot sees the
 * item's key. RCU keeps that item readable even if the slot changes.
 */
#include "engine/index/index_look.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/assert.h"
#include "base/mapping.h"
#include "base/page_size.h"
#include "engine/util/steps.h"

/* A reserved range of at least this size uses huge pages. They give 4 to 7 % more lookups per
 * second in a table of 128 MiB, and none in a table of 32 MiB. */
#define HUGE_FROM_BYTES (256 * GB_MIB)

int gb_index_create(struct gb_index **out, const unsigned char *arena, uint64_t max_bytes)
{
    uint64_t max_buckets = max_bytes / sizeof(struct gb_bucket);
    if (max_buckets < 2 * (uint64_t)GB_INDEX_FIRST_BUCKETS || max_bytes > SIZE_MAX / 2) {
        return -EINVAL;
    }
    struct gb_index *index = aligned_alloc(alignof(struct gb_index), sizeof(*index));
    if (index == NULL) {
        return -ENOMEM;
    }
    memset(index, 0, sizeof(*index));
    size_t huge = gb_huge_page_bytes();
    bool uses_huge = max_bytes >= gb_max(HUGE_FROM_BYTES, 2 * huge) && gb_huge_pages_are_enabled();
    index->huge.page_bytes = uses_huge ? huge : 0;
    index->table = gb_mapping_create(max_buckets * sizeof(struct gb_bucket), index->huge.page_bytes,
                                     PROT_READ | PROT_WRITE, MAP_NORESERVE);
    if (index->table == NULL) {
        free(index);
        return -ENOMEM;
    }
    index->end = index->table + max_buckets;
    index->max_buckets = max_buckets;
    index->arena = arena;
    index->reserved = GB_INDEX_FIRST_BUCKETS;
    atomic_init(&index->buckets, GB_INDEX_FIRST_BUCKETS);
    atomic_flag_clear(&index->growing);
    atomic_flag_clear(&index->nodes_lock);
    *out = index;
    return 0;
}

static size_t range_bytes(const struct gb_index *index)
{
    return index->max_buckets * sizeof(struct gb_bucket);
}

void gb_index_destroy(struct gb_index *index)
{
    if (index == NULL) {
        return;
    }
    gb_mapping_destroy(index->table, range_bytes(index));
    free(index);
}

static void form_huge_page(struct gb_index *index, uint64_t offset)
{
    unsigned char *at = (unsigned char *)index->table + offset;
    gb_mapping_allow_huge(at, index->huge.page_bytes, true);
    /* The kernel would take minutes to get here. It is left only the pages whose copy would stall
     * lookups for long. */
    if (index->huge.page_bytes == gb_buffer_page_bytes()) {
        gb_mapping_collapse(at, index->huge.page_bytes);
    }
}

void gb_index_form_huge_pages(struct gb_index *index, uint32_t max_pages)
{
    struct gb_index_huge *huge = &index->huge;
    uint64_t page = huge->page_bytes;
    uint64_t front = atomic_load(&index->buckets) * sizeof(struct gb_bucket);
    uint64_t back = range_bytes(index) - atomic_load(&index->nodes) * sizeof(struct gb_bucket);
    for (uint32_t i = 0; page > 0 && i < max_pages; i++) {
        uint64_t back_end = gb_align_down(range_bytes(index), page) - huge->back_bytes;
        if (huge->front_bytes + page <= front) {
            form_huge_page(index, huge->front_bytes);
            huge->front_bytes += page;
        } else if (back + page <= back_end) {
            form_huge_page(index, back_end - page);
            huge->back_bytes += page;
        } else {
            return;
        }
    }
}

void gb_index_reset(struct gb_index *index)
{
    gb_mapping_allow_huge(index->table, range_bytes(index), false);
    index->huge.front_bytes = index->huge.back_bytes = 0;
    /* Discarding the pages zeroes them. If that fails, zero the used parts by hand. */
    if (!gb_mapping_discard(index->table, range_bytes(index))) {
        memset(index->table, 0, atomic_load(&index->buckets) * sizeof(struct gb_bucket));
        uint64_t nodes = atomic_load(&index->nodes);
        memset(index->end - nodes, 0, nodes * sizeof(struct gb_bucket));
    }
    index->free_node = 0;
    index->reserved = GB_INDEX_FIRST_BUCKETS;
    atomic_store(&index->nodes, 0);
    atomic_store(&index->buckets, GB_INDEX_FIRST_BUCKETS);
    for (unsigned i = 0; i < GB_INDEX_STRIPES; i++) {
        atomic_store(&index->stripes[i].count, 0);
    }
}

void gb_index_seed(struct gb_index *index, uint64_t seed)
{
    GB_ASSERT(gb_index_count(index) == 0);
    index->seed = seed;
}

uint64_t gb_index_hash(const struct gb_index *index, const void *key, size_t len)
{
    return XXH3_64bits_withSeed(key, len, index->seed);
}

void gb_index_prefetch(const struct gb_index *index, uint64_t hash)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    __builtin_prefetch(&index->table[gb_index_home(buckets, hash)]);
}

void gb_index_prefetch_item(const struct gb_index *index, uint64_t hash)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    const struct gb_bucket *bucket = &index->table[gb_index_home(buckets, hash)];
    for (unsigned matches = gb_index_match_tags(bucket, hash); matches != 0;
         matches &= matches - 1) {
        uint64_t value = gb_index_slot(bucket, (unsigned)__builtin_ctz(matches) / 2 - 1);
        __builtin_prefetch(gb_index_item(index, value));
        gb_index_prefetch_lines(index, value, GB_INDEX_KEY_LINES);
    }
}

/* Issues the prefetches back to back. A prefetch that misses the TLB stalls the CPU, and only
 * prefetches within its out-of-order window have their page tables walked during that stall. */
static void prefetch_all(const void *const *lines, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        __builtin_prefetch(lines[i]);
    }
}

/* Returns the first item in the bucket whose tag matches `hash`, or NULL. Keys are not compared. */
static const char *guess_item(const struct gb_index *index, const struct gb_bucket *bucket,
                              uint64_t hash)
{
    unsigned matches = gb_index_match_tags(bucket, hash);
    if (matches == 0) {
        return NULL;
    }
    uint64_t value = gb_index_slot(bucket, (unsigned)__builtin_ctz(matches) / 2 - 1);
    return (const char *)gb_index_item(index, value);
}

void gb_index_prefetch_many(const struct gb_index *index, const uint64_t *hashes, size_t count,
                            bool items)
{
    GB_ASSERT(count <= GB_INDEX_PREFETCH_MAX);
    const void *homes[GB_INDEX_PREFETCH_MAX];
    const void *lines[GB_INDEX_KEY_LINES * GB_INDEX_PREFETCH_MAX];
    size_t line_count = 0;
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    for (size_t i = 0; i < count; i++) {
        homes[i] = &index->table[gb_index_home(buckets, hashes[i])];
        __builtin_prefetch(homes[i]);
    }
    for (size_t i = 0; i < count; i++) {
        /* If no tag matches in the home bucket, the key may be in the first overflow node. */
        const char *item = guess_item(index, homes[i], hashes[i]);
        const struct gb_bucket *node = item == NULL ? gb_index_next(index, homes[i]) : NULL;
        if (node != NULL) {
            lines[line_count++] = node;
        }
        for (size_t line = 0; item != NULL && items && line < GB_INDEX_KEY_LINES; line++) {
            lines[line_count++] = item + line * 64;
        }
    }
    prefetch_all(lines, line_count);
}

uint64_t gb_index_count(const struct gb_index *index)
{
    uint64_t count = 0;
    for (unsigned i = 0; i < GB_INDEX_STRIPES; i++) {
        count += atomic_load_explicit(&index->stripes[i].count, memory_order_relaxed);
    }
    return count;
}

uint64_t gb_index_bytes(const struct gb_index *index)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_relaxed) +
                       atomic_load_explicit(&index->nodes, memory_order_relaxed);
    return sizeof(*index) + buckets * sizeof(struct gb_bucket);
}

/* ---- lookups without a lock ----------------------------------------------------------------- */

bool gb_index_unchanged(const struct gb_glimpse *lookup)
{
    return gb_index_unchanged_inline(lookup);
}

/* Searches the overflow nodes of the home bucket in `lookup`. Returns the item, or NULL if the key
 * was not found or the bucket has changed. Nodes move between chains, so the home bucket is checked
 * before each step; otherwise the search could follow other chains endlessly. */
static const struct gb_item *find_in_nodes(const struct gb_index_query *query,
                                           const struct gb_glimpse *lookup)
{
    const struct gb_bucket *node = gb_index_node(query->index, lookup->version);
    while (node != NULL) {
        uint64_t value;
        if (gb_index_search_bucket(query, node, &value) != NULL) {
            return gb_index_item(query->index, value);
        }
        node = gb_index_next(query->index, node);
        if (!gb_index_unchanged(lookup)) {
            break;
        }
    }
    return NULL;
}

const struct gb_item *gb_index_find_slow(const struct gb_index *index, uint64_t hash,
                                         const void *key, size_t len, struct gb_glimpse *lookup)
{
    const struct gb_index_query query = {index, key, len, hash, GB_INDEX_VALUE_LINES};
    for (unsigned spins = 0;; gb_index_wait(&spins)) {
        uint64_t buckets = gb_index_begin_lookup(index, hash, lookup);
        if ((lookup->version & GB_WORD_LOCKED) != 0) {
            continue;
        }
        uint64_t value;
        if (gb_index_search_bucket(&query, lookup->bucket, &value) != NULL) {
            return gb_index_item(index, value);
        }
        const struct gb_item *item = find_in_nodes(&query, lookup);
        if (item != NULL || gb_index_confirm_miss(index, hash, buckets, lookup)) {
            return item;
        }
    }
}

const struct gb_item *gb_index_find(const struct gb_index *index, uint64_t hash, const void *key,
                                    size_t len, struct gb_glimpse *lookup)
{
    return gb_index_find_inline(index, hash, key, len, lookup);
}

/* ---- locking ------------------------------------------------------------------------------- */

bool gb_index_bucket_try_lock(struct gb_bucket *bucket)
{
    uint64_t word = atomic_load_explicit(&bucket->word, memory_order_relaxed);
    /* Acquire: pairs with gb_index_bucket_unlock, so the previous holder's changes are visible. */
    if ((word & GB_WORD_LOCKED) != 0 ||
        !atomic_compare_exchange_weak_explicit(&bucket->word, &word, word | GB_WORD_LOCKED,
                                               memory_order_acquire, memory_order_relaxed)) {
        return false;
    }
    /* Pairs with the fence in gb_index_unchanged: a reader that sees any later store also sees the
     * lock bit. */
    gb_index_fence_release();
    return true;
}

void gb_index_bucket_unlock(struct gb_bucket *bucket)
{
    GB_DEV_ASSERT(gb_index_bucket_is_locked(bucket));
    uint64_t word = atomic_load_explicit(&bucket->word, memory_order_relaxed);
    /* Clear the lock bit and increment the version. Release: pairs with the acquire loads in
     * gb_index_find and gb_index_bucket_try_lock. */
    atomic_store_explicit(&bucket->word, word + GB_WORD_VERSION - GB_WORD_LOCKED,
                          memory_order_release);
}

/* Tries once to lock the home bucket of `hash`. Returns 1 on success, 0 if another thread holds the
 * lock, and -1 if a split has just given `hash` another home bucket. */
static int try_lock_home(struct gb_index *index, uint64_t hash, struct gb_locked *locked)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_acquire);
    struct gb_bucket *home = &index->table[gb_index_home(buckets, hash)];
    if (!gb_index_bucket_try_lock(home)) {
        return 0;
    }
    uint64_t now = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    if (now != buckets && &index->table[gb_index_home(now, hash)] != home) {
        gb_index_bucket_unlock(home);
        return -1;
    }
    *locked = (struct gb_locked){.index = index, .bucket = home, .hash = hash, .slot = NULL};
    return 1;
}

void gb_index_lock(struct gb_index *index, uint64_t hash, struct gb_locked *locked)
{
    gb_steps_count(1, 0);
    unsigned spins = 0;
    while (try_lock_home(index, hash, locked) != 1) {
        gb_index_wait(&spins);
    }
}

bool gb_index_try_lock(struct gb_index *index, uint64_t hash, struct gb_locked *locked)
{
    int result;
    do {
        result = try_lock_home(index, hash, locked);
    } while (result < 0);
    return result == 1;
}

void gb_index_unlock(struct gb_locked *locked)
{
    gb_index_bucket_unlock(locked->bucket);
    gb_index_grow(locked->index, locked->hash);
}

/* ---- with the bucket lock ------------------------------------------------------------------- */

struct gb_item *gb_index_find_locked(struct gb_locked *locked, const void *key, size_t len)
{
    GB_DEV_ASSERT(gb_index_bucket_is_locked(locked->bucket));
    const struct gb_index *index = locked->index;
    const struct gb_index_query query = {index, key, len, locked->hash, GB_INDEX_KEY_LINES};
    for (struct gb_bucket *bucket = locked->bucket; bucket != NULL;
         bucket = gb_index_next(index, bucket)) {
        uint64_t value;
        const _Atomic uint64_t *slot = gb_index_search_bucket(&query, bucket, &value);
        if (slot != NULL) {
            locked->slot = &bucket->slots[slot - bucket->slots];
            return gb_index_item(index, value);
        }
    }
    locked->slot = NULL;
    return NULL;
}

bool gb_index_find_place_locked(struct gb_locked *locked, uint64_t place)
{
    GB_DEV_ASSERT(gb_index_bucket_is_locked(locked->bucket));
    GB_ASSERT(place != 0);
    for (struct gb_bucket *bucket = locked->bucket; bucket != NULL;
         bucket = gb_index_next(locked->index, bucket)) {
        for (unsigned i = 0; i < GB_BUCKET_SLOTS; i++) {
            if ((gb_index_slot(bucket, i) & GB_PLACE_MASK) == place) {
                locked->slot = &bucket->slots[i];
                return true;
            }
        }
    }
    locked->slot = NULL;
    return false;
}

struct gb_item *gb_index_item_locked(const struct gb_locked *locked)
{
    if (locked->slot == NULL) {
        return NULL;
    }
    return gb_index_item(locked->index, atomic_load_explicit(locked->slot, memory_order_relaxed));
}

/* The end of a chain: its last bucket, the preceding bucket (NULL: none), and the number of used
 * slots in the last bucket. */
struct chain_end {
    struct gb_bucket *bucket;
    struct gb_bucket *before;
    unsigned used;
};

static struct chain_end find_chain_end(const struct gb_index *index, struct gb_bucket *home)
{
    struct chain_end chain_end = {.bucket = home};
    for (;;) {
        struct gb_bucket *next = gb_index_next(index, chain_end.bucket);
        if (next == NULL) {
            break;
        }
        chain_end.before = chain_end.bucket;
        chain_end.bucket = next;
    }
    while (chain_end.used < GB_BUCKET_SLOTS &&
           gb_index_slot(chain_end.bucket, chain_end.used) != 0) {
        chain_end.used++;
    }
    return chain_end;
}

int gb_index_insert_locked(struct gb_locked *locked, uint64_t place)
{
    GB_DEV_ASSERT(gb_index_bucket_is_locked(locked->bucket));
    GB_ASSERT(place != 0 && (place & ~GB_PLACE_MASK) == 0);
    struct gb_index *index = locked->index;
    struct chain_end chain_end = find_chain_end(index, locked->bucket);
    uint64_t value = gb_index_marks(locked->hash) | place;
    if (chain_end.used == GB_BUCKET_SLOTS) {
        struct gb_bucket *node = gb_index_alloc_node(index);
        if (node == NULL) {
            return -ENOMEM;
        }
        locked->slot = &node->slots[0];
        gb_index_set_slot(locked->slot, value);
        gb_index_link(index, chain_end.bucket, node);
    } else {
        locked->slot = &chain_end.bucket->slots[chain_end.used];
        gb_index_set_slot(locked->slot, value);
    }
    (void)atomic_fetch_add_explicit(&gb_index_stripe(index, locked->hash)->count, 1,
                                    memory_order_relaxed);
    return 0;
}

void gb_index_replace_locked(struct gb_locked *locked, uint64_t place)
{
    GB_DEV_ASSERT(gb_index_bucket_is_locked(locked->bucket));
    GB_ASSERT(locked->slot != NULL && place != 0 && (place & ~GB_PLACE_MASK) == 0);
    uint64_t old = atomic_load_explicit(locked->slot, memory_order_relaxed);
    gb_index_set_slot(locked->slot, (old & ~GB_PLACE_MASK) | place);
}

void gb_index_remove_locked(struct gb_locked *locked)
{
    GB_DEV_ASSERT(gb_index_bucket_is_locked(locked->bucket));
    GB_ASSERT(locked->slot != NULL);
    struct gb_index *index = locked->index;
    /* Keep the chain dense: move its last entry into the hole, and free the last node if that
     * leaves it empty. */
    struct chain_end chain_end = find_chain_end(index, locked->bucket);
    GB_DEV_ASSERT(chain_end.used > 0);
    _Atomic uint64_t *last = &chain_end.bucket->slots[chain_end.used - 1];
    gb_index_set_slot(locked->slot, atomic_load_explicit(last, memory_order_relaxed));
    gb_index_set_slot(last, 0);
    if (chain_end.used == 1 && chain_end.before != NULL) {
        gb_index_link(index, chain_end.before, NULL);
        gb_index_free_node(index, chain_end.bucket);
    }
    locked->slot = NULL;
    (void)atomic_fetch_sub_explicit(&gb_index_stripe(index, locked->hash)->count, 1,
                                    memory_order_relaxed);
}
