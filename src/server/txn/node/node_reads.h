/*
 * Isolates the Redis transactions of a cluster node that only read. They need no entry in the Raft
 * log, and normally run outside the commit groups in which the leader runs writes (committer.h). A
 * transaction runs its commands, the *body*, in *attempts*, which can be discarded and repeated.
 *
 * Problem: The node applies log entries to its store while a body reads that store. The body must
 * see the state between two entries, however many keys it reads and however busy they are.
 *
 * Method: An attempt first waits for a *fence*, after which the store has every acknowledged write.
 * Unless the body reads only one key, a *check* follows it: between two entries, the node tests for
 * each key that it is unchanged. An attempt that lists keys, or has too many for one request,
 * cannot be checked in that way. It is valid if the node has applied no entry since its first read.
 *
 * After a conflict, the next attempt *pauses* the log: the node applies no entry until the attempt
 * ends, so it cannot conflict again. At the leader, reads that a check can cover are repeated in a
 * commit group instead, which delays only Redis writers.
 *
 * Invariants: A pause begins and ends within one attempt on a worker thread, so the log is never
 * paused for an attempt that waits in a queue. Only progress depends on a pause, not correctness.
 *
 * Threads: the thread that runs the body, unless stated.
 */
#ifndef GB_SERVER_NODE_READS_H
#define GB_SERVER_NODE_READS_H

#include "server/txn/txn_internal.h"

/* The steps of an attempt, which the general transaction code calls through txn_ops.h. The first
 * precedes a read, and returns false if the attempt has ended, for example to wait for a fence. The
 * second follows the body, and prepares the check. */
bool gb_node_reads_begin(struct gb_txn *txn);
void gb_node_reads_end(struct gb_txn *txn);
/* These start the fence and the check. They return true if the result arrives later, through
 * gb_txn_conclude, and false if txn->status has it already. Threads: the event loop. */
bool gb_node_reads_await_fence(struct gb_txn *txn);
bool gb_node_reads_check(struct gb_txn *txn);

/* Bounds the memory for the keys of an attempt outside a commit group. */
void gb_node_reads_trim(struct gb_txn *txn);
/* Blocks until the store has every acknowledged write. Returns false if the attempt has ended. */
bool gb_node_reads_await_store(struct gb_txn *txn);

/* Returns the condition that a key is still as the attempt saw it. The result points to
 * `expiry`. */
struct gb_kv_condition gb_txn_condition(const struct gb_txn_key *key, unsigned char expiry[8]);
/* Fails the attempt if the node has lost its data since the first read. */
bool gb_txn_check_epoch(struct gb_txn *txn);

#endif
