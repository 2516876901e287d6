/*
 * Commits the Redis transactions of a standalone server (docs/adr/0060). txn.h describes
 * transactions in general, and node/txn_node.h those of a cluster node.
 *
 * A transaction locks each key that it opens, and keeps its writes in memory. The server's other
 * protocols, such as memcached, take no locks, so the commit first checks that they have not
 * changed a key that the transaction has read. If one has, the writes are discarded and the
 * transaction runs again. After ten seconds of such conflicts, it fails with GB_TXN_EBUSY.
 *
 * The commit writes to the store directly: one key by itself, and several keys as an atomic batch.
 * Writes that do not fit one batch are committed in several steps, called *pieces* (txn_commit.c).
 * Such a commit is not atomic. The locks hide its intermediate states from other Redis commands,
 * but other protocols can see them, and a crash or an error may leave only some of the pieces.
 * After the first piece the transaction cannot run again, so later pieces do not check for changes.
 *
 * Transactions whose writes must reach the drive before their reply share the wait for the drive
 * (txn_flush.c).
 */
#ifndef GB_SERVER_TXN_LOCAL_H
#define GB_SERVER_TXN_LOCAL_H

#include "server/txn/txn.h"

/* Pass this to gb_txns_init. */
extern const struct gb_txn_ops gb_local_txn_ops;

#endif
