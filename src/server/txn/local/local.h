/*
 * Commits the Redis transactions of a standalone server (docs/adr/0060). txn.h describes
 * transactions in general, and node/txn_node.h those of a cluster node.
 *
 * A transaction locks each key that it opens, and keeps its writes in memory. Other protocols take
 * no locks, so the commit first checks that they have not changed those keys. It then writes to the
 * store directly: one key by itself, several keys as an atomic batch, and more than fit a batch in
 * several steps, called *pieces* (txn_commit.c). Writes that must reach the drive before their
 * reply share the wait for it (txn_flush.c).
 */
#ifndef GB_SERVER_TXN_LOCAL_H
#define GB_SERVER_TXN_LOCAL_H

#include "server/txn/txn.h"

/* Pass this to gb_txns_init. */
extern const struct gb_txn_ops gb_local_txn_ops;

#endif
