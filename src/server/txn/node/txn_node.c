/*
 * Isolates and commits Redis transactions on a node of a Raft cluster. The general transaction code
 * is shared with standalone servers, and calls the functions here through the table at the end of
 * this file (txn_ops.h).
 *
 * A transaction runs its commands in *attempts*, which keep their writes in memory and can be
 * discarded and repeated. The functions that can end an attempt return whether it is still running.
 * A *long* transaction is one that uploads much data, and has a thread of its own for that.
 *
 * Most operations here distinguish two cases. If txn->node.group is set, the transaction runs at
 * the leader in a *commit group*, on top of the pending writes of the group's earlier transactions
 * (committer.h). Otherwise it has only read so far (node_reads.h), and its first write ends the
 * attempt, which is then repeated in a group. txn_node.h states the guarantees.
 */
#include "server/txn/node/txn_node.h"

#include "server/txn/node/committer.h"
#include "server/txn/node/node_calls.h"
#include "server/txn/node/node_parts.h"
#include "server/txn/node/node_reads.h"

#define JOINED_MAX 254u /* pipelined transactions in one attempt; other clients wait meanwhile */

/* Precedes a write. Outside a group, the leader repeats the attempt in one, and a follower
 * fails. */
static bool expect_writes(struct gb_txn *txn)
{
    if (txn->node.group != NULL) {
        return gb_txn_is_running(txn);
    }
    if (!gb_txn_replica(txn).leads) {
        return gb_txn_fail(txn, GB_KV_ENOTLEADER);
    }
    return gb_txn_require(txn, GB_TXN_IN_COMMIT_GROUP);
}

static bool may_write(const struct gb_txn *txn)
{
    return gb_txn_replica(txn).leads;
}

/* Is called between the steps of a long-running attempt, to bound its memory and its time. */
static bool trim(struct gb_txn *txn)
{
    if (txn->node.group == NULL) {
        gb_node_reads_trim(txn);
    }
    return gb_txn_check(txn);
}

/* A walk lists the store's keys, and adds no conditions to the group's request. So the store must
 * be current, the group must have no earlier transactions, and the other committer thread must not
 * commit meanwhile. */
static bool prepare_walk_in_commit_group(struct gb_txn *txn)
{
    if (!gb_commit_group_is_empty(txn->node.group)) {
        return gb_commit_group_leave(txn);
    }
    return gb_commit_group_lock_walk(txn) && gb_node_reads_await_store(txn);
}

/* Precedes a command that reads the store directly, such as KEYS in a script. The attempt's keys
 * then no longer describe all that it has read, which `needs_index` records. Its writes stay
 * pending. */
static bool publish(struct gb_txn *txn)
{
    if (!gb_node_reads_begin(txn) || txn->attempt.reads.needs_index) {
        return gb_txn_is_running(txn);
    }
    txn->attempt.reads.needs_index = true;
    if (txn->node.group == NULL) {
        return true;
    }
    return prepare_walk_in_commit_group(txn);
}

/* Precedes a command that would change the store directly, such as FLUSHALL within MULTI. A node
 * refuses that, because all its writes must pass through the Raft log. */
static bool write_through(struct gb_txn *txn)
{
    if (!gb_txn_require(txn, GB_TXN_ON_WORKER)) {
        return false;
    }
    return gb_txn_fail(txn, GB_TXN_ECLEAR);
}

/* Precedes the copying of a value. One that exceeds a request makes the transaction long. */
static bool expect_value(struct gb_txn *txn, uint64_t size)
{
    if (size <= GB_KV_BYTES_MAX) {
        return gb_txn_is_running(txn);
    }
    return gb_txn_expect_writes(txn) && gb_commit_group_require_long(txn);
}

static int64_t read_clock_ms(const struct gb_txn *txn)
{
    const struct gb_replica replica = gb_txn_replica(txn);
    if (txn->node.group == NULL) {
        return replica.now_ms;
    }
    return gb_commit_group_time_ms(txn->node.group, replica.steady_ms);
}

/* Adds a key to the attempt. In a group, the key is locked against the other thread that commits
 * groups, and starts in the state in which the group's earlier transactions have left it. */
static struct gb_txn_key *open_key(struct gb_txn *txn, struct goblin_slice name, uint64_t hash)
{
    if (gb_node_reads_begin(txn) && txn->node.group != NULL) {
        gb_commit_group_lock_key(txn, hash);
    }
    struct gb_txn_key *key = gb_txn_add_key(txn, name, hash);
    if (key != NULL && txn->node.group != NULL) {
        gb_commit_group_inherit(txn, key);
    }
    return key;
}

static bool hides(const struct gb_txn *txn, const struct goblin_info *info)
{
    return txn->node.group != NULL && gb_commit_group_hides(txn->node.group, info);
}

/* Looks an object up. A slow transaction may be run as of a moment in the near future, and then
 * does not see the objects that will have expired by that moment (commit_group_ahead.c). */
static int stat_key(struct gb_txn *txn, struct goblin_slice name, struct goblin_info *info)
{
    const int rc = gb_backend_stat(txn->loop, name, info);
    if (rc == GOBLIN_OK && hides(txn, info)) {
        *info = (struct goblin_info){};
        return GOBLIN_MISS;
    }
    return rc;
}

/* Returns whether the client's next transaction may join this attempt (txn_join.h). Its size is
 * unknown, so most of a request must still be free. */
static bool shares_wait(const struct gb_txn *txn)
{
    return txn->node.group != NULL && !txn->node.is_long && txn->joined.count < JOINED_MAX &&
           txn->attempt.key_count < GB_KV_ITEMS_MAX / 4 &&
           txn->attempt.value_bytes < GB_TXN_WINDOW_BYTES;
}

/* The earlier transactions of a group keep their memory until the group has ended, so a later one
 * must not wait for memory within that group. */
static bool prepare_memory_wait(struct gb_txn *txn)
{
    if (txn->node.group != NULL && !gb_commit_group_is_empty(txn->node.group)) {
        return gb_commit_group_leave(txn);
    }
    return gb_txn_is_running(txn);
}

static void fini(struct gb_txns *txns)
{
    gb_committer_destroy(txns->committer);
}

static const struct gb_txn_ops node_ops = {
    .write_place = GB_TXN_IN_COMMIT_GROUP,
    .holds_reserve = true,
    .may_write = may_write,
    .expect_writes = expect_writes,
    .begin_reads = gb_node_reads_begin,
    .begin_count = gb_node_reads_begin,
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
    .commit = gb_node_reads_end,
    .delete_all = gb_node_delete_all,
    .hides = hides,
    .find_pending_part = gb_node_parts_find_pending,
    .expect_value = expect_value,
    .prepare_memory_wait = prepare_memory_wait,
    .submit = gb_committer_submit,
    .await_fence = gb_node_reads_await_fence,
    .check_reads = gb_node_reads_check,
    .fini = fini,
};

int gb_txns_replicate(struct gb_txns *txns)
{
    const int rc = gb_committer_create(&txns->committer);
    if (rc == GOBLIN_OK) {
        txns->ops = &node_ops;
    }
    return rc;
}
