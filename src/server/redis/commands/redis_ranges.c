/* The commands that list, count or remove a range of a sorted set. */
#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"

#define PAGE_MEMBERS 4096u

/* The variant of a command. Only ZRANGE takes the first three as options. */
enum { BY_RANK = 0, BY_SCORE = 1, BY_NAME = 2, REVERSED = 4, TAKES_OPTIONS = 8 };

struct bound {
    int64_t rank;
    double score;
    struct goblin_slice name;
    char prefix; /* ( excludes the bound; before a name also [, or alone - and + */
};

struct zset_range {
    int kind;
    bool with_scores;
    int64_t skip;
    int64_t limit; /* negative: none */
    struct gb_collection zset;
    size_t start; /* ranks */
    size_t end;
};

static bool parse_options(struct gb_redis_call *call, struct zset_range *range)
{
    static const char *const words[] = {"byscore", "bylex", "rev", NULL};
    for (size_t i = 4; i < call->argc; i++) {
        int found = (range->kind & TAKES_OPTIONS) != 0 ? gb_redis_arg_among(call, i, words) : -1;
        if (found >= 0 && (range->kind & (found < 2 ? BY_SCORE | BY_NAME : REVERSED)) == 0) {
            range->kind |= 1 << found;
        } else if (gb_redis_arg_is(call, i, "withscores")) {
            range->with_scores = true;
        } else if (!gb_redis_arg_is(call, i, "limit") || i + 2 >= call->argc) {
            return gb_reply_error(call, GB_REDIS_SYNTAX);
        } else {
            i += 2;
            if (!gb_redis_arg_integer(call, i - 1, &range->skip) ||
                !gb_redis_arg_integer(call, i, &range->limit)) {
                return false;
            }
        }
    }
    if ((range->kind & (BY_SCORE | BY_NAME)) == 0) {
        range->skip = 0;
        if (range->limit != -1) {
            return gb_reply_error(
                call, GB_REDIS_SYNTAX
                ", LIMIT is only supported in combination with either BYSCORE or BYLEX");
        }
        return true;
    }
    if (range->with_scores && (range->kind & BY_NAME) != 0) {
        return gb_reply_error(call, GB_REDIS_SYNTAX
                              ", WITHSCORES not supported in combination with BYLEX");
    }
    return true;
}

static bool parse_bound(struct gb_redis_call *call, size_t i, int kind, struct bound *out)
{
    const struct goblin_slice text = gb_redis_arg(call, i);
    *out = (struct bound){.name = text};
    if (text.len > 0) {
        out->prefix = *(const char *)text.data;
        out->name = (struct goblin_slice){(const char *)text.data + 1, text.len - 1};
    }
    if ((kind & BY_SCORE) != 0) {
        if (!gb_resp_parse_bound(out->prefix == '(' ? out->name : text, &out->score)) {
            return gb_reply_error(call, "ERR min or max is not a float");
        }
        return true;
    }
    if ((kind & BY_NAME) != 0) {
        const bool is_valid = out->prefix == '(' || out->prefix == '[' ||
                              (text.len == 1 && (out->prefix == '-' || out->prefix == '+'));
        if (!is_valid) {
            return gb_reply_error(call, "ERR min or max not valid string range item");
        }
        return true;
    }
    return gb_redis_arg_integer(call, i, &out->rank);
}

/* Returns the number of members below a bound, or with `is_after` up to it. */
static size_t rank_of(struct zset_range *range, const struct bound *bound, bool is_after)
{
    const bool by_score = (range->kind & BY_SCORE) != 0;
    if (!by_score && (bound->prefix == '-' || bound->prefix == '+')) {
        return bound->prefix == '-' ? 0 : range->zset.count;
    }
    return gb_collection_rank(
        &range->zset, (struct gb_collection_bound){by_score ? GB_BOUND_SCORE : GB_BOUND_NAME,
                                                   bound->score, bound->name, is_after});
}

static void select_by_rank(struct zset_range *range, int64_t first, int64_t last)
{
    const size_t count = range->zset.count;
    first += first < 0 ? (int64_t)count : 0;
    last += last < 0 ? (int64_t)count : 0;
    size_t end = last < 0 ? 0 : gb_min((uint64_t)last + 1, count);
    size_t start = first < 0 ? 0 : gb_min((uint64_t)first, end);
    range->start = (range->kind & REVERSED) != 0 ? count - end : start;
    range->end = range->start + (end - start);
}

static bool select_range(struct gb_redis_call *call, struct zset_range *range)
{
    struct bound bounds[2];
    *range = (struct zset_range){.kind = call->command->variant, .limit = -1};
    if (!parse_options(call, range) || !parse_bound(call, 2, range->kind, &bounds[0]) ||
        !parse_bound(call, 3, range->kind, &bounds[1]) ||
        !gb_collection_open(&range->zset, call, 1, GB_REDIS_ZSET)) {
        return false;
    }
    if ((range->kind & (BY_SCORE | BY_NAME)) == 0) {
        select_by_rank(range, bounds[0].rank, bounds[1].rank);
        return true;
    }
    const struct bound *min = &bounds[(range->kind & REVERSED) != 0];
    const struct bound *max = &bounds[(range->kind & REVERSED) == 0];
    range->start = rank_of(range, min, min->prefix == '(');
    range->end = gb_max(range->start, rank_of(range, max, max->prefix != '('));
    return true;
}

static void reply_member(const struct zset_range *range, struct gb_member member)
{
    struct gb_redis_call *call = range->zset.call;
    if (range->with_scores && call->client->protocol == 3) {
        gb_reply_array(call, 2);
    }
    gb_reply_bulk(call, member.name);
    if (range->with_scores) {
        gb_reply_score(call, member.score);
    }
}

/* Runs can only be read forwards, so this takes a page at a time. Long names shorten the pages. */
static void reply_reversed(struct zset_range *range, size_t start, size_t end)
{
    struct gb_txn *txn = range->zset.call->txn;
    for (size_t page = PAGE_MEMBERS; start < end && gb_txn_is_running(txn);) {
        struct gb_txn_heap heap = {};
        const size_t wanted = gb_min(page, end - start);
        size_t count = wanted;
        const struct gb_member *members =
            gb_collection_take(&range->zset, end - wanted, &count, &heap);
        page = count < wanted ? wanted / 2 : gb_min(page + page / 4 + 1, PAGE_MEMBERS);
        for (size_t i = count; members != NULL && count == wanted && i-- > 0; end--) {
            reply_member(range, members[i]);
        }
        gb_txn_free_heap(txn, &heap);
    }
}

static void run_list(struct gb_redis_call *call)
{
    struct zset_range range;
    if (!select_range(call, &range)) {
        return;
    }
    /* A negative number skips all, or sets no limit. */
    size_t skip = gb_min((uint64_t)range.skip, range.end - range.start);
    size_t count = gb_min((uint64_t)range.limit, range.end - range.start - skip);
    bool in_pairs = range.with_scores && call->client->protocol == 3;
    gb_reply_array(call, range.with_scores && !in_pairs ? 2 * count : count);
    if ((range.kind & REVERSED) != 0) {
        reply_reversed(&range, range.end - skip - count, range.end - skip);
        return;
    }
    for (size_t i = 0; i < count && gb_txn_is_running(call->txn); i++) {
        reply_member(&range, gb_collection_at(&range.zset, range.start + skip + i));
    }
}

static void run_count(struct gb_redis_call *call)
{
    struct zset_range range;
    if (select_range(call, &range)) {
        gb_reply_integer(call, (int64_t)(range.end - range.start));
    }
}

static void run_remove(struct gb_redis_call *call)
{
    struct zset_range range;
    if (!select_range(call, &range)) {
        return;
    }
    if (range.end - range.start == range.zset.count && range.zset.count > 0) {
        gb_txn_set_order(range.zset.key.handle, GB_TXN_LATE);
        gb_txn_delete(call->txn, range.zset.key.handle);
    } else {
        gb_collection_remove_ranks(&range.zset, range.start, range.end);
    }
    if (gb_collection_save(&range.zset)) {
        gb_reply_integer(call, (int64_t)(range.end - range.start));
    }
}

const struct gb_redis_command gb_redis_range_commands[] = {
    {"zcount", run_count, 4, GB_REDIS_READS, GB_REDIS_ONE_KEY, BY_SCORE},
    {"zrange", run_list, -4, GB_REDIS_READS, GB_REDIS_ONE_KEY, TAKES_OPTIONS},
    {"zrangebyscore", run_list, -4, GB_REDIS_READS, GB_REDIS_ONE_KEY, BY_SCORE},
    {"zremrangebyrank", run_remove, 4, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, BY_RANK},
    {"zremrangebyscore", run_remove, 4, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, BY_SCORE},
    {"zrevrange", run_list, -4, GB_REDIS_READS, GB_REDIS_ONE_KEY, REVERSED},
    {"zrevrangebyscore", run_list, -4, GB_REDIS_READS, GB_REDIS_ONE_KEY, BY_SCORE | REVERSED},
    {},
};
