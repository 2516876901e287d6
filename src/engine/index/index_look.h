/*
 * The lock-free index lookup, as inline functions. index.c builds gb_index_find from them, and
 * get_small.c inlines them, because its hits must cost as little as possible.
 *
 * Saving instructions matters more here than usual. A get waits for two cache misses, the bucket
 * and then the item. The fewer instructions it has, the further the CPU's out-of-order window
 * reaches into the next get during those waits.
 */
#ifndef GB_ENGINE_INDEX_LOOK_H
#define GB_ENGINE_INDEX_LOOK_H

#include <string.h>

#ifdef __SSE2__
#include <immintrin.h>
#endif

#include "base/bits.h"
#include "engine/index/index_internal.h"

/* For functions that have several callers and are worth the code size in each. */
#define GB_ALWAYS_INLINE inline __attribute__((always_inline))

/* Cache lines of an item to prefetch: header, key and about 400 bytes of value for a reader; only
 * header and key for a writer that replaces the item. */
#define GB_INDEX_VALUE_LINES 8u
#define GB_INDEX_KEY_LINES   2u

/* ---- searching a bucket --------------------------------------------------------------------- */

/* Returns whether two keys of `len` bytes are equal. Keys of the usual lengths, 8 to 64 bytes, are
 * compared in 8-byte words, of which the last may overlap the previous one. */
static inline bool gb_index_look_equal(const unsigned char *a, const unsigned char *b, size_t len)
{
    if (len < 8 || len > 64) {
        return memcmp(a, b, len) == 0;
    }
    const unsigned char *last = a + len - 8;
    uint64_t differ = gb_load_le64(last) ^ gb_load_le64(b + len - 8);
    for (; a < last; a += 8, b += 8) {
        differ |= gb_load_le64(a) ^ gb_load_le64(b);
    }
    return differ == 0;
}

static inline bool gb_index_key_matches(const struct gb_item *item, const void *key, size_t len)
{
    return gb_item_key_len(item) == len && gb_index_look_equal(gb_item_key(item), key, len);
}

/* gb_index_match_tags returns a mask of the bucket's slots that have the tag of `hash`: bit 2 * i +
 * 2 for slot i. The mask is only a hint, since the caller loads a slot again before using it. The
 * SSE2 version may therefore use plain loads; an aligned 16-byte load can tear only between slots.
 * It needs fewer instructions, and was measured to serve a third more gets. Its helper
 * gb_index_match_pair compares the tags of two of the bucket's eight words. */
#if defined(__SSE2__) && !GB_TSAN
static inline __m128i gb_index_match_pair(const struct gb_bucket *bucket, unsigned pair,
                                          __m128i tag)
{
    __m128i words = _mm_load_si128((const __m128i *)(const void *)bucket + pair);
    return _mm_cmpeq_epi32(_mm_srli_epi64(words, GB_TAG_LOW), tag);
}

static inline unsigned gb_index_match_tags(const struct gb_bucket *bucket, uint64_t hash)
{
    const __m128i tag = _mm_set1_epi64x((long long)(hash >> GB_TAG_LOW));
    __m128i low =
        _mm_packs_epi32(gb_index_match_pair(bucket, 0, tag), gb_index_match_pair(bucket, 1, tag));
    __m128i high =
        _mm_packs_epi32(gb_index_match_pair(bucket, 2, tag), gb_index_match_pair(bucket, 3, tag));
    /* The mask has two bits per word. The low bit is the comparison of the tag; the high bit only
     * compares zeros. 0x5554 drops the high bits, and the bit of the bucket's version word. */
    return (unsigned)_mm_movemask_epi8(_mm_packs_epi16(low, high)) & 0x5554;
}
#else
static inline unsigned gb_index_match_tags(const struct gb_bucket *bucket, uint64_t hash)
{
    unsigned matches = 0;
    for (unsigned i = 0; i < GB_BUCKET_SLOTS; i++) {
        uint64_t tag = gb_index_slot(bucket, i) >> GB_TAG_LOW;
        /* Every lookup runs this loop, and a branch on the tag would be unpredictable. */
        unsigned match = tag == hash >> GB_TAG_LOW ? 1u : 0u;
        matches |= match << (2 * i + 2);
    }
    return matches;
}
#endif

/* Prefetches the first `lines` cache lines of the item in the slot contents `value`, except the
 * very first, which the caller reads next. The misses then overlap, instead of starting after the
 * key has been loaded and compared. */
static inline void gb_index_prefetch_lines(const struct gb_index *index, uint64_t value,
                                           unsigned lines)
{
    const char *item = (const char *)gb_index_item(index, value);
#pragma GCC unroll 8
    for (unsigned line = 1; line < lines; line++) {
        __builtin_prefetch(item + (size_t)line * 64);
    }
}

/* The arguments of one lookup. */
struct gb_index_query {
    const struct gb_index *index;
    const void *key;
    size_t len;
    uint64_t hash;
    unsigned lines; /* cache lines to prefetch of each candidate item */
};

/* Searches one bucket or node. Returns the key's slot and sets *value to the slot's contents, or
 * returns NULL. */
static GB_ALWAYS_INLINE const _Atomic uint64_t *gb_index_search_bucket(
    const struct gb_index_query *query, const struct gb_bucket *bucket, uint64_t *value)
{
    for (unsigned matches = gb_index_match_tags(bucket, query->hash); matches != 0;
         matches &= matches - 1) {
        const _Atomic uint64_t *slot = &bucket->slots[(unsigned)__builtin_ctz(matches) / 2 - 1];
        /* Acquire: pairs with gb_index_set_slot, so that the item's key is visible. The slot may be
         * 0: it may have been emptied meanwhile, and every empty slot matches a tag of 0. */
        *value = atomic_load_explicit(slot, memory_order_acquire);
        gb_index_prefetch_lines(query->index, *value, query->lines);
        if (*value != 0 &&
            gb_index_key_matches(gb_index_item(query->index, *value), query->key, query->len)) {
            return slot;
        }
    }
    return NULL;
}

/* ---- validating a lookup -------------------------------------------------------------------- */

/* Records the home bucket of `hash` and its word in `lookup`, and returns the number of buckets.
 * Acquire: pairs with the store in gb_index_bucket_unlock, so the chain and its items are at least
 * as new as the last writer left them. */
static inline uint64_t gb_index_begin_lookup(const struct gb_index *index, uint64_t hash,
                                             struct gb_glimpse *lookup)
{
    uint64_t buckets = atomic_load_explicit(&index->buckets, memory_order_acquire);
    lookup->bucket = &index->table[gb_index_home(buckets, hash)];
    lookup->version = atomic_load_explicit(&lookup->bucket->word, memory_order_acquire);
    return buckets;
}

/* Returns whether the bucket has not been locked or changed since gb_index_begin_lookup. */
static inline bool gb_index_unchanged_inline(const struct gb_glimpse *lookup)
{
    /* Pairs with the fence in gb_index_bucket_try_lock: a reader that has seen a store made under
     * the lock now sees the lock bit or a later version. */
    gb_index_fence_acquire();
    return atomic_load_explicit(&lookup->bucket->word, memory_order_relaxed) == lookup->version;
}

/* Returns whether a search that found nothing is a true miss: the bucket is unchanged and is still
 * the key's home. `buckets` is the result of gb_index_begin_lookup. A split that ended before the
 * word was read stored the new number of buckets before its unlock, so the load below sees that
 * number. */
static inline bool gb_index_confirm_miss(const struct gb_index *index, uint64_t hash,
                                         uint64_t buckets, const struct gb_glimpse *lookup)
{
    if (!gb_index_unchanged_inline(lookup)) {
        return false;
    }
    uint64_t now = atomic_load_explicit(&index->buckets, memory_order_relaxed);
    return now == buckets || &index->table[gb_index_home(now, hash)] == lookup->bucket;
}

/* ---- the complete lookup -------------------------------------------------------------------- */

/* Looks the key up when the first attempt of gb_index_find_inline is not enough: waits for a locked
 * bucket, searches the overflow nodes, and retries. It is out of line, in index.c, so that the fast
 * path keeps its variables in registers. */
const struct gb_item *gb_index_find_slow(const struct gb_index *index, uint64_t hash,
                                         const void *key, size_t len, struct gb_glimpse *lookup);

/* Does the same as gb_index_find. The fast path handles a hit in an unlocked home bucket, and a
 * miss in a bucket without overflow nodes. */
static GB_ALWAYS_INLINE const struct gb_item *gb_index_find_inline(const struct gb_index *index,
                                                                   uint64_t hash, const void *key,
                                                                   size_t len,
                                                                   struct gb_glimpse *lookup)
{
    const struct gb_index_query query = {index, key, len, hash, GB_INDEX_VALUE_LINES};
    uint64_t buckets = gb_index_begin_lookup(index, hash, lookup);
    if ((lookup->version & GB_WORD_LOCKED) == 0) {
        uint64_t value;
        if (gb_index_search_bucket(&query, lookup->bucket, &value) != NULL) {
            return gb_index_item(index, value);
        }
        if ((lookup->version & GB_WORD_NODE) == 0 &&
            gb_index_confirm_miss(index, hash, buckets, lookup)) {
            return NULL;
        }
    }
    return gb_index_find_slow(index, hash, key, len, lookup);
}

#endif
