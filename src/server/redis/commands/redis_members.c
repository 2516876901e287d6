/* The commands that work alike on hashes, sets and sorted sets. Their variant is the type. */
#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"

static bool open_collection(struct gb_collection *out, struct gb_redis_call *call)
{
    return gb_collection_open(out, call, 1, (enum gb_redis_type)call->command->variant);
}

static void run_count(struct gb_redis_call *call)
{
    struct gb_collection collection;
    if (open_collection(&collection, call)) {
        gb_reply_integer(call, (int64_t)collection.count);
    }
}

static void run_remove(struct gb_redis_call *call)
{
    struct gb_collection collection;
    int64_t removed = 0;
    if (!open_collection(&collection, call) || !gb_collection_expect_arguments(&collection, 2, 1)) {
        return;
    }
    for (size_t i = 0; (i = gb_collection_next_argument(&collection)) != 0;) {
        const struct gb_member member = gb_collection_find(&collection, gb_redis_arg(call, i));
        if (gb_collection_remove(&collection, &member)) {
            removed++;
        }
    }
    if (gb_collection_save(&collection)) {
        gb_reply_integer(call, removed);
    }
}

/* Replies for each named member; in an array if the command takes any number of them. */
static void look_up(struct gb_redis_call *call,
                    void (*reply)(struct gb_collection *collection, struct gb_member member))
{
    struct gb_collection collection;
    if (!open_collection(&collection, call)) {
        return;
    }
    if (call->command->arity < 0) {
        gb_reply_array(call, call->argc - 2);
    }
    for (size_t i = 2; i < call->argc; i++) {
        reply(&collection, gb_collection_find(&collection, gb_redis_arg(call, i)));
    }
}

static void reply_presence(struct gb_collection *collection, struct gb_member member)
{
    gb_reply_integer(collection->call, member.name.data != NULL);
}

static void reply_length(struct gb_collection *collection, struct gb_member member)
{
    gb_reply_integer(collection->call, (int64_t)member.value.len);
}

static void reply_value(struct gb_collection *collection, struct gb_member member)
{
    if (member.name.data == NULL) {
        gb_reply_null(collection->call);
    } else if (collection->key.object.marks == GB_REDIS_ZSET) {
        gb_reply_score(collection->call, member.score);
    } else {
        gb_collection_reply_value(collection->call, &member);
    }
}

static void run_has(struct gb_redis_call *call)
{
    look_up(call, reply_presence);
}

static void run_length(struct gb_redis_call *call)
{
    look_up(call, reply_length);
}

static void run_value(struct gb_redis_call *call)
{
    look_up(call, reply_value);
}

const struct gb_redis_command gb_redis_member_commands[] = {
    {"hdel", run_remove, -3, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, GB_REDIS_HASH},
    {"hexists", run_has, 3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_HASH},
    {"hget", run_value, 3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_HASH},
    {"hlen", run_count, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_HASH},
    {"hmget", run_value, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_HASH},
    {"hstrlen", run_length, 3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_HASH},
    {"scard", run_count, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_SET},
    {"sismember", run_has, 3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_SET},
    {"smismember", run_has, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_SET},
    {"srem", run_remove, -3, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, GB_REDIS_SET},
    {"zcard", run_count, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_ZSET},
    {"zmscore", run_value, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_ZSET},
    {"zrem", run_remove, -3, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, GB_REDIS_ZSET},
    {"zscore", run_value, 3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_ZSET},
    {},
};
