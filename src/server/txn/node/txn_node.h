/*
 * Transactions on a cluster node (docs/adr/0064).
 *
 * Problem: A node's store may lag, and any node may believe that it leads. Commands must still be
 * strictly serializable, also beside the writes of other protocols.
 *
 * Method: The body reads the node's own store, and takes no locks. One that writes runs in a group
 * at the leader (committer.h), whose request has a condition for each key that was read. One that
 * only reads needs no entry in the log (node_reads.h).
 *
 * Invariants: Every key that a transaction has read was unchanged at one moment between its start
 * and its end, at which its writes took effect. All errors but GB_KV_EUNKNOWN mean that nothing
 * was written, unless the mode is GB_TXN_IN_PIECES.
 *
 * Threads: the body's, unless stated.
 */
#ifndef GB_SERVER_TXN_NODE_H
#define GB_SERVER_TXN_NODE_H

#include "server/txn/txn.h"

/* Makes them the transactions of a node. Call before any starts. Errors: -ENOMEM, -EAGAIN. */
int gb_txns_replicate(struct gb_txns *txns);

/* Threads: any. */
static inline struct gb_replica gb_txn_replica(const struct gb_txn *txn)
{
    return txn->loop->backend->ops->replicated->replica(txn->loop->backend);
}

#endif
