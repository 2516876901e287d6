/*
 * Loads, changes and encodes a Redis hash, set or sorted set in the *compact* form, while one
 * command works on it. In that form the collection is a single stored value: a version byte, and
 * then one name-value *pair* for each member. A set's values are empty, and a sorted set's are
 * 8-byte scores.
 *
 * One command may name very many members, so it must not go through all pairs for each of them. The
 * pairs stay encoded in `bytes`, and each member has a *position* in the array `offsets`, which
 * points to its pair. Setting a member appends a new pair and redirects the offset. Removing one
 * sets its offset to 0, where no pair can begin. For example, removing the second of three members
 * turns the offsets {1, 9, 20} into {1, 0, 20}. At the end, gb_compact_arrange closes such gaps,
 * and gb_compact_encode copies the remaining pairs.
 *
 * The first few searches are linear. After that, a hash table (`slots`) finds positions by name.
 *
 * All memory belongs to the command's transaction. A failed allocation stops the transaction
 * (gb_txn_is_running becomes false), and its work is discarded, so the functions here report no
 * errors. compact.h describes each function.
 */
#include "server/redis/collection/compact.h"

#include <stdlib.h>

#include "base/assert.h"
#include "base/hash.h"
#include "server/redis/collection/level_cursor.h"

#define LINEAR_SEARCHES 4u   /* before the hash table is built; also limits the insertion sort */
#define SPARE_POSITIONS 16u  /* so that a few new members need no larger array */
#define SORTED_INTEGERS 512u /* Redis lists sets of up to this many integers in order */

static void *allocate(struct gb_compact *collection, size_t bytes)
{
    return gb_txn_alloc(collection->call->txn, &collection->call->heap, bytes);
}

size_t gb_compact_load(struct gb_compact *out, enum gb_redis_type type, unsigned char *bytes,
                       size_t len)
{
    out->bytes = bytes;
    out->len = len;
    out->capacity = len + GB_COMPACT_SPARE_BYTES;
    const struct goblin_slice encoded = {out->bytes, out->len};
    size_t value_len = type == GB_REDIS_ZSET ? sizeof(double) : 0;
    out->count = gb_pairs_count(encoded, type == GB_REDIS_HASH ? GB_PAIRS_ANY_VALUE : value_len);
    out->offsets_capacity = out->count + SPARE_POSITIONS;
    out->offsets = allocate(out, out->offsets_capacity * sizeof(uint32_t));
    if (out->count == 0 || out->offsets == NULL) {
        return 0;
    }
    struct gb_pair pair;
    for (size_t at = 1; at < out->len; at = gb_pairs_read(encoded, at, &pair)) {
        out->offsets[out->positions++] = (uint32_t)at;
    }
    return out->count;
}

static void drop_table(struct gb_compact *collection)
{
    gb_txn_free(collection->call->txn, collection->slots);
    collection->slots = NULL;
}

void gb_compact_close(struct gb_compact *collection)
{
    drop_table(collection);
    gb_txn_free(collection->call->txn, collection->offsets);
    gb_txn_free(collection->call->txn, collection->bytes);
    *collection = (struct gb_compact){.call = collection->call};
}

/* ---- members -------------------------------------------------------------------------------- */

/* Decodes the pair at an offset. For offset 0, a removed member, the name is NULL. */
static struct gb_pair pair_at(const struct gb_compact *collection, uint32_t offset)
{
    struct gb_pair pair = {};
    if (offset != 0) {
        (void)gb_pairs_read((struct goblin_slice){collection->bytes, collection->len}, offset,
                            &pair);
    }
    return pair;
}

struct gb_pair gb_compact_at(const struct gb_compact *collection, size_t position)
{
    return pair_at(collection,
                   position < collection->positions ? collection->offsets[position] : 0);
}

double gb_compact_score_of(struct gb_pair pair)
{
    uint64_t bits = pair.value.data != NULL ? gb_load_le64(pair.value.data) : 0;
    double score = 0;
    memcpy(&score, &bits, sizeof(score));
    return score;
}

static bool has_name(const struct gb_compact *collection, size_t position, struct goblin_slice name)
{
    const struct goblin_slice own = gb_compact_at(collection, position).name;
    return own.data != NULL && own.len == name.len && memcmp(own.data, name.data, name.len) == 0;
}

/* Returns the name's slot in the hash table, or the empty slot where it belongs, by linear probing.
 * A slot holds a position plus one, and 0 if it is empty. */
static uint32_t *find_slot(const struct gb_compact *collection, struct goblin_slice name)
{
    for (uint64_t at = gb_hash_bytes(name, (uintptr_t)collection->slots) >> 1;; at++) {
        uint32_t *slot = &collection->slots[at % collection->slot_count];
        if (*slot == 0 || has_name(collection, *slot - 1, name)) {
            return slot;
        }
    }
}

/* Builds the hash table. It has about one and a half slots for each position that `offsets` can
 * hold, so it never fills up. It is dropped when that array grows. */
static void build_table(struct gb_compact *collection)
{
    collection->slot_count = collection->offsets_capacity / 2 * 3 + 2;
    collection->slots = allocate(collection, collection->slot_count * sizeof(uint32_t));
    if (collection->slots == NULL) {
        return;
    }
    memset(collection->slots, 0, collection->slot_count * sizeof(uint32_t));
    for (uint32_t i = 0; i < collection->positions; i++) {
        const struct goblin_slice name = gb_compact_at(collection, i).name;
        if (name.data != NULL) {
            *find_slot(collection, name) = i + 1;
        }
    }
}

/* Returns the member's position, or GB_COMPACT_NONE. That is SIZE_MAX, which an empty slot's 0 less
 * one also yields. */
size_t gb_compact_find(struct gb_compact *collection, struct goblin_slice name)
{
    if (collection->slots == NULL && ++collection->searches > LINEAR_SEARCHES) {
        build_table(collection);
    }
    if (collection->slots != NULL) {
        return (size_t)*find_slot(collection, name) - 1;
    }
    for (size_t i = 0; i < collection->positions && gb_txn_is_running(collection->call->txn); i++) {
        if (has_name(collection, i, name)) {
            return i;
        }
    }
    return GB_COMPACT_NONE;
}

/* Returns a larger copy of an array, or after a failure the array itself. */
static void *grow(struct gb_compact *collection, void *array, size_t used, size_t bytes)
{
    void *grown = allocate(collection, bytes);
    if (grown != NULL && array != NULL) {
        memcpy(grown, array, used);
        gb_txn_free(collection->call->txn, array);
    }
    return grown != NULL ? grown : array;
}

void gb_compact_set(struct gb_compact *collection, size_t position, struct gb_pair pair)
{
    GB_ASSERT(pair.name.len <= GB_PAIRS_MAX_BYTES && pair.value.len <= GB_PAIRS_MAX_BYTES);
    const size_t start = gb_max(collection->len, 1);
    const size_t end = start + gb_pairs_size(&pair);
    if (end > UINT32_MAX) {
        gb_txn_fail(collection->call->txn, GB_TXN_ETOOLARGE);
    }
    if (end > collection->capacity) {
        collection->capacity = end + start / 4 + GB_COMPACT_SPARE_BYTES;
        collection->bytes = grow(collection, collection->bytes, start, collection->capacity);
    }
    if (collection->positions == collection->offsets_capacity) {
        drop_table(collection);
        collection->offsets_capacity += collection->positions / 2 + SPARE_POSITIONS;
        collection->offsets =
            grow(collection, collection->offsets, collection->positions * sizeof(uint32_t),
                 collection->offsets_capacity * sizeof(uint32_t));
    }
    if (!gb_txn_is_running(collection->call->txn)) {
        return;
    }
    if (position == GB_COMPACT_NONE) {
        position = collection->positions++;
        collection->count++;
        if (collection->slots != NULL) {
            *find_slot(collection, pair.name) = (uint32_t)position + 1;
        }
    }
    collection->len = start + gb_pairs_write(collection->bytes + start, &pair);
    collection->offsets[position] = (uint32_t)start;
    collection->changes++;
}

bool gb_compact_remove(struct gb_compact *collection, size_t position)
{
    bool exists = position < collection->positions && collection->offsets[position] != 0;
    if (exists) {
        collection->offsets[position] = 0;
        collection->count--;
    }
    return exists;
}

/* ---- saving --------------------------------------------------------------------------------- */

static int compare_scores(const void *left, const void *right, void *collection)
{
    const struct gb_pair a = pair_at(collection, *(const uint32_t *)left);
    const struct gb_pair b = pair_at(collection, *(const uint32_t *)right);
    int order = gb_order_double(gb_compact_score_of(a), gb_compact_score_of(b));
    return order != 0 ? order : gb_level_compare_names(a.name, b.name);
}

static int compare_integers(const void *left, const void *right, void *collection)
{
    int64_t a = 0;
    int64_t b = 0;
    (void)gb_resp_parse_integer(pair_at(collection, *(const uint32_t *)left).name, &a);
    (void)gb_resp_parse_integer(pair_at(collection, *(const uint32_t *)right).name, &b);
    return gb_order_i64(a, b);
}

/* Sorts a sorted set after a few changes. Takes linear time for each member that is out of
 * place. */
static void sort_by_insertion(struct gb_compact *zset)
{
    for (size_t i = 1; i < zset->count; i++) {
        const uint32_t offset = zset->offsets[i];
        size_t at = i;
        for (; at > 0 && compare_scores(&zset->offsets[at - 1], &offset, zset) > 0; at--) {
            zset->offsets[at] = zset->offsets[at - 1];
        }
        zset->offsets[at] = offset;
    }
}

/* Closes the gaps, sorts a sorted set by score and a small set of integers by value, and returns
 * the encoded size with the version byte. */
size_t gb_compact_arrange(struct gb_compact *collection, enum gb_redis_type type)
{
    bool are_integers = type == GB_REDIS_SET && collection->count <= SORTED_INTEGERS;
    size_t size = 1;
    drop_table(collection);
    for (size_t i = 0, kept = 0; i < collection->positions; i++) {
        const struct gb_pair pair = gb_compact_at(collection, i);
        if (pair.name.data != NULL) {
            collection->offsets[kept++] = collection->offsets[i];
            size += gb_pairs_size(&pair);
            are_integers = are_integers && gb_resp_parse_integer(pair.name, &(int64_t){});
        }
    }
    collection->positions = collection->count;
    if (type == GB_REDIS_ZSET && collection->changes <= LINEAR_SEARCHES) {
        sort_by_insertion(collection);
    } else if (are_integers || type == GB_REDIS_ZSET) {
        qsort_r(collection->offsets, collection->count, sizeof(uint32_t),
                are_integers ? compare_integers : compare_scores, collection);
    }
    return size;
}

void gb_compact_encode(const struct gb_compact *collection, unsigned char *to)
{
    GB_DEV_ASSERT(collection->positions == collection->count);
    *to++ = GB_PAIRS_VERSION;
    for (size_t i = 0; i < collection->count; i++) {
        const struct gb_pair pair = gb_compact_at(collection, i);
        to += gb_pairs_write(to, &pair);
    }
}
