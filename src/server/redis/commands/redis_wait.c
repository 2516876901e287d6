/*
 * The Redis commands WAIT and WAITAOF, which report to a client how many servers have its earlier
 * writes:
 *
 *     WAIT replicas timeout_ms             returns the number of replicas
 *     WAITAOF local replicas timeout_ms    returns 0 or 1 for this server, and that number
 *
 * Both wait until the requested numbers are reached or the timeout ends; a timeout of 0 never ends.
 * A standalone server has no replicas. It counts itself only with the durability `synced`, under
 * which it syncs each write to disk before it replies.
 *
 * A Raft cluster acknowledges a write only after a majority has synced it, so most calls need not
 * wait: with three voters, WAIT 1 normally returns at once. A call that asks for more servers waits
 * until the leader knows that enough members have synced the log as far as it was applied when the
 * call arrived. It blocks no thread for that. It ends its *attempt*, one try of the command, with
 * GB_TXN_NEEDS_PAUSE, and is run again a few milliseconds later; the log index and the deadline
 * stay in peer->wait. As in Redis, it waits for its whole timeout even if there are too few
 * replicas, and it never waits within a MULTI or a script.
 */
#include <poll.h>

#include "base/clock.h"
#include "server/backend/backend_local.h"
#include "server/conn/conn.h"
#include "server/redis/commands/commands.h"

enum variant { WAIT, WAITAOF };

/* Counts the servers that have synced a client's writes. */
struct copies {
    int64_t local; /* 0 or 1 */
    int64_t replicas;
};

static bool parse_arguments(struct gb_redis_call *call, struct copies *wanted, int64_t *timeout_ms)
{
    if (call->command->variant == WAITAOF) {
        if (!gb_redis_arg_integer(call, 1, &wanted->local)) {
            return false;
        }
        if (wanted->local < 0 || wanted->local > 1) {
            return gb_reply_error(call, "ERR value is out of range, value must between 0 and 1");
        }
    }
    if (!gb_redis_arg_integer(call, call->argc - 2, &wanted->replicas)) {
        return false;
    }
    if (!gb_resp_parse_integer(gb_redis_arg(call, call->argc - 1), timeout_ms)) {
        return gb_reply_error(call, "ERR timeout is not an integer or out of range");
    }
    if (*timeout_ms < 0) {
        return gb_reply_error(call, "ERR timeout is negative");
    }
    if (*timeout_ms > INT64_MAX - gb_clock_read_ms(CLOCK_REALTIME)) {
        return gb_reply_error(call, "ERR timeout is out of range");
    }
    return true;
}

static void reply_copies(struct gb_redis_call *call, struct copies copies)
{
    if (call->command->variant == WAITAOF) {
        gb_reply_array(call, 2);
        gb_reply_integer(call, copies.local);
    }
    gb_reply_integer(call, copies.replicas);
}

/* Counts the copies on a standalone server, or replies with an error and returns false. With
 * `synced` the server may count itself at once, because replies are sent in order, and those of the
 * earlier writes wait for their sync. */
static bool count_standalone(struct gb_redis_call *call, struct copies wanted, struct copies *out)
{
    if (gb_local_of(call->txn->loop->backend)->durability == GOBLIN_DURABILITY_SYNCED) {
        out->local = 1;
    } else if (wanted.local != 0) {
        return gb_reply_error(call, "ERR WAITAOF cannot be used when numlocal is set but "
                                    "appendonly is disabled. Goblin needs --durability synced "
                                    "for it.");
    }
    return true;
}

/* Counts the members that have synced the log up to the committed entry `index`. A member that is
 * unreachable or *withdrawn* (removed, created again or rolled back) does not count, because it may
 * have lost its disk since.
 *
 * The match indexes, which show how far each member has the log, may be a moment old. But a
 * majority of the voters has synced the entry, so the count is at least that majority without this
 * node and without the absent voters. With five voters, one of them absent, that is 3 - 1 - 1 =
 * 1. */
static struct copies count_copies(const struct gb_kv_status *status, uint64_t index)
{
    struct copies copies = {};
    int64_t voters = 0;
    int64_t absent_voters = 0;
    for (unsigned i = 0; i < status->members.count; i++) {
        const struct gb_kv_member *member = &status->members.list[i];
        const enum gb_kv_health health = status->member_status[i].health;
        const bool is_absent =
            health == GB_KV_HEALTH_UNREACHABLE || health == GB_KV_HEALTH_WITHDRAWN;
        if (member->voter) {
            voters++;
        }
        if (member->voter && is_absent) {
            absent_voters++;
        }
        if (is_absent || status->match_index[i] < index) {
            continue;
        }
        if (member->id == status->id) {
            copies.local = 1;
        } else {
            copies.replicas++;
        }
    }
    if (copies.replicas < voters / 2 - absent_voters) {
        copies.replicas = voters / 2 - absent_voters;
    }
    return copies;
}

/* Counts the copies on a cluster's leader. On any other node it replies with an error and returns
 * false. */
static bool count_on_node(struct gb_redis_call *call, struct copies *out)
{
    struct gb_backend *backend = call->txn->loop->backend;
    const struct gb_replica replica = backend->ops->replicated->replica(backend);
    struct gb_redis_wait *wait = &call->peer->wait;
    const bool has_waited = wait->until_ms != 0;
    if (!replica.leads) {
        call->peer->is_misdirected = true;
        if (has_waited) {
            return gb_reply_error(call, "UNBLOCKED this node is no longer the master");
        }
        return gb_reply_error(call, "ERR %s cannot be used with replica instances.",
                              call->command->variant == WAIT ? "WAIT" : "WAITAOF");
    }
    if (!has_waited) {
        wait->index = replica.index;
    }
    struct gb_kv_status status;
    backend->ops->replicated->status(backend, &status);
    *out = count_copies(&status, wait->index);
    return true;
}

/* Starts the timeout at a command's first attempt. Returns whether any of it is left. */
static bool has_time_left(struct gb_redis_wait *wait, int64_t timeout_ms)
{
    const int64_t now_ms = gb_clock_read_ms(CLOCK_MONOTONIC);
    if (wait->until_ms == 0) {
        wait->until_ms = timeout_ms == 0 ? INT64_MAX : now_ms + timeout_ms;
    }
    return now_ms <= wait->until_ms;
}

static void run_wait(struct gb_redis_call *call)
{
    struct copies wanted = {};
    struct copies copies = {};
    int64_t timeout_ms = 0;
    if (!parse_arguments(call, &wanted, &timeout_ms)) {
        return;
    }
    bool is_counted = false;
    if (call->redis->options.is_node) {
        is_counted = count_on_node(call, &copies);
    } else {
        is_counted = count_standalone(call, wanted, &copies);
    }
    if (!is_counted) {
        return;
    }
    const bool is_enough = copies.replicas >= wanted.replicas && copies.local >= wanted.local;
    if (is_enough || call->origin != GB_REDIS_FROM_CLIENT) {
        reply_copies(call, copies);
        return;
    }
    const bool may_wait = has_time_left(&call->peer->wait, timeout_ms);
    if (may_wait) {
        gb_txn_stop(call->txn, GB_TXN_NEEDS_PAUSE);
    } else {
        reply_copies(call, copies);
    }
}

/* A paused connection reads nothing, so it would not notice the end of its input. */
static bool has_hung_up(const struct gb_conn *conn)
{
    if (gb_conn_is_closed(conn)) {
        return true;
    }
    struct pollfd peer = {.fd = gb_conn_fd(conn), .events = POLLRDHUP};
    return poll(&peer, 1, 0) > 0;
}

/* Runs between two attempts of a command. A transaction that is repeated for too long fails, so a
 * waiting WAIT restarts that limit. If the server is stopping or the client has left, it moves the
 * deadline into the past, so that the next attempt replies. */
void gb_redis_wait_continue(struct gb_redis_peer *peer, struct gb_txn *txn)
{
    if (peer->wait.until_ms == 0) {
        return;
    }
    gb_txn_restart_timeout(txn);
    if (txn->loop->draining || has_hung_up(peer->conn)) {
        peer->wait.until_ms = -1;
    }
}

const struct gb_redis_command gb_redis_wait_commands[] = {
    {"wait", run_wait, 3, 0, GB_REDIS_NO_KEY, WAIT},
    {"waitaof", run_wait, 4, 0, GB_REDIS_NO_KEY, WAITAOF},
    {},
};
