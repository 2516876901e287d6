/* The commands for all keys of a database, and the scans of collections. */
#include <stdlib.h>

#include "base/clock.h"
#include "base/rng.h"
#include "proto/redis/glob.h"
#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"
#include "server/redis/core/cursors.h"
#include "server/redis/core/redis_walk.h"
#include "server/redis/core/slot_manager.h"

#define PATTERN_MAX      (2 * (size_t)GOBLIN_KEY_MAX) /* every byte of a key may be escaped */
#define RANDOM_STEP_MAX  100u
#define LOOP_MATCH_STEPS (4 * GB_MIB)
#define MATCH_STEPS      100000000 /* for one command, besides those for each byte of a name */
#define ALL_AT_ONCE      128u      /* Redis too ignores COUNT for so few members */
#define BYTE_STEPS       64

/* A client's own walk takes no locks, so that it delays no other. Within a transaction it must see
 * that transaction's writes, and no later ones. */
static bool begin_walk(struct gb_redis_call *call)
{
    return gb_txn_begin_reads(call->txn) && gb_txn_require(call->txn, GB_TXN_ON_LONG_WORKER) &&
           (call->origin == GB_REDIS_FROM_CLIENT || gb_txn_publish(call->txn));
}

/* ---- listings ------------------------------------------------------------------------------- */

struct scan_listing {
    struct gb_redis_walk walk;
    struct goblin_slice pattern;
    size_t type_at; /* the argument with the type; 0: any */
    bool omits_values;
    uint64_t found;
    uint64_t worst_steps; /* that the members so far could have taken */
    int64_t steps;        /* that are left for the pattern */
};

static bool parse_pattern(struct scan_listing *listing, size_t i)
{
    listing->pattern = gb_redis_arg(listing->walk.call, i);
    listing->steps = MATCH_STEPS;
    if (listing->pattern.len > PATTERN_MAX) {
        return gb_reply_error(listing->walk.call, "ERR pattern is too long: the limit is %zu bytes",
                              PATTERN_MAX);
    }
    return true;
}

static bool parse_cursor(struct scan_listing *listing, struct gb_redis_call *call, size_t i)
{
    char text[GB_RESP_NUMBER_MAX] = "";
    char *end = NULL;
    size_t len = call->argv[i].len;
    *listing =
        (struct scan_listing){.walk = {.call = call, .count = 10}, .pattern = GOBLIN_LITERAL("*")};
    memcpy(text, call->argv[i].data, gb_min(len, sizeof(text) - 1));
    errno = 0;
    listing->walk.cursor = strtoull(text, &end, 10);
    bool is_negative = text[0] == '-' && gb_resp_parse_integer(gb_redis_arg(call, i), &(int64_t){});
    if (len == 0 || (size_t)(end - text) != len || errno != 0 || is_negative) {
        return gb_reply_error(call, "ERR invalid cursor");
    }
    return true;
}

static bool parse_value(struct scan_listing *listing, size_t i)
{
    static const char *const types[] = {"string", "hash", "set", "zset", "list", "stream", NULL};
    struct gb_redis_call *call = listing->walk.call;
    int64_t count = 0;
    if (gb_redis_arg_is(call, i - 1, "match")) {
        return parse_pattern(listing, i);
    }
    if (gb_redis_arg_is(call, i - 1, "type") && call->command->variant == GB_REDIS_STRING) {
        listing->type_at = i;
        if (gb_redis_arg_among(call, i, types) < 0) {
            return gb_reply_error(call, "ERR unknown type name '%.*s'", GB_REDIS_QUOTE(call, i));
        }
        return true;
    }
    if (gb_redis_arg_is(call, i - 1, "count") && !gb_redis_arg_integer(call, i, &count)) {
        return false;
    }
    listing->walk.count = (uint64_t)count;
    if (count <= 0) {
        return gb_reply_error(call, GB_REDIS_SYNTAX);
    }
    return true;
}

static bool parse_options(struct scan_listing *listing, size_t first)
{
    struct gb_redis_call *call = listing->walk.call;
    bool is_valid = true;
    for (size_t i = first; is_valid && i < call->argc; i++) {
        if (gb_redis_arg_is(call, i, "novalues")) {
            listing->omits_values = true;
            if (call->command->variant != GB_REDIS_HASH) {
                return gb_reply_error(call, "ERR NOVALUES option can only be used in HSCAN");
            }
        } else if (gb_redis_arg_is(call, i, "noscores")) {
            listing->omits_values = true;
            if (call->command->variant != GB_REDIS_ZSET) {
                return gb_reply_error(call, "ERR NOSCORES option can only be used in ZSCAN");
            }
        } else {
            i++;
            if (i >= call->argc) {
                return gb_reply_error(call, GB_REDIS_SYNTAX);
            }
            is_valid = parse_value(listing, i);
        }
    }
    return is_valid;
}

static bool matches(struct scan_listing *listing, struct goblin_slice name)
{
    listing->steps += BYTE_STEPS * (int64_t)name.len;
    bool is_match = gb_glob_match(listing->pattern, name, &listing->steps);
    if (listing->steps < 0) {
        return gb_txn_fail(listing->walk.call->txn, GB_REDIS_EPATTERN);
    }
    return is_match;
}

static void list_key(struct gb_redis_walk *walk, struct goblin_slice key,
                     const struct goblin_info *info)
{
    struct scan_listing *listing = GB_CONTAINER_OF(walk, struct scan_listing, walk);
    if ((listing->type_at == 0 ||
         gb_redis_arg_is(walk->call, listing->type_at, gb_redis_type_name(info->marks))) &&
        matches(listing, key)) {
        gb_reply_bulk(walk->call, key);
        listing->found++;
    }
}

/* The keys are collected aside, because their number and the cursor come first. */
static void list_keys(struct scan_listing *listing, bool with_cursor)
{
    struct gb_redis_call *call = listing->walk.call;
    struct gb_redis_reply *reply = call->reply;
    struct gb_redis_reply aside = {.text.loop = call->txn->loop};
    listing->walk.visit = list_key;
    listing->walk.prefix =
        (struct goblin_slice){listing->pattern.data, gb_glob_prefix_len(listing->pattern)};
    call->reply = &aside;
    bool is_known = begin_walk(call) && gb_redis_walk(&listing->walk);
    call->reply = reply;
    if (!is_known) {
        gb_reply_error(call, "ERR invalid cursor");
        return;
    }
    if (with_cursor) {
        gb_reply_array(call, 2);
        gb_reply_digits(call, (int64_t)listing->walk.cursor);
    }
    gb_reply_array(call, listing->found);
    gb_reply_move(call, &aside);
}

static void run_scan(struct gb_redis_call *call)
{
    struct scan_listing listing;
    if (parse_cursor(&listing, call, 1) && parse_options(&listing, 2)) {
        list_keys(&listing, true);
    }
}

static void run_keys(struct gb_redis_call *call)
{
    struct scan_listing listing = {.walk = {.call = call, .count = INT64_MAX}};
    if (parse_pattern(&listing, 1)) {
        list_keys(&listing, false);
    }
}

static bool list_member(void *arg, const struct gb_member *member)
{
    struct scan_listing *listing = arg;
    struct gb_redis_call *call = listing->walk.call;
    const enum gb_redis_type type = (enum gb_redis_type)call->command->variant;
    listing->worst_steps += (member->name.len + 1) * listing->pattern.len;
    if ((listing->worst_steps > LOOP_MATCH_STEPS &&
         !gb_txn_require(call->txn, GB_TXN_ON_LONG_WORKER)) ||
        !gb_txn_check(call->txn) || !matches(listing, member->name)) {
        return gb_txn_is_running(call->txn);
    }
    gb_reply_bulk(call, member->name);
    listing->found++;
    if (type == GB_REDIS_SET || listing->omits_values) {
        return true;
    }
    if (type == GB_REDIS_ZSET) {
        char score[GB_RESP_NUMBER_MAX];
        gb_reply_bulk(call,
                      (struct goblin_slice){score, gb_resp_format_score(score, member->score)});
    } else {
        gb_collection_reply_value(call, member);
    }
    listing->found++;
    return true;
}

/* The cursor is the next hash of a name, so it stays valid through any changes. */
static void run_scan_members(struct gb_redis_call *call)
{
    const enum gb_redis_type type = (enum gb_redis_type)call->command->variant;
    struct scan_listing listing;
    struct gb_collection members;
    if (!parse_cursor(&listing, call, 2) || !gb_collection_open(&members, call, 1, type) ||
        (members.count > 0 && !parse_options(&listing, 3))) {
        return;
    }
    const bool is_small = members.large == NULL && members.count <= ALL_AT_ONCE;
    const struct gb_collection_scan scan = {
        .from = is_small ? 0 : gb_min(listing.walk.cursor, GB_COLLECTION_HASHES),
        .to = GB_COLLECTION_HASHES,
        .count = is_small ? UINT64_MAX : listing.walk.count,
        .visit = list_member,
        .arg = &listing};
    struct gb_redis_reply *reply = call->reply;
    struct gb_redis_reply aside = {.text.loop = call->txn->loop};
    call->reply = &aside;
    const uint64_t next = gb_collection_scan(&members, scan);
    call->reply = reply;
    gb_reply_array(call, 2);
    gb_reply_digits(call, next < GB_COLLECTION_HASHES ? (int64_t)next : 0);
    gb_reply_array(call, listing.found);
    gb_reply_move(call, &aside);
}

/* ---- RANDOMKEY and DBSIZE ------------------------------------------------------------------- */

struct draw {
    struct gb_redis_walk walk;
    struct gb_rng rng;
    uint64_t seen;
    size_t len;
    unsigned char key[GOBLIN_KEY_MAX];
};

static void draw_key(struct gb_redis_walk *walk, struct goblin_slice key,
                     const struct goblin_info *info)
{
    (void)info;
    struct draw *draw = GB_CONTAINER_OF(walk, struct draw, walk);
    if (gb_rng_below(&draw->rng, ++draw->seen) == 0) {
        draw->len = key.len;
        memcpy(draw->key, key.data, key.len);
    }
}

/* Draws from the next few keys of a scan that all clients share. */
static void run_randomkey(struct gb_redis_call *call)
{
    _Atomic uint64_t *shared = gb_cursors_random(call->redis->cursors, call->client->database);
    struct draw draw = {.walk = {.call = call,
                                 .cursor = atomic_load(shared),
                                 .count = RANDOM_STEP_MAX,
                                 .visit = draw_key}};
    gb_rng_init(&draw.rng, gb_clock_ns());
    unsigned ends = 0; /* how often the walk has been at the end of the store, which is its start */
    if (draw.walk.cursor == 0) {
        ends++;
    }
    while (draw.seen == 0 && ends < 2 && begin_walk(call)) {
        if (!gb_redis_walk(&draw.walk)) {
            draw.walk.cursor = 0;
        }
        if (draw.walk.cursor == 0) {
            ends++;
        }
        atomic_store(shared, draw.walk.cursor);
    }
    if (draw.seen > 0) {
        gb_reply_bulk(call, (struct goblin_slice){draw.key, draw.len});
    } else {
        gb_reply_null(call);
    }
}

struct key_count {
    const struct gb_redis_call *call;
    int64_t keys;
};

/* Corrects the store's count for a pending write. */
static void count_write(void *arg, struct goblin_slice name, const struct gb_txn_object *object)
{
    struct key_count *count = arg;
    struct goblin_slice key = name;
    if (gb_redis_decode_key(&key) != count->call->client->database) {
        return;
    }
    const bool is_stored = goblin_stat(count->call->txn->loop->store, name, NULL) == GOBLIN_OK;
    if (object->exists != is_stored) {
        count->keys += object->exists ? 1 : -1;
    }
}

static void run_dbsize(struct gb_redis_call *call)
{
    struct gb_txn *txn = call->txn;
    if (call->redis->slot_manager != NULL &&
        gb_slot_manager_is_cleaning(call->redis->slot_manager) && txn->mode != GB_TXN_IN_PIECES) {
        gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    }
    if (call->origin == GB_REDIS_FROM_CLIENT) {
        gb_txn_begin_count(txn);
    } else {
        gb_txn_publish(txn);
    }
    if (gb_txn_is_running(txn)) {
        struct key_count count = {
            call, (int64_t)gb_redis_count_keys(txn->loop, call->client->database, NULL)};
        gb_txn_visit_writes(txn, count_write, &count);
        gb_reply_integer(call, count.keys);
    }
}

const struct gb_redis_command gb_redis_scan_commands[] = {
    {"dbsize", run_dbsize, 1, GB_REDIS_READS, GB_REDIS_NO_KEY, 0},
    {"hscan", run_scan_members, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_HASH},
    {"keys", run_keys, 2, GB_REDIS_READS, GB_REDIS_NO_KEY, 0},
    {"randomkey", run_randomkey, 1, GB_REDIS_READS, GB_REDIS_NO_KEY, 0},
    {"scan", run_scan, -2, GB_REDIS_READS, GB_REDIS_NO_KEY, GB_REDIS_STRING},
    {"sscan", run_scan_members, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_SET},
    {"zscan", run_scan_members, -3, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_ZSET},
    {},
};
