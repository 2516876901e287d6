/*
 * Redis transactions on a node of a Raft cluster (docs/adr/0064). txn.h describes transactions in
 * general, and local/local.h those of a standalone server.
 *
 * Problem: A node's store may lag, and any node may believe that it leads. Commands must still be
 * strictly serializable, also during the writes of other protocols.
 *
 * Method: A transaction's commands, its *body*, read the node's own store, and take no locks. A
 * transaction that writes runs at the leader, in a *commit group* with others (committer.h). The
 * group's request to the cluster has a condition for each key that was read. A transaction that
 * only reads needs no entry in the log (node_reads.h).
 *
 * For example, INCR reads 10 at version 7, and sends "if its version is 7, put 11". If the store
 * was out of date, or a memcached client has changed the key meanwhile, the condition fails and the
 * body runs again.
 *
 * Invariants: Every key that a transaction has read was unchanged at one moment between its start
 * and its end, at which its writes took effect. After the error GB_KV_EUNKNOWN, the writes may or
 * may not have been committed. All other errors mean that nothing was written, except in FLUSHDB
 * and FLUSHALL, which delete in several requests (the mode GB_TXN_IN_PIECES).
 *
 * Threads: the thread that runs the body, unless stated.
 */
#ifndef GB_SERVER_TXN_NODE_H
#define GB_SERVER_TXN_NODE_H

#include "server/txn/txn.h"

/* Switches a server's transactions to the method of a node, and starts the committer threads. Call
 * it before any transaction starts. Errors: -ENOMEM, -EAGAIN. */
int gb_txns_replicate(struct gb_txns *txns);

/* Returns the node's current role, clocks and position in the log. Threads: any. */
static inline struct gb_replica gb_txn_replica(const struct gb_txn *txn)
{
    return txn->loop->backend->ops->replicated->replica(txn->loop->backend);
}

#endif
