/* The commands that only sets have. */
#include "base/clock.h"
#include "base/rng.h"
#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"

#define FEW_MEMBERS 1024u

static bool add_member(struct gb_collection *set, struct goblin_slice name)
{
    const struct gb_member old = gb_collection_find(set, name);
    const bool is_new = old.name.data == NULL;
    if (is_new) {
        gb_collection_set(set, &old, (struct gb_member){.name = name});
    }
    return is_new;
}

static void run_sadd(struct gb_redis_call *call)
{
    struct gb_collection set;
    int64_t added = 0;
    if (!gb_collection_open(&set, call, 1, GB_REDIS_SET) ||
        !gb_collection_expect_arguments(&set, 2, 1)) {
        return;
    }
    for (size_t i = 0; (i = gb_collection_next_argument(&set)) != 0;) {
        if (add_member(&set, gb_redis_arg(call, i))) {
            added++;
        }
    }
    if (gb_collection_save(&set)) {
        gb_reply_integer(call, added);
    }
}

static void reply_all(struct gb_collection *set)
{
    for (size_t i = 0; i < set->count && gb_txn_is_running(set->call->txn); i++) {
        gb_reply_bulk(set->call, gb_collection_at(set, i).name);
    }
}

static void pop_rank(struct gb_collection *set, size_t rank)
{
    const struct gb_member member = gb_collection_at(set, rank);
    gb_reply_bulk(set->call, member.name);
    gb_collection_remove(set, &member);
}

/* Draws each rank among those that remain, and keeps the drawn ones sorted. */
static void pop_few(struct gb_collection *set, size_t count, struct gb_rng *rng)
{
    uint32_t ranks[FEW_MEMBERS];
    for (size_t drawn = 0; drawn < count; drawn++) {
        const size_t draw = gb_rng_below(rng, set->count - drawn);
        size_t at = drawn;
        for (; at > 0 && ranks[at - 1] >= draw + at; at--) {
            ranks[at] = ranks[at - 1];
        }
        ranks[at] = (uint32_t)(draw + at);
    }
    for (size_t i = 0; i < count; i++) {
        pop_rank(set, ranks[i]);
    }
}

/* Takes each member with the chance that leaves all choices equally likely. */
static void pop_many(struct gb_collection *set, size_t count, struct gb_rng *rng)
{
    for (size_t rank = 0, total = set->count; count > 0 && gb_txn_is_running(set->call->txn);
         rank++) {
        if (gb_rng_below(rng, total - rank) < count) {
            pop_rank(set, rank);
            count--;
        }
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
    if (left == set.count && left > 0) {
        reply_all(&set);
        gb_txn_set_order(set.key.handle, GB_TXN_LATE);
        gb_txn_delete(call->txn, set.key.handle);
        return;
    }
    struct gb_rng rng;
    gb_rng_init(&rng, gb_clock_ns());
    if (left <= FEW_MEMBERS) {
        pop_few(&set, left, &rng);
    } else {
        pop_many(&set, left, &rng);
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
    const struct gb_member member = gb_collection_find(&from, gb_redis_arg(call, 3));
    if (from.key.handle != to.key.handle && gb_collection_remove(&from, &member)) {
        add_member(&to, gb_redis_arg(call, 3));
    }
    if (gb_collection_save(&to) && gb_collection_save(&from)) {
        gb_reply_integer(call, member.name.data != NULL);
    }
}

static void run_smembers(struct gb_redis_call *call)
{
    struct gb_collection set;
    if (gb_collection_open_all(&set, call, 1, GB_REDIS_SET)) {
        gb_reply_set(call, set.count);
        reply_all(&set);
    }
}

const struct gb_redis_command gb_redis_set_commands[] = {
    {"sadd", run_sadd, -3, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 0},
    {"smembers", run_smembers, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, 0},
    {"smove", run_smove, 4, GB_REDIS_CREATES, GB_REDIS_TWO_KEYS, 0},
    {"spop", run_spop, -2, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, 0},
    {},
};
