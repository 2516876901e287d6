/* The commands that set and list the fields of hashes. */
#include "server/redis/commands/commands.h"
#include "server/redis/core/collection.h"

enum { HSET, HSETNX, HMSET };

static void run_hset(struct gb_redis_call *call)
{
    struct gb_collection hash;
    if (call->argc % 2 != 0) {
        gb_reply_wrong_arity(call);
        return;
    }
    if (!gb_collection_open(&hash, call, 1, GB_REDIS_HASH)) {
        return;
    }
    size_t before = hash.count;
    for (size_t i = 2; i < call->argc; i += 2) {
        const struct gb_pair pair = {gb_redis_arg(call, i), gb_redis_arg(call, i + 1)};
        size_t position = gb_collection_find(&hash, pair.name);
        if (position == GB_COLLECTION_NONE || call->command->variant != HSETNX) {
            gb_collection_set(&hash, position, pair);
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

enum { NAMES = 1, VALUES = 2 };

static void run_list(struct gb_redis_call *call)
{
    const int parts = call->command->variant;
    struct gb_collection hash;
    if (!gb_collection_open(&hash, call, 1, GB_REDIS_HASH)) {
        return;
    }
    (parts == (NAMES | VALUES) ? gb_reply_map : gb_reply_array)(call, hash.count);
    for (size_t i = 0; i < hash.count; i++) {
        const struct gb_pair pair = gb_collection_at(&hash, i);
        if ((parts & NAMES) != 0) {
            gb_reply_bulk(call, pair.name);
        }
        if ((parts & VALUES) != 0) {
            gb_reply_bulk(call, pair.value);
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
    {0},
};
