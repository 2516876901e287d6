/* The commands that only sets have. */
#include "base/clock.h"
#include "base/rng.h"
#include "server/redis/commands/commands.h"
#include "server/redis/core/collection.h"

static bool add_member(struct gb_collection *set, struct goblin_slice name)
{
    bool is_new = gb_collection_find(set, name) == GB_COLLECTION_NONE;
    if (is_new) {
        gb_collection_set(set, GB_COLLECTION_NONE, (struct gb_pair){name, GOBLIN_LITERAL("")});
    }
    return is_new;
}

static void run_sadd(struct gb_redis_call *call)
{
    struct gb_collection set;
    int64_t added = 0;
    if (!gb_collection_open(&set, call, 1, GB_REDIS_SET)) {
        return;
    }
    for (size_t i = 2; i < call->argc; i++) {
        added += add_member(&set, gb_redis_arg(call, i));
    }
    if (gb_collection_save(&set)) {
        gb_reply_integer(call, added);
    }
}

static void run_spop(struct gb_redis_call *call)
{
    struct gb_collection set;
    int64_t count = 1;
    if (call->argc > 3 ||
        (call->argc == 3 && (!gb_resp_parse_integer(gb_redis_arg(call, 2), &count) || count < 0))) {
        gb_reply_error(call, call->argc > 3 ? GB_REDIS_SYNTAX
                                            : "ERR value is out of range, must be positive");
        return;
    }
    if (!gb_collection_open(&set, call, 1, GB_REDIS_SET)) {
        return;
    }
    uint64_t left = gb_min((uint64_t)count, set.count);
    if (call->argc == 3) {
        gb_reply_set(call, left);
    } else if (left == 0) {
        gb_reply_null(call);
    }
    struct gb_rng rng;
    gb_rng_init(&rng, gb_clock_ns());
    for (size_t i = 0; left > 0; i++) {
        if (gb_rng_below(&rng, set.positions - i) < left) {
            gb_reply_bulk(call, gb_collection_at(&set, i).name);
            left -= gb_collection_remove(&set, i);
        }
    }
    gb_collection_save(&set);
}

static void run_smove(struct gb_redis_call *call)
{
    struct gb_collection from;
    struct gb_collection to = {.call = call};
    if (!gb_collection_open(&from, call, 1, GB_REDIS_SET) ||
        (from.count > 0 && !gb_collection_open(&to, call, 2, GB_REDIS_SET))) {
        return;
    }
    size_t position = gb_collection_find(&from, gb_redis_arg(call, 3));
    if (from.key.handle != to.key.handle && gb_collection_remove(&from, position)) {
        add_member(&to, gb_redis_arg(call, 3));
    }
    if (gb_collection_save(&to) && gb_collection_save(&from)) {
        gb_reply_integer(call, position != GB_COLLECTION_NONE);
    }
}

enum operation { UNION, INTERSECTION, DIFFERENCE };

static void apply(struct gb_collection *result, enum operation operation,
                  struct gb_collection *other)
{
    for (size_t i = 0; operation != INTERSECTION && i < other->count; i++) {
        const struct goblin_slice name = gb_collection_at(other, i).name;
        if (operation == UNION) {
            add_member(result, name);
        } else {
            gb_collection_remove(result, gb_collection_find(result, name));
        }
    }
    for (size_t i = 0; operation == INTERSECTION && result->count > 0 && i < result->positions;
         i++) {
        const struct goblin_slice name = gb_collection_at(result, i).name;
        if (name.data != NULL && gb_collection_find(other, name) == GB_COLLECTION_NONE) {
            gb_collection_remove(result, i);
        }
    }
}

/* Combines the sets from argument `first` on. */
static bool combine(struct gb_collection *result, struct gb_redis_call *call, size_t first)
{
    bool succeeds = gb_collection_open(result, call, first, GB_REDIS_SET);
    for (size_t i = first + 1; succeeds && i < call->argc; i++) {
        struct gb_collection other;
        succeeds = gb_txn_trim(call->txn) && gb_collection_open(&other, call, i, GB_REDIS_SET);
        if (succeeds) {
            apply(result, (enum operation)call->command->variant, &other);
            gb_collection_close(&other);
        }
    }
    return succeeds;
}

static void run_list(struct gb_redis_call *call)
{
    struct gb_collection set;
    if (!combine(&set, call, 1)) {
        return;
    }
    gb_reply_set(call, set.count);
    for (size_t i = 0; i < set.positions; i++) {
        const struct goblin_slice name = gb_collection_at(&set, i).name;
        if (name.data != NULL) {
            gb_reply_bulk(call, name);
        }
    }
}

static void run_store(struct gb_redis_call *call)
{
    struct gb_collection set;
    if (!combine(&set, call, 2)) {
        return;
    }
    set.key = (struct gb_redis_key){gb_redis_open(call, 1), {.marks = GB_REDIS_SET}};
    set.is_changed = true;
    if (gb_collection_save(&set)) {
        gb_reply_integer(call, (int64_t)set.count);
    }
}

const struct gb_redis_command gb_redis_set_commands[] = {
    {"sadd", run_sadd, -3, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 0},
    {"sdiff", run_list, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, DIFFERENCE},
    {"sdiffstore", run_store, -3, GB_REDIS_CREATES, GB_REDIS_ALL_KEYS, DIFFERENCE},
    {"sinter", run_list, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, INTERSECTION},
    {"sinterstore", run_store, -3, GB_REDIS_CREATES, GB_REDIS_ALL_KEYS, INTERSECTION},
    {"smembers", run_list, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, UNION},
    {"smove", run_smove, 4, GB_REDIS_CREATES, GB_REDIS_TWO_KEYS, 0},
    {"spop", run_spop, -2, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, 0},
    {"sunion", run_list, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, UNION},
    {"sunionstore", run_store, -3, GB_REDIS_CREATES, GB_REDIS_ALL_KEYS, UNION},
    {0},
};
