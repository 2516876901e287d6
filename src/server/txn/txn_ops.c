/*
 * The functions of txn.h and txn_parts.h whose work differs between a standalone server and a
 * cluster node. Each passes its call on to the server's table of operations (txn_ops.h), so that
 * the Redis commands need not know on which kind of server they run.
 */
#include "server/txn/txn_ops.h"

#include "base/assert.h"

int gb_txns_flush(struct gb_txns *txns, const struct gb_loop *loop)
{
    GB_ASSERT(txns->ops->flush != NULL);
    return txns->ops->flush(txns, loop);
}

bool gb_txn_takes_uploads(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->takes_uploads;
}

enum goblin_durability gb_txn_upload_durability(const struct gb_txn *txn)
{
    GB_ASSERT(gb_txn_takes_uploads(txn));
    return gb_txn_ops_of(txn)->upload_durability(txn);
}

bool gb_txn_may_write(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->may_write(txn);
}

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

bool gb_txn_expect_writes(struct gb_txn *txn)
{
    txn->is_writer = true;
    return gb_txn_ops_of(txn)->expect_writes(txn);
}

bool gb_txn_begin_reads(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->begin_reads(txn);
}

bool gb_txn_begin_count(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->begin_count(txn);
}

bool gb_txn_trim(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->trim(txn);
}

bool gb_txn_publish(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->publish(txn);
}

bool gb_txn_write_through(struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->write_through(txn);
}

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

uint64_t gb_txn_part_max_bytes(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->part_max_bytes(txn);
}

bool gb_txn_holds_reserve(const struct gb_txn *txn)
{
    return gb_txn_ops_of(txn)->holds_reserve;
}
