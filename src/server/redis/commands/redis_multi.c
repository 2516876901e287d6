/* MULTI, EXEC and WATCH, and the checks that each command of a client passes first. */
#include <stdio.h>

#include "base/assert.h"
#include "server/redis/commands/commands.h"
#include "server/redis/core/redis_route.h"

#define QUOTE_MAX        128
#define SEARCHED_WATCHES 128u

/* A record in gb_redis_peer.watches. The store's key follows. */
struct watched_key {
    uint64_t version; /* 0: the key was absent */
    int64_t expires_ms;
    uint64_t size;
    uint64_t key_len;
};

static struct watched_key describe(struct gb_txn *txn, struct gb_txn_key *key)
{
    const struct gb_txn_object object = gb_txn_stat(txn, key);
    return (struct watched_key){object.version, object.expires_ms, object.size,
                                gb_txn_name(key).len};
}

static bool refuse_in_multi(struct gb_redis_call *call)
{
    gb_redis_multi_note_failure(call->client, call->command);
    return gb_reply_error(call, "ERR Command '%s' not allowed inside a transaction",
                          call->command->name);
}

/* Searches the first watches, if they are in RAM. A repeated one costs only space. */
static bool is_watched(const struct gb_spoolbuf *watches, struct goblin_slice name)
{
    const unsigned char *records = gb_spoolbuf_peek(watches, 0);
    struct watched_key watch;
    for (size_t i = 0, at = 0;
         records != NULL && i < SEARCHED_WATCHES && at < gb_spoolbuf_len(watches); i++) {
        memcpy(&watch, records + at, sizeof(watch));
        at += sizeof(watch);
        if (watch.key_len == name.len && memcmp(records + at, name.data, name.len) == 0) {
            return true;
        }
        at += watch.key_len;
    }
    return false;
}

static void run_watch(struct gb_redis_call *call)
{
    struct gb_spoolbuf *watches = &call->peer->watches;
    if (call->client->multi.state != GB_REDIS_MULTI_NONE) {
        refuse_in_multi(call);
        return;
    }
    gb_spoolbuf_truncate(watches, call->client->multi.watched_bytes);
    for (size_t i = 1; i < call->argc && gb_txn_trim(call->txn); i++) {
        struct gb_txn_key *key = gb_redis_open(call, i);
        if (key != NULL && !is_watched(watches, gb_txn_name(key))) {
            const struct watched_key watch = describe(call->txn, key);
            gb_txn_append(call->txn, watches, &watch, sizeof(watch));
            gb_txn_append(call->txn, watches, gb_txn_name(key).data, watch.key_len);
        }
    }
    call->client->multi.watched_bytes = gb_spoolbuf_len(watches);
    gb_reply_ok(call);
}

static bool are_watches_unchanged(struct gb_redis_call *call, uint64_t watched_bytes)
{
    const struct gb_bytes watches = {.kind = GB_BYTES_SPOOLED, .buffer = &call->peer->watches};
    struct watched_key then = {};
    for (uint64_t at = 0; at < watched_bytes && gb_txn_trim(call->txn);
         at += sizeof(then) + then.key_len) {
        unsigned char name[GOBLIN_KEY_MAX];
        gb_txn_copy(call->txn, &watches, at, &then, sizeof(then));
        size_t len = gb_min(then.key_len, sizeof(name));
        gb_txn_copy(call->txn, &watches, at + sizeof(then), name, len);
        struct gb_txn_key *key = gb_txn_open(call->txn, (struct goblin_slice){name, len});
        const struct watched_key now =
            key != NULL ? describe(call->txn, key) : (struct watched_key){};
        if (now.version == GB_TXN_PENDING_VERSION || memcmp(&now, &then, sizeof(now)) != 0) {
            return false;
        }
    }
    return true;
}

static void run_unwatch(struct gb_redis_call *call)
{
    call->client->multi.watched_bytes = 0;
    gb_reply_ok(call);
}

static void run_multi(struct gb_redis_call *call)
{
    if (call->client->multi.state != GB_REDIS_MULTI_NONE) {
        refuse_in_multi(call);
        return;
    }
    call->client->multi.state = GB_REDIS_MULTI_OPEN;
    gb_reply_ok(call);
}

static void run_discard(struct gb_redis_call *call)
{
    if (call->client->multi.state == GB_REDIS_MULTI_NONE) {
        gb_reply_error(call, "ERR DISCARD without MULTI");
        return;
    }
    call->client->multi = (struct gb_redis_multi){};
    gb_reply_ok(call);
}

static void run_exec(struct gb_redis_call *call)
{
    const struct gb_redis_multi multi = call->client->multi;
    if (multi.state == GB_REDIS_MULTI_NONE) {
        gb_reply_error(call, "ERR EXEC without MULTI");
        return;
    }
    call->client->multi = (struct gb_redis_multi){};
    if (multi.state == GB_REDIS_MULTI_SPOILED) {
        gb_reply_error(call, "EXECABORT Transaction discarded because of previous errors.");
        return;
    }
    if (!are_watches_unchanged(call, multi.watched_bytes)) {
        gb_reply_null_array(call);
        return;
    }
    gb_reply_array(call, multi.count);
    struct gb_redis_call queued = *call;
    queued.origin = GB_REDIS_FROM_MULTI;
    queued.heap = (struct gb_txn_heap){};
    for (uint64_t offset = 0; offset < multi.queued_bytes && gb_txn_trim(call->txn);) {
        if (gb_redis_load(&queued, &offset)) {
            enum gb_redis_match match = gb_redis_table_match(&queued);
            GB_ASSERT(match == GB_REDIS_MATCHED);
            gb_redis_table_run(&queued);
        }
        gb_txn_free_heap(call->txn, &queued.heap);
    }
}

void gb_redis_multi_note_failure(struct gb_redis_client *client,
                                 const struct gb_redis_command *command)
{
    if (command != NULL && command->run == run_exec) {
        client->multi = (struct gb_redis_multi){};
    } else if (client->multi.state == GB_REDIS_MULTI_OPEN) {
        client->multi.state = GB_REDIS_MULTI_SPOILED;
        client->multi.queued_bytes = 0;
    }
}

/* ---- a client's command --------------------------------------------------------------------- */

static void refuse_unknown(struct gb_redis_call *call)
{
    char quoted[QUOTE_MAX + 8] = "";
    /* A web page can make a browser send a request to this port. */
    if (gb_redis_arg_is(call, 0, "post") || gb_redis_arg_is(call, 0, "host:")) {
        call->client->access = GB_REDIS_LEAVING;
        return;
    }
    for (size_t i = 1, len = 0; i < call->argc && len < QUOTE_MAX; i++) {
        len += (size_t)snprintf(quoted + len, sizeof(quoted) - len, "'%.*s' ",
                                (int)gb_min(call->argv[i].len, QUOTE_MAX - len),
                                (const char *)call->argv[i].data);
    }
    const char *reason = gb_redis_is_at_sentinel(call->redis, call->peer)
                             ? "this port is only a Sentinel"
                             : "Goblin does not support this command";
    gb_reply_error(call, "ERR unknown command '%.*s', with args beginning with: %s(%s)",
                   GB_REDIS_QUOTE(call, 0), quoted, reason);
}

static void refuse(struct gb_redis_call *call, enum gb_redis_match match)
{
    const bool is_exec = call->command != NULL && call->command->run == run_exec;
    const char *abort_text = "EXECABORT Transaction discarded because of: ";
    gb_redis_multi_note_failure(call->client, call->command);
    if (match == GB_REDIS_UNKNOWN) {
        refuse_unknown(call);
    } else if (match == GB_REDIS_UNKNOWN_SUBCOMMAND) {
        gb_reply_error(call, "ERR unknown subcommand '%.*s'. Goblin does not support it.",
                       GB_REDIS_QUOTE(call, 1));
    } else if (match == GB_REDIS_MATCHED) {
        gb_reply_error(call, "%sNOAUTH Authentication required.", is_exec ? abort_text : "");
    } else if (is_exec) {
        gb_reply_error(call, "%swrong number of arguments for 'exec' command", abort_text);
    } else {
        gb_reply_wrong_arity(call);
    }
}

/* Returns whether the command belongs on this server. A leader runs one that may write in a commit
 * group at once, but for a flush. */
static bool route(struct gb_redis_call *call, bool is_queued)
{
    struct gb_redis_multi *multi = &call->client->multi;
    const bool is_exec = call->command->run == run_exec && multi->state == GB_REDIS_MULTI_OPEN;
    struct gb_redis_needs needs = is_exec ? multi->needs : (struct gb_redis_needs){};
    gb_redis_route_add(&needs, call);
    if ((call->command->flags & (GB_REDIS_READS | GB_REDIS_WRITES | GB_REDIS_COUNTED_KEYS)) != 0) {
        call->client->uses_keys = true;
    }
    if (!gb_redis_route_admit(call, needs)) {
        gb_redis_multi_note_failure(call->client, call->command);
        return false;
    }
    if (is_queued) {
        gb_redis_route_add(&multi->needs, call);
        return true;
    }
    const bool may_write =
        needs.access != GB_REDIS_ONLY_READS && (is_exec || call->command->keys.first > 0);
    if (!may_write) {
        return true;
    }
    return gb_txn_prepare_writes(call->txn);
}

void gb_redis_multi_submit(struct gb_redis_call *call)
{
    struct gb_redis_multi *multi = &call->client->multi;
    enum gb_redis_match match = gb_redis_table_match(call);
    if (gb_redis_sentinel_is_down_for(call)) {
        call->client->access = GB_REDIS_LEAVING;
        return;
    }
    if (gb_redis_is_at_sentinel(call->redis, call->peer) && !gb_redis_sentinel_offers(call)) {
        call->command = NULL;
        match = GB_REDIS_UNKNOWN;
    }
    if (match != GB_REDIS_MATCHED || (call->client->access == GB_REDIS_ANONYMOUS &&
                                      (call->command->flags & GB_REDIS_NO_LOGIN) == 0)) {
        refuse(call, match);
        return;
    }
    const bool is_queued =
        multi->state != GB_REDIS_MULTI_NONE && (call->command->flags & GB_REDIS_NOT_QUEUED) == 0;
    const struct gb_redis_options *options = &call->redis->options;
    if ((options->is_node || options->speaks_cluster) && !route(call, is_queued)) {
        return;
    }
    if (!is_queued) {
        gb_redis_table_run(call);
    } else {
        multi->count++;
        multi->queued_bytes =
            multi->state == GB_REDIS_MULTI_OPEN ? gb_spoolbuf_len(&call->peer->input) : 0;
        gb_reply_raw(call, GOBLIN_LITERAL("+QUEUED\r\n"));
    }
}

#define AT_ONCE (GB_REDIS_NO_SCRIPT | GB_REDIS_NOT_QUEUED)

const struct gb_redis_command gb_redis_multi_commands[] = {
    {"discard", run_discard, 1, AT_ONCE, GB_REDIS_NO_KEY, 0},
    {"exec", run_exec, 1, AT_ONCE, GB_REDIS_NO_KEY, 0},
    {"multi", run_multi, 1, AT_ONCE, GB_REDIS_NO_KEY, 0},
    {"unwatch", run_unwatch, 1, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, 0},
    {"watch", run_watch, -2, AT_ONCE, GB_REDIS_ALL_KEYS, 0},
    {},
};
