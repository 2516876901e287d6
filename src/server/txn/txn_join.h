/*
 * Lets the transactions that a client has sent in a pipeline share one batch, and so one wait for
 * the drive. A transaction runs its commands, the *body*, in *attempts*, which keep their writes in
 * memory and can be discarded and repeated (txn.h).
 *
 * Problem: With the durability `written` or `synced`, a batch must be on the drive before another
 * transaction builds on it (local/txn_flush.c). Transactions in a pipeline often do that. For
 * example, an application that caches pages under a tag adds each page to the same set, so each
 * transaction would wait for the previous one's write. On a cluster node, every write waits for a
 * round trip to the followers.
 *
 * Method: If an attempt is going to wait on its own, its body may *join* the client's next
 * transactions to it. They see its pending writes, and a crash keeps all of them or none. If they
 * keep it from committing, the attempt is *split*: it is repeated with fewer of them.
 *
 * For example, the fourth of five scripts exceeds its memory. The first three are repeated, and
 * commit together. The fourth then starts a transaction of its own, and only it gets the error.
 *
 * Invariants: An attempt with joined transactions commits as exactly one batch. An attempt whose
 * batch may have been stored is not repeated, so all its transactions get its error.
 *
 * Threads: the thread that runs the body.
 */
#ifndef GB_SERVER_TXN_JOIN_H
#define GB_SERVER_TXN_JOIN_H

#include "server/txn/txn.h"

/* Returns whether another transaction would share the attempt's wait. */
bool gb_txn_may_join(const struct gb_txn *txn);
/* Call if gb_txn_may_join allows it, and then run the further transaction. Returns
 * gb_txn_is_running. */
bool gb_txn_join(struct gb_txn *txn);

#endif
