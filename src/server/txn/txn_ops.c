/*
 * The functions of txn.h and txn_parts.h whose work differs between a standalone server and a
 * cluster node. Each passes its call on to the server's table of operations (txn_ops.h), so that
 * the Redis commands need not know on which kind of server they run.
 *
 * A transaction runs its commands, the *body*, in *attempts*, which keep their writes in memory and
 * can be discarded and repeated. An attempt runs at a *place*: the event loop, a worker thread or,
 * at a cluster's leader, the thread that commits writes. The functions that take a non-const
 * transaction may end its attempt, for example to repeat it at another place, and then return
 * false.
 */
#include "server/txn/txn_ops.h"

#include "base/assert.h"

/* Blocks until all earlier writes are as durable as the server's settings require. Standalone
 * only. */
int gb_txns_flush(struct gb_txns *txns, const struct gb_loop *loop)
{
    GB_ASSERT(txns->ops->flush != NULL);
    return txns->ops->flush(txns, loop);
}

/* Returns whether a long value may be streamed into the store while it arrives from the client. */
bool gb_txn_takes_uploads(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->takes_uploads;
}

enum goblin_durability gb_txn_upload_durability(const struct gb_txn *txn)
{
    GB_ASSERT(gb_txn_takes_uploads(txn));
    return gb_txn_ops_of(txn)->upload_durability(txn);
}

/* Returns false on a cluster node that is not the leader. */
bool gb_txn_may_write(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->may_write(txn);
}

/* Announces that the body may write, so that the leader moves it to the place for writes before it
 * does its work. A standalone server can write at any place, and a follower at none. */
bool gb_txn_prepare_writes(struct gb_txn *txn)
{
    const enum gb_txn_place place = gb_txn_ops_of(txn)->write_place;
    if (place == GB_TXN_ON_LOOP || !gb_txn_may_write(txn)) {
        return true;
    }
    if (txn->node.pauses_log) {
        return true; /* it is being repeated as a read, and moves only if it does write */
    }
    return gb_txn_require(txn, place);
}

/* Announces that the body does write. On a follower, this fails the transaction. */
bool gb_txn_expect_writes(struct gb_txn *txn)
{
    txn->is_writer = true;
    return gb_txn_ops_of(txn)->expect_writes(txn);
}

/* Precedes reads of the store that bypass the transaction's keys. A node first makes its store
 * current. */
bool gb_txn_begin_reads(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->begin_reads(txn);
}

/* Precedes a read of the store's counts of keys. */
bool gb_txn_begin_count(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->begin_count(txn);
}

/* Bounds the memory and the time of a long body, which calls this between its steps. */
bool gb_txn_trim(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->trim(txn);
}

/* Isolates all keys from other transactions, so that the body can go through the store itself. */
bool gb_txn_publish(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->publish(txn);
}

/* Does the same before the body changes the store itself. A node refuses that. */
bool gb_txn_write_through(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->write_through(txn);
}

/* Returns whether the store can be cleared in one step. If not, FLUSHALL uses gb_txn_delete_all. */
bool gb_txn_has_clears(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->delete_all == NULL;
}

bool gb_txn_delete_all(struct gb_txn *txn, bool (*selects)(void *arg, struct goblin_slice key),
                       void *arg)
{
    GB_ASSERT(!gb_txn_has_clears(txn));
    return gb_txn_ops_of(txn)->delete_all(txn, selects, arg);
}

/* Returns the size limit of a *part*, a hidden object that holds some of a large collection. */
uint64_t gb_txn_part_max_bytes(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->part_max_bytes(txn);
}

/* Returns whether the parts that a transaction replaces keep their space until it commits. */
bool gb_txn_holds_reserve(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->holds_reserve;
}
