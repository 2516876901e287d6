/* The commands that set the scores of a sorted set, and find a member's rank. */
#include <math.h>

#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"

enum { NX = 1, XX = 2, GT = 4, LT = 8, CH = 16, INCR = 32 };

/* Checks all arguments of ZADD. Sets *first to that of the first score. */
static bool parse_zadd(struct gb_redis_call *call, unsigned *options, size_t *first)
{
    static const char *const words[] = {"nx", "xx", "gt", "lt", "ch", "incr", NULL};
    for (; *first < call->argc; ++*first) {
        const int found = gb_redis_arg_among(call, *first, words);
        if (found < 0) {
            break;
        }
        *options |= 1u << found;
    }
    size_t left = call->argc - *first;
    if (left == 0 || left % 2 != 0) {
        return gb_reply_error(call, GB_REDIS_SYNTAX);
    }
    if ((*options & (NX | XX)) == (NX | XX)) {
        return gb_reply_error(call, "ERR XX and NX options at the same time are not compatible");
    }
    if (__builtin_popcount(*options & (NX | GT | LT)) > 1) {
        return gb_reply_error(call,
                              "ERR GT, LT, and/or NX options at the same time are not compatible");
    }
    if ((*options & INCR) != 0 && left > 2) {
        return gb_reply_error(call, "ERR INCR option supports a single increment-element pair");
    }
    for (size_t i = *first; i < call->argc; i += 2) {
        if (!gb_resp_parse_score(gb_redis_arg(call, i), &(double){})) {
            return gb_reply_error(call, GB_REDIS_NOT_FLOAT);
        }
    }
    return true;
}

enum zadd_outcome { SKIPPED, UNCHANGED, UPDATED, ADDED, NOT_A_NUMBER };

static enum zadd_outcome set_score(struct gb_collection *zset, unsigned options,
                                   struct goblin_slice name, double *score)
{
    const struct gb_member member = gb_collection_find(zset, name);
    if ((options & (member.name.data == NULL ? XX : NX)) != 0) {
        return SKIPPED;
    }
    if (member.name.data != NULL) {
        double old = member.score;
        *score += (options & INCR) != 0 ? old : 0;
        if (((options & GT) != 0 && *score <= old) || ((options & LT) != 0 && *score >= old)) {
            return SKIPPED;
        }
        if (isnan(*score) || *score == old) {
            return isnan(*score) ? NOT_A_NUMBER : UNCHANGED;
        }
    }
    gb_collection_set(zset, &member, (struct gb_member){.name = name, .score = *score});
    return member.name.data == NULL ? ADDED : UPDATED;
}

static void run_zadd(struct gb_redis_call *call)
{
    struct gb_collection zset;
    unsigned options = (unsigned)call->command->variant;
    size_t first = 2;
    if (!parse_zadd(call, &options, &first) || !gb_collection_open(&zset, call, 1, GB_REDIS_ZSET) ||
        !gb_collection_expect_arguments(&zset, first + 1, 2)) {
        return;
    }
    enum zadd_outcome outcome = SKIPPED;
    int64_t count = 0;
    double score = 0;
    for (size_t i = 0; (i = gb_collection_next_argument(&zset)) != 0;) {
        (void)gb_resp_parse_score(gb_redis_arg(call, i - 1), &score);
        outcome = set_score(&zset, options, gb_redis_arg(call, i), &score);
        if (outcome == ADDED || (outcome == UPDATED && (options & CH) != 0)) {
            count++;
        }
    }
    if (!gb_collection_save(&zset)) {
        return;
    }
    if ((options & INCR) == 0) {
        gb_reply_integer(call, count);
    } else if (outcome == NOT_A_NUMBER) {
        gb_reply_error(call, "ERR resulting score is not a number (NaN)");
    } else if (outcome == SKIPPED) {
        gb_reply_null(call);
    } else {
        gb_reply_score(call, score);
    }
}

enum { ASCENDING, DESCENDING };

static void run_zrank(struct gb_redis_call *call)
{
    struct gb_collection zset;
    const bool with_score = call->argc == 4;
    if (call->argc > 4) {
        gb_reply_wrong_arity(call);
        return;
    }
    if (with_score && !gb_redis_arg_is(call, 3, "withscore")) {
        gb_reply_error(call, GB_REDIS_SYNTAX);
        return;
    }
    if (!gb_collection_open(&zset, call, 1, GB_REDIS_ZSET)) {
        return;
    }
    const struct gb_member member = gb_collection_find(&zset, gb_redis_arg(call, 2));
    const struct gb_collection_bound bound = {GB_BOUND_MEMBER, member.score, gb_redis_arg(call, 2),
                                              false};
    const size_t position = member.name.data != NULL ? gb_collection_rank(&zset, bound) : 0;
    int64_t rank =
        (int64_t)(call->command->variant == ASCENDING ? position : zset.count - 1 - position);
    if (member.name.data == NULL && with_score) {
        gb_reply_null_array(call);
    } else if (member.name.data == NULL) {
        gb_reply_null(call);
    } else if (with_score) {
        gb_reply_array(call, 2);
        gb_reply_integer(call, rank);
        gb_reply_score(call, member.score);
    } else {
        gb_reply_integer(call, rank);
    }
}

const struct gb_redis_command gb_redis_zset_commands[] = {
    {"zadd", run_zadd, -4, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, 0},
    {"zincrby", run_zadd, 4, GB_REDIS_CREATES, GB_REDIS_ONE_KEY, INCR},
    {"zrank", run_zrank, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, ASCENDING},
    {"zrevrank", run_zrank, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, DESCENDING},
    {},
};
