/*
 * Gives a read-only Redis transaction on a cluster node a consistent view, while the node keeps
 * applying entries of the Raft log to its store.
 *
 * Each *attempt* to run the transaction has three steps:
 * - It waits for a *fence*, after which the local store has every acknowledged write.
 * - It runs its commands, the *body*.
 * - It is *checked*, unless it reads only one key. The node confirms, between two entries, that
 *   each key that was read is unchanged. If the attempt has read too many keys for that, or has
 *   gone through the whole store, the index of the last applied entry must still be the same
 *   instead.
 *
 * For example, MGET reads a before an entry that writes both a and b, and reads b after it. The
 * check finds that a has changed, which is a *conflict*. The next attempt then *pauses* the
 * applying of entries, or at the leader runs among the writers in a *commit group* (committer.h).
 *
 * Reads of the store are valid only while the node's *epoch* stays the same and is not 0. It
 * changes when the node loses its data, which fails the attempt. node_reads.h has the method in
 * full.
 */
#include "server/txn/node/node_reads.h"

#include "base/assert.h"
#include "server/txn/node/committer.h"
#include "server/txn/node/node_calls.h"

static const struct gb_replicated_ops *ops_of(const struct gb_txn *txn)
{
    return txn->loop->backend->ops->replicated;
}

/* ---- pauses --------------------------------------------------------------------------------- */

/* Sends a request without operations, which the node serves between two entries, and waits for it.
 * Returns false if the attempt has ended. After -EBUSY it is repeated a little later
 * (GB_TXN_NEEDS_PAUSE, which has nothing to do with a pause of the log). */
static bool call_node(struct gb_txn *txn, struct gb_kv_request request)
{
    const int rc = gb_node_transact(txn->loop, &request);
    if (rc == -EBUSY) {
        return gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    }
    if (rc != GOBLIN_OK) {
        return gb_txn_fail(txn, rc);
    }
    return gb_txn_is_running(txn);
}

bool gb_node_reads_await_store(struct gb_txn *txn)
{
    return call_node(txn, (struct gb_kv_request){.ends_with_term = gb_txn_replica(txn).leads});
}

/* Stops the node from applying entries. The store first catches up, so that overlapping pauses
 * cannot stop it permanently. The last call returns once the node has finished any entry that it
 * had begun. */
static bool pause_log(struct gb_txn *txn)
{
    if (!gb_txn_require(txn, GB_TXN_ON_WORKER) || !gb_node_reads_await_store(txn)) {
        return false;
    }
    ops_of(txn)->pause_log(txn->loop->backend);
    txn->attempt.reads.has_paused = true;
    return call_node(txn, (struct gb_kv_request){.allow_stale = true});
}

/* ---- the body ------------------------------------------------------------------------------- */

/* Precedes every read, and acts only before the attempt's first: it requires the fence, starts any
 * pause, and notes the epoch and the log's index. Returns false if the attempt has ended. */
bool gb_node_reads_begin(struct gb_txn *txn)
{
    if (txn->attempt.epoch != 0 || !gb_txn_is_running(txn)) {
        return gb_txn_is_running(txn);
    }
    /* `fenced` and `own_end` are positions in the client's input. A fence covers all commands that
     * had arrived before it, so the reads of a pipeline share one. */
    if (txn->node.group == NULL && txn->node.fenced < txn->node.own_end) {
        return gb_txn_stop(txn, GB_TXN_NEEDS_FENCE);
    }
    if (txn->node.group == NULL && txn->node.pauses_log && !pause_log(txn)) {
        return false;
    }
    const struct gb_replica replica = gb_txn_replica(txn);
    txn->attempt.epoch = replica.epoch;
    txn->attempt.reads.index = replica.is_applying ? 0 : replica.index;
    if (replica.epoch == 0) {
        return gb_txn_fail(txn, GB_KV_EUNAVAILABLE);
    }
    return true;
}

/* Ends the attempt unless the store is still as it was at the first read. */
static void check_index(struct gb_txn *txn)
{
    txn->attempt.reads.needs_index = true;
    if (gb_txn_replica(txn).index != txn->attempt.reads.index) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
    }
}

/* Frees the attempt's keys once they are too many for a check. Only the index can validate it
 * then. */
void gb_node_reads_trim(struct gb_txn *txn)
{
    if (gb_txn_is_running(txn) && txn->attempt.key_count > GB_KV_ITEMS_MAX) {
        check_index(txn);
        gb_txn_forget_reads(txn);
    }
}

bool gb_txn_check_epoch(struct gb_txn *txn)
{
    const struct gb_replica replica = gb_txn_replica(txn);
    /* If the attempt may have seen part of an entry, the pipeline's next read needs a new fence, so
     * that it sees the rest. */
    txn->node.fenced = replica.is_applying ? 0 : txn->node.fenced;
    if (txn->attempt.epoch != 0 && txn->attempt.epoch != replica.epoch) {
        return gb_txn_fail(txn, GB_KV_EUNAVAILABLE);
    }
    return gb_txn_is_running(txn);
}

/* ---- fences --------------------------------------------------------------------------------- */

/* After a successful fence, the status GB_TXN_NEEDS_WORKER just starts the next attempt. */
static void end_fence(struct gb_txn *txn, int result)
{
    GB_ASSERT(txn->node.received >= txn->node.own_end);
    txn->node.fenced = result == GOBLIN_OK ? txn->node.received : 0;
    txn->status = result == GOBLIN_OK ? GB_TXN_NEEDS_WORKER : GB_TXN_FAILED;
    txn->error = result;
}

static void on_fenced(struct gb_fence *fence, int result)
{
    end_fence(fence->arg, result);
    gb_txn_conclude(fence->arg);
}

/* Starts a fence. Returns true if on_fenced will follow, and false if it has ended already. */
bool gb_node_reads_await_fence(struct gb_txn *txn)
{
    txn->node.fence = (struct gb_fence){
        .done = on_fenced, .arg = txn, .ends_with_term = gb_txn_replica(txn).leads};
    const int rc = ops_of(txn)->fence(txn->loop, &txn->node.fence);
    if (rc != GB_PENDING) {
        end_fence(txn, rc);
    }
    return rc == GB_PENDING;
}

/* ---- checks --------------------------------------------------------------------------------- */

/* Returns the condition that a key is still absent, or still has the version and the expiry that
 * were read. The result points to `expiry`. */
struct gb_kv_condition gb_txn_condition(const struct gb_txn_key *key, unsigned char expiry[8])
{
    GB_DEV_ASSERT(key->seen != GB_TXN_UNSEEN);
    if (key->seen == GB_TXN_ABSENT) {
        return (struct gb_kv_condition){.kind = GB_KV_IF_ABSENT, .key = gb_txn_name(key)};
    }
    gb_store_le64(expiry, (uint64_t)key->info.expires_ms);
    return (struct gb_kv_condition){.kind = GB_KV_IF_UNCHANGED,
                                    .key = gb_txn_name(key),
                                    .number = key->info.version,
                                    .meta = {expiry, 8}};
}

/* Chooses how the next attempt avoids another conflict. At the leader, a commit group delays only
 * Redis writers, but it needs a condition for each key. */
static void prepare_repeat(struct gb_txn *txn, bool has_conditions)
{
    if (txn->status != GB_TXN_CONFLICT) {
        return;
    }
    if (has_conditions && gb_txn_replica(txn).leads) {
        txn->place = GB_TXN_IN_COMMIT_GROUP;
    } else {
        txn->node.pauses_log = true;
    }
}

/* Returns whether one request can check all that the attempt has read. */
static bool fits_check(const struct gb_txn *txn)
{
    uint64_t bytes = 0;
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        bytes += key->name_len + 8;
    }
    return !txn->attempt.reads.needs_index && txn->attempt.key_count <= GB_KV_ITEMS_MAX &&
           bytes <= GB_KV_BYTES_MAX;
}

/* Prepares the request of the check: one condition for each key that was read. */
static void describe_reads(struct gb_txn *txn)
{
    const size_t count = txn->attempt.key_count;
    struct gb_kv_condition *conditions = gb_txn_alloc(txn, NULL, count * (sizeof(*conditions) + 8));
    /* The fence has made the store current, so no other node needs to be asked. */
    struct gb_kv_request request = {.conditions = conditions, .allow_stale = true};
    for (const struct gb_txn_key *key = txn->attempt.keys; key != NULL; key = key->next) {
        if (key->seen != GB_TXN_UNSEEN && conditions != NULL) {
            unsigned char *expiry =
                (unsigned char *)(conditions + count) + 8 * request.condition_count;
            conditions[request.condition_count++] = gb_txn_condition(key, expiry);
        }
    }
    txn->node.check.request = request;
}

/* Follows the body, and ends any pause. It validates the attempt by the index at once, or prepares
 * the request that gb_node_reads_check will send from the event loop. */
void gb_node_reads_end(struct gb_txn *txn)
{
    GB_ASSERT(!gb_txn_is_running(txn) || txn->attempt.write_count == 0);
    const bool has_paused = txn->attempt.reads.has_paused;
    if (gb_txn_check_epoch(txn) && txn->mode == GB_TXN_LOCKING) {
        if (has_paused || !fits_check(txn)) {
            check_index(txn);
        } else if (txn->attempt.key_count > 0) {
            describe_reads(txn);
            gb_txn_stop(txn, GB_TXN_NEEDS_CHECK);
        }
    }
    if (has_paused) {
        ops_of(txn)->resume_log(txn->loop->backend);
    }
    if (txn->status != GB_TXN_NEEDS_CHECK) {
        const bool has_conditions = !txn->attempt.reads.needs_index;
        gb_txn_free_attempt(txn);
        prepare_repeat(txn, has_conditions);
    }
}

static void end_check(struct gb_txn *txn, int status)
{
    txn->status = GB_TXN_RUNNING;
    if (status == GOBLIN_CHANGED) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
        prepare_repeat(txn, true);
    } else if (status == -EBUSY) {
        gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    } else if (status != GOBLIN_OK) {
        gb_txn_fail(txn, status);
    }
}

static void on_checked(struct gb_transaction *check, const struct gb_kv_response *response)
{
    end_check(check->arg, response->status);
    gb_txn_conclude(check->arg);
}

/* Sends the prepared check. Returns true if on_checked will follow, and false if it has ended. */
bool gb_node_reads_check(struct gb_txn *txn)
{
    txn->node.check.done = on_checked;
    txn->node.check.arg = txn;
    const int rc = ops_of(txn)->transact(txn->loop, &txn->node.check);
    gb_txn_free_attempt(txn);
    if (rc != GB_PENDING) {
        end_check(txn, rc);
    }
    return rc == GB_PENDING;
}
