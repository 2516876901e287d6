/* The commands for keys of any type: existence, expiry, copies. */
#include "server/redis/collection/collection.h"
#include "server/redis/commands/commands.h"

#define OBJECT_OVERHEAD_BYTES 56u /* an item's header and its slot in the index */

enum visit { COUNT, TOUCH, DELETE };

static void run_visit(struct gb_redis_call *call)
{
    int64_t count = 0;
    for (size_t i = 1; i < call->argc && gb_txn_trim(call->txn); i++) {
        struct gb_redis_key key = gb_redis_find(call, i);
        if (key.object.exists) {
            count++;
        }
        if (call->command->variant == DELETE) {
            if ((key.object.marks & GB_REDIS_SET) != 0) {
                gb_txn_set_order(key.handle, GB_TXN_LATE);
            }
            gb_txn_delete(call->txn, key.handle);
        } else if (call->command->variant == TOUCH) {
            gb_reply_note_lookup(call, &key);
        }
    }
    gb_reply_integer(call, count);
}

static void run_type(struct gb_redis_call *call)
{
    const struct gb_txn_object object = gb_redis_find(call, 1).object;
    gb_reply_status(call, object.exists ? gb_redis_type_name(object.marks) : "none");
}

static void run_memory_usage(struct gb_redis_call *call)
{
    for (size_t i = 3; i < call->argc; i += 2) {
        int64_t samples = -1;
        if (gb_redis_arg_is(call, i, "samples") && i + 1 < call->argc &&
            !gb_redis_arg_integer(call, i + 1, &samples)) {
            return;
        }
        if (samples < 0) {
            gb_reply_error(call, GB_REDIS_SYNTAX);
            return;
        }
    }
    const struct gb_redis_key key = gb_redis_find(call, 2);
    if (key.object.exists) {
        int64_t parts = gb_txn_measure_parts(call->txn, key.handle);
        if (parts < 0 && call->txn->mode == GB_TXN_SINGLE_READ) {
            gb_txn_stop(call->txn, GB_TXN_CONFLICT);
        }
        gb_reply_integer(
            call, (int64_t)(OBJECT_OVERHEAD_BYTES + call->argv[2].len + key.object.size) + parts);
    } else {
        gb_reply_null(call);
    }
}

/* ---- expiry --------------------------------------------------------------------------------- */

enum { NX = 1, XX = 2, GT = 4, LT = 8 };

static bool parse_conditions(struct gb_redis_call *call, unsigned *out)
{
    for (size_t i = 3; i < call->argc; i++) {
        int found =
            gb_redis_arg_among(call, i, (const char *const[]){"nx", "xx", "gt", "lt", NULL});
        if (found < 0) {
            return gb_reply_error(call, "ERR Unsupported option %.*s", GB_REDIS_QUOTE(call, i));
        }
        *out |= 1u << found;
    }
    if ((*out & NX) != 0 && *out != NX) {
        return gb_reply_error(
            call, "ERR NX and XX, GT or LT options at the same time are not compatible");
    }
    if ((*out & (GT | LT)) == (GT | LT)) {
        return gb_reply_error(call, "ERR GT and LT options at the same time are not compatible");
    }
    return true;
}

static void run_expire(struct gb_redis_call *call)
{
    unsigned conditions = 0;
    int64_t at_ms = 0;
    if (!parse_conditions(call, &conditions) ||
        !gb_redis_arg_expiry(call, 2, (enum gb_redis_time)call->command->variant, INT64_MIN,
                             &at_ms)) {
        return;
    }
    struct gb_redis_key key = gb_redis_find(call, 1);
    int64_t old_ms = key.object.expires_ms;
    unsigned met = XX;
    if (old_ms == 0) {
        met = NX | LT;
    } else if (at_ms > old_ms) {
        met = XX | GT;
    } else if (at_ms < old_ms) {
        met = XX | LT;
    }
    bool applies = key.object.exists && (conditions & ~met) == 0;
    if (applies) {
        gb_redis_expire(call, key.handle, at_ms);
    }
    gb_reply_integer(call, applies);
}

static void run_persist(struct gb_redis_call *call)
{
    struct gb_redis_key key = gb_redis_find(call, 1);
    if (key.object.expires_ms != 0) {
        gb_txn_set_expiry(call->txn, key.handle, 0);
    }
    gb_reply_integer(call, key.object.expires_ms != 0);
}

static void run_ttl(struct gb_redis_call *call)
{
    const struct gb_txn_object object = gb_redis_find(call, 1).object;
    const int unit = call->command->variant;
    int64_t ms = object.expires_ms - (unit >= GB_REDIS_AT_S ? 0 : gb_txn_now_ms(call->txn));
    ms = ms > 0 ? ms : 0;
    if (object.expires_ms == 0) {
        gb_reply_integer(call, object.exists ? -1 : -2);
    } else if ((unit & GB_REDIS_IN_MS) != 0) {
        gb_reply_integer(call, ms);
    } else {
        const int64_t seconds = ms / 1000;
        gb_reply_integer(call, ms % 1000 >= 500 ? seconds + 1 : seconds);
    }
}

/* ---- copies --------------------------------------------------------------------------------- */

/* Copies the object at argument 1. After false, the reply has been written. */
static bool copy_object(struct gb_redis_call *call, const struct gb_redis_key *from,
                        struct gb_txn_key *to, enum gb_large_use use)
{
    struct gb_txn *txn = call->txn;
    if (gb_parts_slots(from->object.marks, from->object.flags) != 0) {
        return gb_collection_copy(call, from->object.marks & GB_REDIS_ZSET, to, use);
    }
    gb_txn_put(txn, to, gb_txn_patch(txn, from->handle, 0, &(struct gb_bytes){}), &from->object);
    return true;
}

static void run_rename(struct gb_redis_call *call)
{
    const bool if_absent = call->command->variant == NX;
    struct gb_redis_key from = gb_redis_find(call, 1);
    struct gb_txn_key *to = gb_redis_open(call, 2);
    if (!from.object.exists) {
        gb_reply_error(call, "ERR no such key");
        return;
    }
    bool moves = to != from.handle && !(if_absent && gb_txn_stat(call->txn, to).exists);
    if (moves) {
        if (!copy_object(call, &from, to, GB_LARGE_RENAMES)) {
            return;
        }
        gb_txn_delete_renamed(call->txn, from.handle);
    }
    if (if_absent) {
        gb_reply_integer(call, moves);
    } else {
        gb_reply_ok(call);
    }
}

static void run_copy(struct gb_redis_call *call)
{
    unsigned char buffer[GOBLIN_KEY_MAX];
    uint8_t database = call->client->database;
    bool replaces = false;
    for (size_t i = 3; i < call->argc; i++) {
        if (gb_redis_arg_is(call, i, "replace")) {
            replaces = true;
            continue;
        }
        if (!gb_redis_arg_is(call, i, "db") || i + 1 == call->argc) {
            gb_reply_error(call, GB_REDIS_SYNTAX);
            return;
        }
        i++;
        if (!gb_redis_arg_database(call, i, &database)) {
            return;
        }
    }
    struct gb_redis_key from = gb_redis_find(call, 1);
    struct gb_txn_key *to =
        gb_txn_open(call->txn, gb_redis_encode_key(database, gb_redis_arg(call, 2), buffer));
    if (to == from.handle) {
        gb_reply_error(call, "ERR source and destination objects are the same");
        return;
    }
    bool copies = from.object.exists && (replaces || !gb_txn_stat(call->txn, to).exists);
    if (!copies || copy_object(call, &from, to, GB_LARGE_COPIES)) {
        gb_reply_integer(call, copies);
    }
}

const struct gb_redis_command gb_redis_key_commands[] = {
    {"copy", run_copy, -3, GB_REDIS_CREATES, GB_REDIS_TWO_KEYS, 0},
    {"del", run_visit, -2, GB_REDIS_WRITES, GB_REDIS_ALL_KEYS, DELETE},
    {"exists", run_visit, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, COUNT},
    {"expire", run_expire, -3, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, GB_REDIS_IN_S},
    {"expireat", run_expire, -3, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, GB_REDIS_AT_S},
    {"expiretime", run_ttl, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_AT_S},
    {"memory", NULL, -2, 0, GB_REDIS_NO_KEY, 0},
    {"memory|usage", run_memory_usage, -3, GB_REDIS_READS, {2, 2, 1, 0}, 0},
    {"persist", run_persist, 2, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, 0},
    {"pexpire", run_expire, -3, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, GB_REDIS_IN_MS},
    {"pexpireat", run_expire, -3, GB_REDIS_WRITES, GB_REDIS_ONE_KEY, GB_REDIS_AT_MS},
    {"pexpiretime", run_ttl, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_AT_MS},
    {"pttl", run_ttl, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_IN_MS},
    {"rename", run_rename, 3, GB_REDIS_CREATES, GB_REDIS_TWO_KEYS, 0},
    {"renamenx", run_rename, 3, GB_REDIS_CREATES, GB_REDIS_TWO_KEYS, NX},
    {"touch", run_visit, -2, GB_REDIS_READS, GB_REDIS_ALL_KEYS, TOUCH},
    {"ttl", run_ttl, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, GB_REDIS_IN_S},
    {"type", run_type, 2, GB_REDIS_READS, GB_REDIS_ONE_KEY, 0},
    {"unlink", run_visit, -2, GB_REDIS_WRITES, GB_REDIS_ALL_KEYS, DELETE},
    {},
};
