/*
 * WAIT and WAITAOF tell a client how many servers have its earlier writes.
 *
 * A cluster acknowledges a write only after a majority has synced it, so most calls need not wait.
 * A call that asks for more is repeated until the leader knows that enough members have synced the
 * log as far as it was applied when the call arrived. A server on its own has no replicas, and
 * waits for none.
 */
#include "server/backend/backend_local.h"
#include "server/redis/commands/commands.h"

#define WAIT_MAX_MS 5000 /* below the time after which a repeated transaction fails */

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

/* With `synced`, this reply cannot leave before those of the earlier writes, which await a sync. */
static void wait_alone(struct gb_redis_call *call, struct copies wanted)
{
    if (gb_local_of(call->txn->loop->backend)->durability == GOBLIN_DURABILITY_SYNCED) {
        reply_copies(call, (struct copies){.local = 1});
    } else if (wanted.local == 0) {
        reply_copies(call, (struct copies){.local = 0});
    } else {
        gb_reply_error(call, "ERR WAITAOF cannot be used when numlocal is set but appendonly is "
                             "disabled. Goblin needs --durability synced for it.");
    }
}

/* Counts the members that have synced the log up to a committed entry. The status may be a moment
 * old, but a majority has that entry in any case. */
static struct copies count_copies(const struct gb_kv_status *status, uint64_t index)
{
    struct copies copies = {0};
    int64_t voters = 0;
    for (unsigned i = 0; i < status->members.count; i++) {
        if (status->members.list[i].voter) {
            voters++;
        }
        if (status->match_index[i] < index) {
            continue;
        }
        if (status->members.list[i].id == status->id) {
            copies.local = 1;
        } else {
            copies.replicas++;
        }
    }
    if (copies.replicas < voters / 2) {
        copies.replicas = voters / 2;
    }
    return copies;
}

static void wait_on_node(struct gb_redis_call *call, struct copies wanted, int64_t timeout_ms)
{
    struct gb_backend *backend = call->txn->loop->backend;
    const struct gb_replica replica = backend->ops->replicated->replica(backend);
    struct gb_redis_wait *wait = &call->peer->wait;
    if (!replica.leads) {
        call->peer->is_misdirected = true;
        gb_reply_error(call, "ERR %s cannot be used with replica instances.",
                       call->command->variant == WAIT ? "WAIT" : "WAITAOF");
        return;
    }
    if (wait->until_ms == 0) {
        if (timeout_ms == 0 || timeout_ms > WAIT_MAX_MS) {
            timeout_ms = WAIT_MAX_MS;
        }
        *wait = (struct gb_redis_wait){replica.index, replica.steady_ms + timeout_ms};
    }
    struct gb_kv_status status;
    backend->ops->replicated->status(backend, &status);
    const struct copies copies = count_copies(&status, wait->index);
    const bool lacks_replicas =
        copies.replicas < wanted.replicas && copies.replicas + 1 < status.members.count;
    if ((lacks_replicas || copies.local < wanted.local) && call->origin == GB_REDIS_FROM_CLIENT &&
        replica.steady_ms < wait->until_ms) {
        gb_txn_stop(call->txn, GB_TXN_NEEDS_PAUSE);
        return;
    }
    reply_copies(call, copies);
}

static void run_wait(struct gb_redis_call *call)
{
    struct copies wanted = {0};
    int64_t timeout_ms = 0;
    if (!parse_arguments(call, &wanted, &timeout_ms)) {
        return;
    }
    if (call->redis->options.is_node) {
        wait_on_node(call, wanted, timeout_ms);
    } else {
        wait_alone(call, wanted);
    }
}

const struct gb_redis_command gb_redis_wait_commands[] = {
    {"wait", run_wait, 3, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, WAIT},
    {"waitaof", run_wait, 4, GB_REDIS_NO_SCRIPT, GB_REDIS_NO_KEY, WAITAOF},
    {0},
};
