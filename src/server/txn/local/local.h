/*
 * Commits the transactions of a standalone server (docs/adr/0060).
 *
 * A transaction locks each key that it opens. Its commit checks that no other protocol has changed
 * those keys, and writes to the store directly: one key by itself, several as a batch, and more
 * than fit a batch in pieces (txn_commit.c). Writes that must reach the drive share their wait for
 * it (txn_flush.c).
 */
#ifndef GB_SERVER_TXN_LOCAL_H
#define GB_SERVER_TXN_LOCAL_H

#include "server/txn/txn.h"

/* Pass this to gb_txns_init. */
extern const struct gb_txn_ops gb_local_txn_ops;

#endif
