/*
 * Opens, changes and saves a Redis hash, set or sorted set for one command. A small collection is
 * *compact*: one list of name-value pairs, which is read and rewritten whole (compact.h). Above 16
 * KiB it becomes *large*: a stack of *levels*, sorted lists of changes, of which a command reads
 * and writes little (large.h). The newest level is in the *root*, the object under the user's key,
 * and the older ones are separate objects, the *tables*. To *merge* levels is to combine them into
 * one.
 *
 * The functions here choose between the two forms, convert a collection that has grown, and enforce
 * the limits on its size. A level is sorted by the hashes of the members' names. So for a large
 * collection a command's arguments are sorted in the same way, and each level is searched in one
 * pass. Arguments with equal names then come together: HSET key f 1 g 2 f 3 makes one change to f,
 * which sets it to 3.
 *
 * Removing a member from a large collection normally adds an entry to the newest level. If a
 * command may remove most of the collection, those entries would be larger than the rest, so it
 * sets an *omission* instead: a filter with which all levels are merged without the removed
 * members.
 *
 * A command runs in an *attempt*, one try of its transaction. A failed allocation or read ends the
 * attempt, and the command is then repeated or fails. The functions that open, check or save return
 * false in that case, and also after they have written an error reply. collection.h describes how
 * commands use them.
 */
#include "server/redis/collection/collection.h"

#include <stdlib.h>

#include "base/assert.h"

#define COMPACT_MAX_BYTES (16 * GB_KIB)
/* The first read of a long value. It holds the header of a root, and usually the whole root. */
#define HEAD_BYTES        4096u
#define MEASURED_RANKS    1024u /* see gb_collection_remove_ranks */
#define HASH_BYTES        4u /* the name's hash, which an entry of a level has and a pair lacks */

/* The type is stored in the object's marks, a few bits that the engine keeps for the
 * application. */
static enum gb_redis_type type_of(const struct gb_collection *collection)
{
    return (enum gb_redis_type)collection->key.object.marks;
}

static bool refuse_invalid(struct gb_collection *collection)
{
    return gb_reply_error(collection->call, "ERR the stored value is not a valid %s",
                          gb_redis_type_name(type_of(collection)));
}

void gb_collection_init(struct gb_collection *out, struct gb_redis_call *call,
                        struct gb_txn_key *key, enum gb_redis_type type)
{
    *out = (struct gb_collection){
        .call = call, .key = {key, {.marks = (uint8_t)type}}, .compact.call = call};
}

/* Returns the first `len` bytes of the value, with GB_COMPACT_SPARE_BYTES after them, or NULL. */
static unsigned char *read_start(struct gb_collection *collection, size_t len, unsigned flags)
{
    struct gb_redis_call *call = collection->call;
    unsigned char *bytes = gb_txn_alloc(call->txn, &call->heap, len + GB_COMPACT_SPARE_BYTES);
    const struct gb_txn_range range = {0, len, flags};
    return gb_txn_read(call->txn, collection->key.handle, range, bytes) ? bytes : NULL;
}

/* Opens a large collection from the first `len` bytes of its root. If one of its tables is missing,
 * as after an eviction, the collection counts as empty. */
static bool open_large(struct gb_collection *out, unsigned char *bytes, size_t len)
{
    out->large = gb_large_create(out->call, &out->key);
    int rc = out->large != NULL ? gb_large_load(out->large, bytes, len) : -ENOMEM;
    if (rc == GOBLIN_OK) {
        out->count = out->large->totals.count;
    } else if (rc == GOBLIN_MISS) {
        gb_collection_close(out);
    }
    if (rc < 0) {
        return refuse_invalid(out);
    }
    return gb_txn_is_running(out->call->txn);
}

/* Opens the collection at argument `i`. Reads the object under the key whole if it has at most
 * `whole_max` bytes, or if that saves reads from the drive; otherwise only its start. The first
 * byte shows the form. A compact collection is always needed whole, so it may take a second
 * read. */
static bool open_key(struct gb_collection *out, struct gb_redis_call *call, size_t i,
                     enum gb_redis_type type, size_t whole_max)
{
    const struct gb_txn_object *object = &out->key.object;
    gb_collection_init(out, call, NULL, type);
    bool is_typed = gb_redis_find_typed(call, i, type, &out->key);
    if (!is_typed || !object->exists) {
        return is_typed;
    }
    const bool is_on_drive = object->is_stored && object->resident < object->size;
    whole_max = gb_max(whole_max, is_on_drive ? GB_LEVEL_READ_BYTES : 0);
    const size_t len = object->size <= whole_max ? object->size : HEAD_BYTES;
    const bool is_get = gb_redis_counts_reads(call);
    if (is_get) {
        gb_reply_note_read(call, &out->key, object->size);
    }
    unsigned char *bytes = read_start(out, len, is_get ? 0 : GOBLIN_GET_AUXILIARY);
    if (bytes != NULL && len > 0 && bytes[0] == GB_LEVELS_VERSION) {
        return open_large(out, bytes, len);
    }
    if (len < object->size) {
        gb_txn_free(call->txn, bytes);
        bytes = NULL;
        if (object->size <= GB_PAIRS_MAX_BYTES) {
            bytes = read_start(out, object->size, GOBLIN_GET_AUXILIARY);
        }
    }
    out->count = bytes != NULL ? gb_compact_load(&out->compact, type, bytes, object->size) : 0;
    if (out->count == 0) {
        return refuse_invalid(out);
    }
    return true;
}

bool gb_collection_open(struct gb_collection *out, struct gb_redis_call *call, size_t i,
                        enum gb_redis_type type)
{
    return open_key(out, call, i, type, COMPACT_MAX_BYTES);
}

bool gb_collection_open_all(struct gb_collection *out, struct gb_redis_call *call, size_t i,
                            enum gb_redis_type type)
{
    return open_key(out, call, i, type, GB_PAIRS_MAX_BYTES);
}

void gb_collection_close(struct gb_collection *collection)
{
    if (collection->large != NULL) {
        gb_large_destroy(collection->large);
    }
    gb_compact_close(&collection->compact);
    gb_collection_init(collection, collection->call, collection->key.handle, type_of(collection));
}

/* ---- changes -------------------------------------------------------------------------------- */

bool gb_collection_convert(struct gb_collection *collection, enum gb_large_use use)
{
    struct gb_txn *txn = collection->call->txn;
    struct gb_large *large = gb_large_create(collection->call, &collection->key);
    if (large == NULL) {
        return false;
    }
    const bool is_ordered =
        type_of(collection) == GB_REDIS_HASH && collection->count <= GB_LARGE_ORDERED_FIELDS;
    large->use = use;
    for (size_t i = 0;
         i < collection->compact.positions && large->refusal == 0 && gb_txn_is_running(txn); i++) {
        struct gb_member member = gb_collection_at(collection, i);
        if (member.name.data != NULL) {
            member.position = 0;
            if (is_ordered) {
                member.position = ++large->totals.last_serial;
            }
            gb_large_change(large, &(struct gb_member){.score = 0}, &member);
        }
    }
    collection->large = large;
    return gb_txn_is_running(txn);
}

/* Orders two numbers of the form hash << 32 | position by hash, by name, and then by position. */
static int compare_arguments(const void *left, const void *right, void *call)
{
    const uint64_t a = *(const uint64_t *)left;
    const uint64_t b = *(const uint64_t *)right;
    const int order = a >> 32 == b >> 32 ? gb_level_compare_names(gb_redis_arg(call, (uint32_t)a),
                                                                  gb_redis_arg(call, (uint32_t)b))
                                         : 0;
    return order != 0 ? order : gb_order_u64(a, b);
}

/* Sorts the arguments that name members into the order of a level. Lookups in that order pass each
 * level once, and meet equal names together. */
static bool sort_arguments(struct gb_collection *collection)
{
    struct gb_redis_call *call = collection->call;
    const size_t step = collection->arguments.step;
    const size_t count = (call->argc - collection->arguments.first + step - 1) / step;
    uint64_t *sorted = gb_txn_alloc(call->txn, &call->heap, count * sizeof(*sorted));
    if (sorted == NULL) {
        return false;
    }
    for (size_t n = 0, i = collection->arguments.first; n < count; n++, i += step) {
        sorted[n] = (uint64_t)gb_levels_hash(gb_redis_arg(call, i)) << 32 | i;
    }
    qsort_r(sorted, count, sizeof(*sorted), compare_arguments, call);
    collection->arguments.sorted = sorted;
    return true;
}

/* Returns the size that a large collection would have in the compact form, which starts with a
 * version byte. The limits refer to that size. */
static uint64_t compact_size_of(const struct gb_level_totals *totals)
{
    return 1 + totals->bytes[GB_BY_NAME] - (uint64_t)totals->count * HASH_BYTES;
}

/* Returns whether the command names this member, by a binary search of the sorted arguments. */
static bool is_argument(void *arg, struct goblin_slice name, uint64_t score_key)
{
    (void)score_key;
    const struct gb_collection *collection = arg;
    const uint64_t hash = gb_levels_hash(name);
    size_t low = 0;
    size_t high = collection->call->argc - collection->arguments.first;
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        const uint64_t sorted = collection->arguments.sorted[middle];
        int order = sorted >> 32 < hash ? -1 : 1;
        if (sorted >> 32 == hash) {
            order = gb_level_compare_names(gb_redis_arg(collection->call, (uint32_t)sorted), name);
        }
        if (order == 0) {
            return true;
        }
        if (order < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return false;
}

bool gb_collection_expect_arguments(struct gb_collection *collection, size_t first, size_t step)
{
    struct gb_redis_call *call = collection->call;
    const bool adds = (call->command->flags & GB_REDIS_CREATES) == GB_REDIS_CREATES;
    uint64_t bytes = 0;
    collection->arguments.first = first;
    collection->arguments.step = step;
    for (size_t i = first; i < call->argc; i++) {
        if (adds && (i - first) % step == 0 && call->argv[i].len > GB_LEVELS_NAME_MAX) {
            return gb_reply_error(call, "ERR member is too long: the limit is %u bytes",
                                  GB_LEVELS_NAME_MAX);
        }
        bytes += call->argv[i].len + 2;
    }
    /* The arguments alone exceed the longest compact value, so convert before the changes. */
    if (adds && collection->large == NULL && bytes > GB_PAIRS_MAX_BYTES &&
        gb_collection_convert(collection, GB_LARGE_CHANGES)) {
        gb_large_flush(collection->large);
        collection->large->opened = collection->large->totals;
    }
    struct gb_large *large = collection->large;
    if (large == NULL || first + step >= call->argc) {
        return true;
    }
    /* The command may remove most members, so only the remaining ones are written. */
    if (!adds && bytes >= compact_size_of(&large->totals) / 2) {
        GB_ASSERT(step == 1);
        large->omission = (struct gb_omission){is_argument, collection};
    }
    return sort_arguments(collection);
}

/* Records what all the arguments with the current name have done to that member, as one change. */
static void end_name(struct gb_collection *collection)
{
    const struct gb_member *stored = &collection->current.stored;
    const struct gb_member *latest = &collection->current.latest;
    const bool is_restored = type_of(collection) != GB_REDIS_HASH && stored->name.data != NULL &&
                             latest->name.data != NULL && stored->score == latest->score;
    if (latest->name.data != stored->name.data && !is_restored) {
        gb_large_change(collection->large, stored, latest);
    }
    collection->current = (struct gb_current_name){.name.data = NULL};
}

/* Makes `name` the current name and looks up its member, unless it is current already. */
static void begin_name(struct gb_collection *collection, struct goblin_slice name)
{
    struct gb_current_name *current = &collection->current;
    if (current->name.data == NULL || gb_level_compare_names(current->name, name) != 0) {
        end_name(collection);
        const struct gb_member stored = gb_collection_find(collection, name);
        *current = (struct gb_current_name){.name = name, .stored = stored, .latest = stored};
    }
}

/* Changes a member of a large collection. A change to the current name waits for end_name. */
static void change_large(struct gb_collection *collection, const struct gb_member *old,
                         struct gb_member member)
{
    if (collection->current.name.data != NULL) {
        collection->current.latest = member;
    } else {
        gb_large_change(collection->large, old, &member);
    }
}

size_t gb_collection_next_argument(struct gb_collection *collection)
{
    const size_t n = collection->arguments.taken++;
    size_t i = collection->arguments.first + n * collection->arguments.step;
    if (!gb_txn_is_running(collection->call->txn)) {
        return 0;
    }
    if (i >= collection->call->argc) {
        end_name(collection);
        return 0;
    }
    if (collection->arguments.sorted != NULL) {
        i = (uint32_t)collection->arguments.sorted[n];
        begin_name(collection, gb_redis_arg(collection->call, i));
    }
    collection->arguments.serial =
        (uint32_t)((i - collection->arguments.first) / collection->arguments.step);
    return i;
}

struct gb_member gb_collection_find(struct gb_collection *collection, struct goblin_slice name)
{
    struct gb_large *large = collection->large;
    if (large == NULL) {
        return gb_collection_at(collection, gb_compact_find(&collection->compact, name));
    }
    if (collection->current.name.data != NULL) {
        GB_DEV_ASSERT(gb_level_compare_names(collection->current.name, name) == 0);
        return collection->current.latest;
    }
    return gb_txn_is_running(collection->call->txn) ? gb_large_find(large, name)
                                                    : (struct gb_member){.score = 0};
}

/* Returns the *serial* of a new member: a number that keeps the order in which the fields of a hash
 * were inserted, or 0 if no order is kept. It follows from the argument's place in the command,
 * because the arguments are visited in a different order. */
static uint32_t take_serial(struct gb_collection *collection)
{
    struct gb_large *large = collection->large;
    if (type_of(collection) != GB_REDIS_HASH || collection->count >= GB_LARGE_ORDERED_FIELDS) {
        return 0;
    }
    const uint32_t serial = large->opened.last_serial + 1 + collection->arguments.serial;
    large->totals.last_serial = (uint32_t)gb_max(large->totals.last_serial, serial);
    return serial;
}

/* Returns about the bytes that a member takes. The transaction adds up the weights of its changes,
 * because a full store still accepts one that does not grow the data. */
static int64_t weight_of(const struct gb_collection *collection, const struct gb_member *member)
{
    const size_t value_len = type_of(collection) == GB_REDIS_HASH ? member->value.len : 0;
    return member->name.data != NULL ? (int64_t)(HASH_BYTES + 2 + member->name.len + value_len) : 0;
}

/* A very large transaction is committed in pieces. A set that gains members is then written early,
 * and one that only loses members late. If the set lists other keys, a kill between the pieces thus
 * leaves no key that the set misses. */
void gb_collection_set(struct gb_collection *collection, const struct gb_member *old,
                       struct gb_member member)
{
    const bool is_new = old->name.data == NULL;
    collection->call->txn->attempt.growth_bytes +=
        weight_of(collection, &member) - weight_of(collection, old);
    if (collection->large != NULL) {
        member.position = is_new ? take_serial(collection) : old->position;
        change_large(collection, old, member);
    } else {
        uint64_t bits = 0;
        unsigned char score[sizeof(bits)];
        memcpy(&bits, &member.score, sizeof(bits));
        gb_store_le64(score, member.score == 0 ? 0 : bits); /* a stored zero has no sign */
        if (type_of(collection) != GB_REDIS_HASH) {
            member.value = (struct goblin_slice){
                score, type_of(collection) == GB_REDIS_ZSET ? sizeof(score) : 0};
        }
        gb_compact_set(&collection->compact, is_new ? GB_COMPACT_NONE : old->position,
                       (struct gb_pair){member.name, member.value});
    }
    if (type_of(collection) != GB_REDIS_HASH) {
        gb_txn_set_order(collection->key.handle, GB_TXN_EARLY);
    }
    if (is_new) {
        collection->count++;
    }
    collection->is_changed = true;
}

bool gb_collection_remove(struct gb_collection *collection, const struct gb_member *member)
{
    if (member->name.data == NULL || collection->count == 0) {
        return false;
    }
    collection->call->txn->attempt.growth_bytes -= weight_of(collection, member);
    if (collection->large != NULL) {
        change_large(collection, member, (struct gb_member){.score = 0});
    } else {
        gb_compact_remove(&collection->compact, member->position);
    }
    if (type_of(collection) != GB_REDIS_HASH) {
        gb_txn_set_order(collection->key.handle, GB_TXN_LATE);
    }
    collection->count--;
    collection->is_changed = true;
    return true;
}

/* The first and the last member of a range in a sorted set. */
struct ends {
    struct gb_level_entry of[2];
};

static bool is_between(void *arg, struct goblin_slice name, uint64_t score_key)
{
    const struct ends *ends = arg;
    const struct gb_level_entry entry = {.key = score_key, .name = name};
    return gb_level_compare(&ends->of[0], &entry) <= 0 &&
           gb_level_compare(&entry, &ends->of[1]) <= 0;
}

/* Makes the next merge of levels leave out the members from rank `first` to `last`. */
static void omit_ranks(struct gb_collection *zset, size_t first, size_t last)
{
    struct gb_redis_call *call = zset->call;
    struct ends *ends = gb_txn_alloc(call->txn, &call->heap, sizeof(*ends));
    const struct gb_member *low = gb_collection_take(zset, first, &(size_t){1}, &call->heap);
    const struct gb_member *high = gb_collection_take(zset, last, &(size_t){1}, &call->heap);
    if (ends == NULL || low == NULL || high == NULL) {
        return;
    }
    ends->of[0] = (struct gb_level_entry){.key = gb_levels_key_of(low->score), .name = low->name};
    ends->of[1] = (struct gb_level_entry){.key = gb_levels_key_of(high->score), .name = high->name};
    zset->large->omission = (struct gb_omission){is_between, ends};
}

/* Returns whether the members of these ranks take at least half of a large sorted set's bytes. */
static bool takes_half_of_bytes(struct gb_collection *zset, size_t start, size_t end)
{
    const uint64_t half = zset->large->totals.bytes[GB_BY_SCORE] / 2;
    uint64_t bytes = 0;
    for (size_t i = start; i < end && bytes < half && gb_txn_is_running(zset->call->txn); i++) {
        const struct gb_level_entry entry = {.name = gb_collection_at(zset, i).name};
        bytes += gb_level_entry_size(GB_BY_SCORE, &entry);
    }
    return bytes > 0 && bytes >= half;
}

void gb_collection_remove_ranks(struct gb_collection *zset, size_t start, size_t end)
{
    /* A short range is not measured, because that walks it a second time. */
    if (zset->large != NULL && end - start >= gb_min(zset->count / 8, MEASURED_RANKS) &&
        takes_half_of_bytes(zset, start, end)) {
        omit_ranks(zset, start, end - 1);
    }
    for (size_t i = start; i < end && gb_txn_is_running(zset->call->txn); i++) {
        const struct gb_member member = gb_collection_at(zset, i);
        gb_collection_remove(zset, &member);
    }
}

/* ---- saving --------------------------------------------------------------------------------- */

/* Replies with an error and returns false if the collection has grown beyond the limit. One that is
 * above the limit already may still be changed if it does not grow. */
static bool check_growth(struct gb_collection *collection, uint64_t old_size, uint64_t size)
{
    struct gb_redis_call *call = collection->call;
    const size_t limit = gb_min(GB_COLLECTION_MAX_BYTES, call->redis->options.value_max_bytes);
    if (size > gb_max(limit, old_size)) {
        return gb_reply_error(call, "ERR the %s would exceed the limit of %zu bytes",
                              gb_redis_type_name(type_of(collection)), limit);
    }
    return true;
}

bool gb_collection_check_size(struct gb_collection *collection)
{
    const struct gb_large *large = collection->large;
    /* A merge of all levels must stay possible, and its result must fit into one object. */
    const uint64_t size = gb_large_plan_level(large, 0).size;
    if (size > GB_KV_BYTES_MAX / 2 &&
        large->totals.bytes[GB_BY_NAME] > large->opened.bytes[GB_BY_NAME] &&
        size > gb_txn_part_max_bytes(collection->call->txn)) {
        return gb_reply_error(collection->call,
                              "ERR the %s would exceed the cluster's longest value",
                              gb_redis_type_name(type_of(collection)));
    }
    return check_growth(collection, compact_size_of(&large->opened),
                        compact_size_of(&large->totals));
}

/* Saves a compact collection, and converts it if it is above COMPACT_MAX_BYTES. If a full store
 * refuses the table for that, a collection of up to GB_PAIRS_MAX_BYTES stays compact. */
static bool save_compact(struct gb_collection *collection)
{
    struct gb_txn *txn = collection->call->txn;
    struct gb_txn_object *object = &collection->key.object;
    const size_t size = gb_compact_arrange(&collection->compact, type_of(collection));
    GB_DEV_ASSERT(collection->count == collection->compact.count);
    if (!check_growth(collection, object->size, size)) {
        return false;
    }
    if (size > COMPACT_MAX_BYTES &&
        gb_collection_convert(collection,
                              size <= GB_PAIRS_MAX_BYTES ? GB_LARGE_CONVERTS : GB_LARGE_CHANGES)) {
        if (size <= object->size) {
            collection->large->opened = collection->large->totals;
        }
        gb_large_save(collection->large);
        if (collection->large->refusal == 0) {
            return true;
        }
    }
    unsigned char *bytes = gb_txn_alloc(txn, NULL, size);
    if (bytes != NULL) {
        gb_compact_encode(&collection->compact, bytes);
        gb_txn_put(txn, collection->key.handle,
                   (struct gb_bytes){.kind = GB_BYTES_OWNED, .data = bytes, .len = size}, object);
    }
    return bytes != NULL;
}

bool gb_collection_save(struct gb_collection *collection)
{
    struct gb_txn *txn = collection->call->txn;
    if (!collection->is_changed || !gb_txn_is_running(txn)) {
        return gb_txn_is_running(txn);
    }
    if (collection->count == 0) {
        gb_txn_delete(txn, collection->key.handle);
        return true;
    }
    if (collection->large == NULL) {
        return save_compact(collection);
    }
    GB_DEV_ASSERT(collection->count == collection->large->totals.count);
    if (!gb_collection_check_size(collection)) {
        return false;
    }
    gb_large_save(collection->large);
    return true;
}

bool gb_collection_copy(struct gb_redis_call *call, enum gb_redis_type type, struct gb_txn_key *to,
                        enum gb_large_use use)
{
    struct gb_collection collection;
    if (!gb_collection_open(&collection, call, 1, type)) {
        return false;
    }
    if (collection.large == NULL) {
        return gb_reply_error(call, "ERR no such key");
    }
    (void)gb_txn_stat(call->txn, to); /* so that the commit deletes the old tables of `to` */
    collection.key.handle = to;
    collection.large->use = use;
    gb_large_save(collection.large);
    return true;
}
