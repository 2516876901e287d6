/*
 * Isolates the transactions of a node that only read, and run outside a commit group.
 *
 * Problem: The node applies entries while a body reads its store. The body must see the state
 * between two entries, however many keys it reads and however busy they are.
 *
 * Method: An attempt first waits for a *fence*, after which the store has every acknowledged write.
 * Unless it is a single read, a *check* follows: the node tests a condition for each key, between
 * two entries. An attempt that lists keys, or has too many for one request, forgets them instead.
 * It is valid if the node has applied no entry since its first read.
 *
 * After a conflict, the next attempt *pauses* the log: the node applies no entry until the attempt
 * ends, so it cannot conflict again. A leader prefers a commit group for the reads that a check can
 * cover.
 *
 * Invariants: A pause lies within one attempt on a worker, so it never waits in a queue. Only
 * progress depends on it.
 *
 * Threads: the body's, unless stated.
 */
#ifndef GB_SERVER_NODE_READS_H
#define GB_SERVER_NODE_READS_H

#include "server/txn/txn_internal.h"

/* These are the members `begin_reads`, `commit`, `await_fence` and `check_reads` of txn_ops.h. */
bool gb_node_reads_begin(struct gb_txn *txn);
void gb_node_reads_end(struct gb_txn *txn);
bool gb_node_reads_await_fence(struct gb_txn *txn);
bool gb_node_reads_check(struct gb_txn *txn);

/* Bounds the memory for the keys of an attempt outside a commit group. */
void gb_node_reads_trim(struct gb_txn *txn);
/* Blocks until the store has every acknowledged write. Returns gb_txn_is_running. */
bool gb_node_reads_await_store(struct gb_txn *txn);

/* Returns the condition that a key is as it was seen. That points to `expiry`. */
struct gb_kv_condition gb_txn_condition(const struct gb_txn_key *key, unsigned char expiry[8]);
/* Fails the attempt if the node has lost its data since the first read. */
bool gb_txn_check_epoch(struct gb_txn *txn);

#endif
