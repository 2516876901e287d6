/*
 * Lets the transactions of a pipeline share one batch, and so one wait for the drive.
 *
 * Problem: With `written` or `synced`, a batch must be durable before anything builds on it
 * (txn_flush.c). Tagged saves all read and write their tag, so each would wait for the last. On a
 * cluster node, every write waits for its commit group.
 *
 * Method: If an attempt is going to wait on its own, its body may *join* the client's next
 * transactions to it. They see its pending writes, and a crash keeps all of them or none. If they
 * keep it from committing, the attempt is *split*: it is repeated with fewer of them.
 *
 * For example, the fourth of five scripts exceeds its memory. The first three are repeated, and
 * commit together. The fourth then starts a transaction of its own, and only it gets the error.
 *
 * Invariants: An attempt with joined transactions commits as exactly one batch. One whose batch may
 * have been stored is not repeated, so its error is that of all its transactions.
 *
 * Threads: the body's.
 */
#ifndef GB_SERVER_TXN_JOIN_H
#define GB_SERVER_TXN_JOIN_H

#include "server/txn/txn.h"

/* Returns whether another transaction would share the attempt's wait. */
bool gb_txn_may_join(const struct gb_txn *txn);
/* Call after that, and then run the further transaction. Returns gb_txn_is_running. */
bool gb_txn_join(struct gb_txn *txn);

#endif
