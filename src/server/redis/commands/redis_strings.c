/* The commands that get and set strings. */
#include "server/redis/commands/commands.h"

/* The options of SET and GETEX. The first four are the values of enum gb_redis_time. */
enum option { EX, PX, EXAT, PXAT, KEEPTTL, PERSIST, NX, XX, GET, NOT_GIVEN };

struct options {
    enum option expiry;
    enum option condition;
    bool gets;
    size_t time_at; /* the argument with the time */
};

static bool parse_options(struct gb_redis_call *call, size_t first, unsigned allowed,
                          struct options *out)
{
    static const char *const words[] = {"ex",      "px", "exat", "pxat", "keepttl",
                                        "persist", "nx", "xx",   "get",  NULL};
    *out = (struct options){.expiry = NOT_GIVEN, .condition = NOT_GIVEN};
    for (size_t i = first; i < call->argc; i++) {
        int found = gb_redis_arg_among(call, i, words);
        if (found < 0 || (allowed & 1u << found) == 0 || (found <= PXAT && i + 1 == call->argc)) {
            return gb_reply_error(call, GB_REDIS_SYNTAX);
        }
        if (found <= PXAT) {
            i++; /* to the option's time */
        }
        enum option *group = found < NX ? &out->expiry : &out->condition;
        if (found == GET) {
            out->gets = true;
        } else if (*group == NOT_GIVEN || *group == (enum option)found) {
            *group = (enum option)found;
            out->time_at = found <= PXAT ? i : out->time_at;
        } else {
            return gb_reply_error(call, GB_REDIS_SYNTAX);
        }
    }
    return true;
}

static bool parse_time(struct gb_redis_call *call, const struct options *options, int64_t *at_ms)
{
    return options->expiry > PXAT ||
           gb_redis_arg_expiry(call, options->time_at, (enum gb_redis_time)options->expiry, 1,
                               at_ms);
}

static void set_string(struct gb_redis_call *call, const struct options *options)
{
    struct gb_txn_object like = {};
    struct gb_redis_key key = {};
    if (!parse_time(call, options, &like.expires_ms)) {
        return;
    }
    if (options->gets) {
        if (!gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
            return;
        }
        gb_reply_value(call, &key);
    } else if (options->condition != NOT_GIVEN || options->expiry == KEEPTTL) {
        key = gb_redis_find(call, 1);
    } else {
        key.handle = gb_redis_open(call, 1);
    }
    bool stores = options->condition != (key.object.exists ? NX : XX);
    if (stores && like.expires_ms != 0 && like.expires_ms <= gb_txn_now_ms(call->txn)) {
        gb_txn_delete(call->txn, key.handle);
    } else if (stores) {
        like.expires_ms = options->expiry == KEEPTTL ? key.object.expires_ms : like.expires_ms;
        gb_txn_put(call->txn, key.handle, call->argv[1 + call->command->keys.value], &like);
    }
    if (!options->gets) {
        if (stores) {
            gb_reply_ok(call);
        } else {
            gb_reply_null(call);
        }
    }
}

static void run_set(struct gb_redis_call *call)
{
    struct options options;
    if (parse_options(call, 3, ~(1u << PERSIST), &options)) {
        set_string(call, &options);
    }
}

static void run_setex(struct gb_redis_call *call)
{
    set_string(call, &(struct options){.expiry = (enum option)call->command->variant,
                                       .condition = NOT_GIVEN,
                                       .time_at = 2});
}

static void run_getset(struct gb_redis_call *call)
{
    set_string(call, &(struct options){.expiry = NOT_GIVEN, .condition = NOT_GIVEN, .gets = true});
}

/* Also MSETNX and SETNX. */
static void run_mset(struct gb_redis_call *call)
{
    const bool if_absent = call->command->variant == NX;
    if (call->argc % 2 == 0) {
        gb_reply_wrong_arity(call);
        return;
    }
    for (size_t i = 1; if_absent && i < call->argc && gb_txn_trim(call->txn); i += 2) {
        if (gb_redis_find(call, i).object.exists) {
            gb_reply_integer(call, 0);
            return;
        }
    }
    for (size_t i = 1; i < call->argc && gb_txn_trim(call->txn); i += 2) {
        gb_txn_put(call->txn, gb_redis_open(call, i), call->argv[i + 1], &(struct gb_txn_object){});
    }
    if (if_absent) {
        gb_reply_integer(call, 1);
    } else {
        gb_reply_ok(call);
    }
}

/* ---- reads ---------------------------------------------------------------------------------- */

static void run_get(struct gb_redis_call *call)
{
    struct gb_redis_key key;
    if (gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
        gb_reply_value(call, &key);
    }
}

static void run_getdel(struct gb_redis_call *call)
{
    struct gb_redis_key key;
    if (gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
        gb_reply_value(call, &key);
        gb_txn_delete(call->txn, key.handle);
    }
}

static void run_getex(struct gb_redis_call *call)
{
    struct options options;
    struct gb_redis_key key;
    int64_t at_ms = 0;
    if (!parse_options(call, 2, ((1u << KEEPTTL) - 1) | 1u << PERSIST, &options) ||
        !parse_time(call, &options, &at_ms) ||
        !gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
        return;
    }
    gb_reply_value(call, &key);
    if (!key.object.exists) {
        return;
    }
    if (at_ms != 0) {
        gb_redis_expire(call, key.handle, at_ms);
    } else if (options.expiry == PERSIST && key.object.expires_ms != 0) {
        gb_txn_set_expiry(call->txn, key.handle, 0);
    }
}

static void run_mget(struct gb_redis_call *call)
{
    gb_reply_array(call, call->argc - 1);
    for (size_t i = 1; i < call->argc && gb_txn_trim(call->txn); i++) {
        struct gb_redis_key key = gb_redis_find(call, i);
        if (key.object.exists && (key.object.marks & GB_REDIS_ZSET) == GB_REDIS_STRING) {
            gb_reply_value(call, &key);
        } else {
            gb_reply_note_lookup(call, &key);
            gb_reply_null(call);
        }
    }
}

static void run_strlen(struct gb_redis_call *call)
{
    struct gb_redis_key key;
    if (gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
        if (key.object.exists) {
            gb_reply_note_lookup(call, &key);
        }
        gb_reply_integer(call, (int64_t)key.object.size);
    }
}

/* A negative index counts from the end, and stops at the start. */
static uint64_t offset_of(int64_t index, uint64_t size)
{
    return index >= 0 ? (uint64_t)index : size - gb_min(0 - (uint64_t)index, size);
}

static void run_getrange(struct gb_redis_call *call)
{
    struct gb_redis_key key;
    int64_t first = 0;
    int64_t last = 0;
    if (gb_redis_arg_integer(call, 2, &first) && gb_redis_arg_integer(call, 3, &last) &&
        gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
        uint64_t end = gb_min(offset_of(last, key.object.size) + 1, key.object.size);
        uint64_t start =
            first < 0 && last < first ? end : gb_min(offset_of(first, key.object.size), end);
        gb_reply_range(call, &key, start, end - start);
    }
}

/* ---- partial writes ------------------------------------------------------------------------- */

static void patch_string(struct gb_redis_call *call, const struct gb_redis_key *key,
                         uint64_t offset)
{
    const struct gb_bytes *patch = &call->argv[call->argc - 1];
    if (offset + patch->len > gb_min(call->redis->options.value_max_bytes, GB_REDIS_BULK_MAX)) {
        gb_reply_error(call, "ERR string exceeds maximum allowed size (proto-max-bulk-len)");
        return;
    }
    struct gb_bytes value = gb_txn_patch(call->txn, key->handle, offset, patch);
    gb_txn_put(call->txn, key->handle, value, &key->object);
    gb_reply_integer(call, (int64_t)value.len);
}

static void run_append(struct gb_redis_call *call)
{
    struct gb_redis_key key;
    if (gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
        patch_string(call, &key, key.object.size);
    }
}

static void run_setrange(struct gb_redis_call *call)
{
    struct gb_redis_key key = {};
    int64_t offset = 0;
    if (!gb_redis_arg_integer(call, 2, &offset)) {
        return;
    }
    if (offset < 0) {
        gb_reply_error(call, "ERR offset is out of range");
        return;
    }
    if (!gb_redis_find_typed(call, 1, GB_REDIS_STRING, &key)) {
        return;
    }
    if (call->argv[3].len == 0) {
        gb_reply_integer(call, (int64_t)key.object.size);
    } else {
        patch_string(call, &key, (uint64_t)offset);
    }
}

#define SETS (GB_REDIS_CREATES | GB_REDIS_UPLOADS)

const struct gb_redis_command gb_redis_string_commands[] = {
    {"append", run_append, 3, GB_REDIS_CREATES, {1, 1, 1, 1}, 0},
    {"get", run_get, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, 0},
    {"getdel", run_getdel, 2, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, 0},
    {"getex", run_getex, -2, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, 0},
    {"getrange", run_getrange, 4, GB_REDIS_READS, GB_REDIS_ONE_KEY, 0},
    {"getset", run_getset, 3, SETS, {1, 1, 1, 1}, 0},
    {"mget", run_mget, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, 0},
    {"mset", run_mset, -3, GB_REDIS_CREATES, {1, -1, 2, 1}, NOT_GIVEN},
    {"msetnx", run_mset, -3, GB_REDIS_CREATES, {1, -1, 2, 1}, NX},
    {"psetex", run_setex, 4, SETS, {1, 1, 1, 2}, PX},
    {"set", run_set, -3, SETS, {1, 1, 1, 1}, 0},
    {"setex", run_setex, 4, SETS, {1, 1, 1, 2}, EX},
    {"setnx", run_mset, 3, SETS, {1, 1, 1, 1}, NX},
    {"setrange", run_setrange, 4, GB_REDIS_CREATES, {1, 1, 1, 2}, 0},
    {"strlen", run_strlen, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, 0},
    {"substr", run_getrange, 4, GB_REDIS_READS, GB_REDIS_ONE_KEY, 0},
    {},
};
