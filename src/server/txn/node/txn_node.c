/* Fills in the table of operations for a cluster node, and runs the transactions that need no
 * round: see txn_node.h. */
#include "server/txn/node/txn_node.h"

#include "base/assert.h"
#include "base/macros.h"
#include "server/txn/node/node_parts.h"
#include "server/txn/node/rounds.h"

#define JOINED_MAX 254u /* other clients wait meanwhile */

static const struct gb_replicated_ops *ops_of(const struct gb_txn *txn)
{
    return txn->loop->backend->ops->replicated;
}

static bool expect_writes(struct gb_txn *txn)
{
    if (txn->node.round != NULL) {
        return gb_txn_is_running(txn);
    }
    return gb_txn_replica(txn).leads ? gb_txn_require(txn, GB_TXN_IN_ROUND)
                                     : gb_txn_fail(txn, GB_KV_ENOTLEADER);
}

static bool begin_reads(struct gb_txn *txn)
{
    if (txn->attempt.epoch != 0) {
        return gb_txn_is_running(txn);
    }
    if (txn->node.round == NULL && txn->node.fenced < txn->node.own_end) {
        return gb_txn_stop(txn, GB_TXN_NEEDS_FENCE);
    }
    txn->attempt.epoch = gb_txn_replica(txn).epoch;
    return txn->attempt.epoch != 0 ? gb_txn_is_running(txn) : gb_txn_fail(txn, GB_KV_EUNAVAILABLE);
}

bool gb_txn_check_epoch(struct gb_txn *txn)
{
    const struct gb_replica replica = gb_txn_replica(txn);
    /* If it has seen the start of an entry, the pipeline's next read must wait for the rest. */
    txn->node.fenced = replica.is_applying ? 0 : txn->node.fenced;
    return txn->attempt.epoch == 0 || txn->attempt.epoch == replica.epoch
               ? gb_txn_is_running(txn)
               : gb_txn_fail(txn, GB_KV_EUNAVAILABLE);
}

/* ---- fences --------------------------------------------------------------------------------- */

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

static bool await_fence(struct gb_txn *txn)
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

/* At the leader, a round keeps other Redis clients from changing the keys again. */
static void prepare_repeat(struct gb_txn *txn)
{
    if (txn->status == GB_TXN_CONFLICT && gb_txn_replica(txn).leads) {
        txn->place = GB_TXN_IN_ROUND;
    }
}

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

/* Ends an attempt outside a round. Frees it, unless its status becomes GB_TXN_NEEDS_CHECK. */
static void end_reads(struct gb_txn *txn)
{
    GB_ASSERT(!gb_txn_is_running(txn) || txn->attempt.write_count == 0);
    if (gb_txn_check_epoch(txn) && txn->mode == GB_TXN_LOCKING && txn->attempt.key_count > 0) {
        describe_reads(txn);
        gb_txn_stop(txn, GB_TXN_NEEDS_CHECK);
    }
    if (txn->status != GB_TXN_NEEDS_CHECK) {
        gb_txn_free_attempt(txn);
        prepare_repeat(txn);
    }
}

static void end_check(struct gb_txn *txn, int status)
{
    txn->status = GB_TXN_RUNNING;
    if (status == GOBLIN_CHANGED) {
        gb_txn_stop(txn, GB_TXN_CONFLICT);
        prepare_repeat(txn);
    } else if (status == -EBUSY) {
        gb_txn_stop(txn, GB_TXN_NEEDS_PAUSE);
    } else if (status != GOBLIN_OK) {
        gb_txn_fail(txn, status == GOBLIN_ETOOBIG ? GB_TXN_EREQUEST : status);
    }
}

static void on_checked(struct gb_transaction *check, const struct gb_kv_response *response)
{
    end_check(check->arg, response->status);
    gb_txn_conclude(check->arg);
}

static bool check_reads(struct gb_txn *txn)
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

/* ---- the table of operations ---------------------------------------------------------------- */

static bool may_write(const struct gb_txn *txn)
{
    return gb_txn_replica(txn).leads;
}

static bool trim(struct gb_txn *txn)
{
    if (txn->attempt.key_count > GB_KV_LOCAL_ITEMS_MAX) {
        return gb_txn_fail(txn, GB_TXN_EREQUEST);
    }
    return gb_txn_check(txn);
}

static bool publish(struct gb_txn *txn)
{
    return gb_txn_fail(txn, GB_TXN_EWALK);
}

static bool write_through(struct gb_txn *txn)
{
    return gb_txn_require(txn, GB_TXN_ON_WORKER) && publish(txn);
}

static int64_t read_clock_ms(const struct gb_txn *txn)
{
    const struct gb_replica replica = gb_txn_replica(txn);
    if (txn->node.round == NULL) {
        return replica.now_ms;
    }
    return gb_round_time_ms(txn->node.round, replica.steady_ms);
}

static struct gb_txn_key *open_key(struct gb_txn *txn, struct goblin_slice name, uint64_t hash)
{
    begin_reads(txn);
    struct gb_txn_key *key = gb_txn_add_key(txn, name, hash);
    if (key != NULL && txn->node.round != NULL) {
        gb_round_inherit(txn, key);
    }
    return key;
}

/* A transaction that was admitted keeps its keys if their slot leaves meanwhile. */
static int stat_key(struct gb_txn *txn, struct goblin_slice name, struct goblin_info *info)
{
    return gb_backend_stat(txn->loop, name, info);
}

/* Most of a request is left for the next transaction, whose size is unknown. */
static bool shares_wait(const struct gb_txn *txn)
{
    return txn->node.round != NULL && txn->joined.count < JOINED_MAX &&
           txn->attempt.key_count < GB_KV_ITEMS_MAX / 4 &&
           txn->attempt.value_bytes < GB_TXN_WINDOW_BYTES;
}

/* The earlier members of its round keep their memory until it has ended. */
static bool prepare_memory_wait(struct gb_txn *txn)
{
    if (txn->node.round != NULL && !gb_round_is_empty(txn->node.round)) {
        return gb_round_leave(txn);
    }
    return gb_txn_is_running(txn);
}

static void fini(struct gb_txns *txns)
{
    gb_rounds_destroy(txns->rounds);
}

static const struct gb_txn_ops node_ops = {
    .write_place = GB_TXN_IN_ROUND,
    .holds_reserve = true,
    .may_write = may_write,
    .expect_writes = expect_writes,
    .begin_reads = begin_reads,
    .begin_count = begin_reads,
    .trim = trim,
    .publish = publish,
    .write_through = write_through,
    .part_max_bytes = gb_node_parts_max_bytes,
    .read_clock_ms = read_clock_ms,
    .open_key = open_key,
    .stat = stat_key,
    .write_expiry = gb_txn_keep_expiry,
    .write_part = gb_node_parts_write,
    .delete_part = gb_node_parts_delete,
    .shares_wait = shares_wait,
    .commit = end_reads,
    .delete_all = gb_node_delete_all,
    .find_pending_part = gb_node_parts_find_pending,
    .prepare_memory_wait = prepare_memory_wait,
    .submit = gb_rounds_submit,
    .await_fence = await_fence,
    .check_reads = check_reads,
    .fini = fini,
};

int gb_txns_replicate(struct gb_txns *txns)
{
    const int rc = gb_rounds_create(&txns->rounds);
    if (rc == GOBLIN_OK) {
        txns->ops = &node_ops;
    }
    return rc;
}
