/* Reads, changes and stores collections. collection.h describes the method. */
#include "server/redis/core/collection.h"

#include <stdlib.h>

#include "base/hash.h"

#define LINEAR_SEARCHES 4u
#define SPARE_BYTES     1024u /* so that a small change needs no second buffer */
#define SPARE_POSITIONS 16u
#define SORTED_INTEGERS 512u /* Redis lists sets of up to this many integers in order */

static void *allocate(struct gb_collection *collection, size_t bytes)
{
    return gb_txn_alloc(collection->call->txn, &collection->call->heap, bytes);
}

static bool refuse_invalid(struct gb_redis_call *call, enum gb_redis_type type)
{
    return gb_reply_error(call, "ERR the stored value is not a valid %s", gb_redis_type_name(type));
}

bool gb_collection_open(struct gb_collection *out, struct gb_redis_call *call, size_t i,
                        enum gb_redis_type type)
{
    *out = (struct gb_collection){.call = call};
    bool is_typed = gb_redis_find_typed(call, i, type, &out->key);
    if (!is_typed || !out->key.object.exists) {
        return is_typed;
    }
    if (out->key.object.size > GB_PAIRS_MAX_BYTES) {
        return refuse_invalid(call, type);
    }
    out->len = out->key.object.size;
    out->capacity = out->len + SPARE_BYTES;
    out->bytes = allocate(out, out->capacity);
    unsigned flags = (call->command->flags & GB_REDIS_READS) != 0 ? 0 : GOBLIN_GET_AUXILIARY;
    if (flags == 0) {
        gb_reply_note_read(call->reply, &out->key.object, out->len);
    }
    if (!gb_txn_read(call->txn, out->key.handle, (struct gb_txn_range){0, out->len, flags},
                     out->bytes)) {
        return false;
    }
    const struct goblin_slice encoded = {out->bytes, out->len};
    size_t value_len = type == GB_REDIS_ZSET ? sizeof(double) : 0;
    out->count = gb_pairs_count(encoded, type == GB_REDIS_HASH ? GB_PAIRS_ANY_VALUE : value_len);
    out->offsets_capacity = out->count + SPARE_POSITIONS;
    out->offsets = allocate(out, out->offsets_capacity * sizeof(uint32_t));
    if (out->count == 0 || out->offsets == NULL) {
        return refuse_invalid(call, type);
    }
    struct gb_pair pair;
    for (size_t at = 1; at < out->len; at = gb_pairs_read(encoded, at, &pair)) {
        out->offsets[out->positions++] = (uint32_t)at;
    }
    return true;
}

static void drop_table(struct gb_collection *collection)
{
    gb_txn_free(collection->call->txn, collection->slots);
    collection->slots = NULL;
}

void gb_collection_close(struct gb_collection *collection)
{
    drop_table(collection);
    gb_txn_free(collection->call->txn, collection->offsets);
    gb_txn_free(collection->call->txn, collection->bytes);
    *collection = (struct gb_collection){.call = collection->call};
}

/* ---- members -------------------------------------------------------------------------------- */

static struct gb_pair pair_at(const struct gb_collection *collection, uint32_t offset)
{
    struct gb_pair pair = {{0}, {0}};
    if (offset != 0) {
        (void)gb_pairs_read((struct goblin_slice){collection->bytes, collection->len}, offset,
                            &pair);
    }
    return pair;
}

struct gb_pair gb_collection_at(const struct gb_collection *collection, size_t position)
{
    return pair_at(collection,
                   position < collection->positions ? collection->offsets[position] : 0);
}

static double score_of(struct gb_pair pair)
{
    uint64_t bits = pair.value.data != NULL ? gb_load_le64(pair.value.data) : 0;
    double score = 0;
    memcpy(&score, &bits, sizeof(score));
    return score;
}

double gb_collection_score(const struct gb_collection *collection, size_t position)
{
    return score_of(gb_collection_at(collection, position));
}

static bool has_name(const struct gb_collection *collection, size_t position,
                     struct goblin_slice name)
{
    const struct goblin_slice own = gb_collection_at(collection, position).name;
    return own.data != NULL && own.len == name.len && memcmp(own.data, name.data, name.len) == 0;
}

static uint32_t *find_slot(const struct gb_collection *collection, struct goblin_slice name)
{
    for (uint64_t at = gb_hash_bytes(name, (uintptr_t)collection->slots) >> 1;; at++) {
        uint32_t *slot = &collection->slots[at % collection->slot_count];
        if (*slot == 0 || has_name(collection, *slot - 1, name)) {
            return slot;
        }
    }
}

static void build_table(struct gb_collection *collection)
{
    collection->slot_count = collection->offsets_capacity / 2 * 3 + 2;
    collection->slots = allocate(collection, collection->slot_count * sizeof(uint32_t));
    if (collection->slots == NULL) {
        return;
    }
    memset(collection->slots, 0, collection->slot_count * sizeof(uint32_t));
    for (uint32_t i = 0; i < collection->positions; i++) {
        const struct goblin_slice name = gb_collection_at(collection, i).name;
        if (name.data != NULL) {
            *find_slot(collection, name) = i + 1;
        }
    }
}

size_t gb_collection_find(struct gb_collection *collection, struct goblin_slice name)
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
    return GB_COLLECTION_NONE;
}

/* Returns a larger copy of an array, or after a failure the array itself. */
static void *grow(struct gb_collection *collection, void *array, size_t used, size_t bytes)
{
    void *grown = allocate(collection, bytes);
    if (grown != NULL && array != NULL) {
        memcpy(grown, array, used);
        gb_txn_free(collection->call->txn, array);
    }
    return grown != NULL ? grown : array;
}

void gb_collection_set(struct gb_collection *collection, size_t position, struct gb_pair pair)
{
    /* One byte beyond the limit is enough for the save to refuse it. */
    pair.name.len = gb_min(pair.name.len, GB_PAIRS_MAX_BYTES);
    pair.value.len = gb_min(pair.value.len, GB_PAIRS_MAX_BYTES);
    const size_t start = gb_max(collection->len, 1);
    const size_t end = start + gb_pairs_size(&pair);
    if (end > UINT32_MAX) {
        gb_txn_fail(collection->call->txn, GB_TXN_ETOOLARGE);
    }
    if (end > collection->capacity) {
        collection->capacity = end + start / 4 + SPARE_BYTES;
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
    if (position == GB_COLLECTION_NONE) {
        position = collection->positions++;
        collection->count++;
        if (collection->slots != NULL) {
            *find_slot(collection, pair.name) = (uint32_t)position + 1;
        }
    }
    collection->len = start + gb_pairs_write(collection->bytes + start, &pair);
    collection->offsets[position] = (uint32_t)start;
    collection->is_changed = true;
}

bool gb_collection_remove(struct gb_collection *collection, size_t position)
{
    bool exists = position < collection->positions && collection->offsets[position] != 0;
    if (exists) {
        collection->offsets[position] = 0;
        collection->count--;
        collection->is_changed = true;
    }
    return exists;
}

/* ---- saving --------------------------------------------------------------------------------- */

int gb_collection_compare(struct goblin_slice a, struct goblin_slice b)
{
    int order = a.len > 0 && b.len > 0 ? memcmp(a.data, b.data, gb_min(a.len, b.len)) : 0;
    return order != 0 ? order : (a.len > b.len) - (a.len < b.len);
}

static int compare_scores(const void *left, const void *right, void *collection)
{
    const struct gb_pair a = pair_at(collection, *(const uint32_t *)left);
    const struct gb_pair b = pair_at(collection, *(const uint32_t *)right);
    int order = (score_of(a) > score_of(b)) - (score_of(a) < score_of(b));
    return order != 0 ? order : gb_collection_compare(a.name, b.name);
}

static int compare_integers(const void *left, const void *right, void *collection)
{
    int64_t a = 0;
    int64_t b = 0;
    (void)gb_resp_parse_integer(pair_at(collection, *(const uint32_t *)left).name, &a);
    (void)gb_resp_parse_integer(pair_at(collection, *(const uint32_t *)right).name, &b);
    return (a > b) - (a < b);
}

/* Closes the gaps, puts the members in their stored order, and returns their encoded size. */
static size_t arrange(struct gb_collection *collection)
{
    const uint8_t type = collection->key.object.marks;
    bool are_integers = type == GB_REDIS_SET && collection->count <= SORTED_INTEGERS;
    size_t size = 1;
    drop_table(collection);
    for (size_t i = 0, kept = 0; i < collection->positions; i++) {
        const struct gb_pair pair = gb_collection_at(collection, i);
        if (pair.name.data != NULL) {
            collection->offsets[kept++] = collection->offsets[i];
            size += gb_pairs_size(&pair);
            are_integers = are_integers && gb_resp_parse_integer(pair.name, &(int64_t){0});
        }
    }
    collection->positions = collection->count;
    if (are_integers || type == GB_REDIS_ZSET) {
        qsort_r(collection->offsets, collection->count, sizeof(uint32_t),
                are_integers ? compare_integers : compare_scores, collection);
    }
    return size;
}

bool gb_collection_save(struct gb_collection *collection)
{
    struct gb_redis_call *call = collection->call;
    if (collection->is_changed && collection->count == 0) {
        gb_txn_delete(call->txn, collection->key.handle);
    }
    if (!collection->is_changed || collection->count == 0) {
        return true;
    }
    size_t size = arrange(collection);
    size_t limit = gb_min(GB_PAIRS_MAX_BYTES, call->redis->options.value_max_bytes);
    if (size > limit && size > collection->key.object.size) {
        return gb_reply_error(call, "ERR the %s would exceed the limit of %zu bytes",
                              gb_redis_type_name(collection->key.object.marks), limit);
    }
    unsigned char *bytes = gb_txn_alloc(call->txn, NULL, size);
    if (bytes == NULL) {
        return false;
    }
    bytes[0] = GB_PAIRS_VERSION;
    for (size_t i = 0, at = 1; i < collection->count; i++) {
        const struct gb_pair pair = gb_collection_at(collection, i);
        at += gb_pairs_write(bytes + at, &pair);
    }
    gb_txn_put(call->txn, collection->key.handle,
               (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = bytes, .len = size},
               &collection->key.object);
    return true;
}
