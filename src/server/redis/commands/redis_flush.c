/*
 * The Redis commands FLUSHDB and FLUSHALL, which delete all keys of one database or of all.
 *
 * On a standalone server each is one *clear*, an operation of the storage engine that drops many
 * keys at once. It visits no key, and is atomic across a crash (ADR 59). A Redis database is a
 * *group* of keys in the engine, which can be cleared by itself. Clearing the whole store frees
 * space sooner, so FLUSHDB on database 0 does that if the other databases are empty. The clear runs
 * under the locks of all keys, so no transaction reads before it and writes after it.
 *
 * A Raft cluster has no clear, and deletes the keys in many requests instead. That cannot be part
 * of another transaction, so a cluster refuses these commands within MULTI or a script.
 *
 * The options SYNC and ASYNC are accepted, and make no difference.
 */
#include <goblin/groups.h>

#include "server/backend/backend_local.h"
#include "server/redis/commands/commands.h"

enum { ONE_DATABASE, ALL_DATABASES }; /* the `variant` of the command */

/* Returns whether the whole store may be cleared, which frees its space without a later pass over
 * the keys. Other protocols write to database 0 without the locks, so that database never counts as
 * empty. */
static bool covers_store(const struct gb_redis_call *call)
{
    bool is_alone = call->client->database == 0;
    for (unsigned i = 1; is_alone && i < GOBLIN_GROUPS; i++) {
        is_alone = goblin_group_count(call->txn->loop->store, i, NULL) == 0;
    }
    return is_alone || call->command->variant == ALL_DATABASES;
}

/* Returns whether the command deletes a stored key. A key that no Redis client can name counts as
 * part of database 0. */
static bool is_flushed(void *arg, struct goblin_slice key)
{
    const struct gb_redis_call *call = arg;
    const int database = gb_redis_decode_key(&key);
    return call->command->variant == ALL_DATABASES ||
           call->client->database == (database < 0 ? 0 : database);
}

static void run_flush(struct gb_redis_call *call)
{
    if (call->argc > 2 || (call->argc == 2 && !gb_redis_arg_is(call, 1, "sync") &&
                           !gb_redis_arg_is(call, 1, "async"))) {
        gb_reply_error(call, GB_REDIS_SYNTAX);
        return;
    }
    if (!gb_txn_has_clears(call->txn) && call->origin == GB_REDIS_FROM_CLIENT) {
        gb_txn_delete_all(call->txn, is_flushed, call);
        gb_reply_ok(call);
        return;
    }
    /* A cache may be fetching values for database 0 from its origin, an HTTP server. Those fetches
     * must not store older values after the clear. The empty name selects all keys. */
    if (call->command->variant == ALL_DATABASES || call->client->database == 0) {
        gb_redis_stop_fetches(call, GOBLIN_LITERAL(""));
    }
    /* Takes the locks of all keys, and commits the transaction's earlier writes. After false, the
     * command is repeated or fails; a cluster always fails it here. */
    if (!gb_txn_write_through(call->txn)) {
        return;
    }
    struct gb_local *local = gb_local_of(call->txn->loop->backend);
    int rc = 0;
    if (covers_store(call)) {
        rc = gb_local_clear(local, 0); /* 0: without a delay */
    } else {
        rc = gb_local_clear_group(local, call->client->database);
    }
    if (rc < 0) {
        gb_txn_fail(call->txn, rc); /* its error replaces the OK below */
    }
    gb_reply_ok(call);
}

const struct gb_redis_command gb_redis_flush_commands[] = {
    {"flushall", run_flush, -1, GB_REDIS_WRITES, GB_REDIS_NO_KEY, ALL_DATABASES},
    {"flushdb", run_flush, -1, GB_REDIS_WRITES, GB_REDIS_NO_KEY, ONE_DATABASE},
    {},
};
