/* The commands that set and list the fields of hashes. */
#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"

enum { HSET, HSETNX, HMSET };

static void run_hset(struct gb_redis_call *call)
{
    struct gb_collection hash;
    if (call->argc % 2 != 0) {
        gb_reply_wrong_arity(call);
        return;
    }
    if (!gb_collection_open(&hash, call, 1, GB_REDIS_HASH) ||
        !gb_collection_expect_arguments(&hash, 2, 2)) {
        return;
    }
    size_t before = hash.count;
    for (size_t i = 0; (i = gb_collection_next_argument(&hash)) != 0;) {
        const struct gb_member field = {.name = gb_redis_arg(call, i),
                                        .value = gb_redis_arg(call, i + 1)};
        const struct gb_member old = gb_collection_find(&hash, field.name);
        if (old.name.data == NULL || call->command->variant != HSETNX) {
            gb_collection_set(&hash, &old, field);
        }
    }
    if (!gb_collection_save(&hash)) {
        return;
    }
    if (call->command->variant == HMSET) {
        gb_reply_ok(call);
    } else {
        gb_reply_integer(call, (int64_t)(hash.count - before));
    }
}

/* Sorts the positions of fields by their serials, a byte of those at a time. */
static void sort_by_serial(uint16_t *order, const struct gb_member *fields, size_t count)
{
    size_t bits = 0;
    for (size_t i = 0; i < count; i++) {
        order[i] = (uint16_t)i;
        bits |= fields[i].position;
    }
    for (unsigned shift = 0; (uint64_t)bits >> shift != 0; shift += 8) {
        uint16_t starts[257] = {};
        uint16_t before[GB_LARGE_ORDERED_FIELDS];
        memcpy(before, order, count * sizeof(*order));
        for (size_t i = 0; i < count; i++) {
            starts[(fields[i].position >> shift & 0xff) + 1]++;
        }
        for (size_t i = 1; i < 256; i++) {
            starts[i] += starts[i - 1];
        }
        for (size_t i = 0; i < count; i++) {
            order[starts[fields[before[i]].position >> shift & 0xff]++] = before[i];
        }
    }
}

/* Returns the fields of a large hash and their order of insertion, or NULL if it keeps none. */
static const struct gb_member *order_fields(struct gb_collection *hash, uint16_t *order)
{
    size_t count = hash->count;
    if (hash->large == NULL || count > GB_LARGE_ORDERED_FIELDS) {
        return NULL;
    }
    struct gb_member *fields = gb_collection_take(hash, 0, &count, &hash->call->heap);
    if (fields == NULL || count < hash->count) {
        return NULL;
    }
    sort_by_serial(order, fields, count);
    return fields;
}

enum { NAMES = 1, VALUES = 2 };

static void run_list(struct gb_redis_call *call)
{
    const int parts = call->command->variant;
    struct gb_collection hash;
    if (!gb_collection_open_all(&hash, call, 1, GB_REDIS_HASH)) {
        return;
    }
    if (parts == (NAMES | VALUES)) {
        gb_reply_map(call, hash.count);
    } else {
        gb_reply_array(call, hash.count);
    }
    uint16_t order[GB_LARGE_ORDERED_FIELDS] = {};
    const struct gb_member *ordered = order_fields(&hash, order);
    for (size_t i = 0; i < hash.count && gb_txn_is_running(call->txn); i++) {
        const struct gb_member field =
            ordered != NULL ? ordered[order[i]] : gb_collection_at(&hash, i);
        if ((parts & NAMES) != 0) {
            gb_reply_bulk(call, field.name);
        }
        if ((parts & VALUES) != 0) {
            gb_collection_reply_value(call, &field);
        }
    }
}

const struct gb_redis_command gb_redis_hash_commands[] = {
    {"hgetall", run_list, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, NAMES | VALUES},
    {"hkeys", run_list, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, NAMES},
    {"hmset", run_hset, -4, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, HMSET},
    {"hset", run_hset, -4, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, HSET},
    {"hsetnx", run_hset, 4, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, HSETNX},
    {"hvals", run_list, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, VALUES},
    {},
};
