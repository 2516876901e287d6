/*
 * The *sweep*, a background task that removes the remains of incomplete values. A large Redis
 * collection consists of an *owner*, the object under the user's key, and the hidden *parts* that
 * the owner lists (txn_parts.h).
 *
 * Problem: Garbage collection, a crash or another protocol can remove an owner without its parts,
 * and eviction can remove a part without its owner. What remains takes space, and no client can use
 * it.
 *
 * Method: While the store has parts and changes, walk its index in steps, with a fiftieth of one
 * CPU. A step collects the keys that look incomplete, and checks them again in a transaction, under
 * their locks. It reads nothing from the drive. In a cluster, the leader does that for all nodes.
 *
 * Invariants: Store mode removes nothing while a drive is missing, since that drive may hold the
 * rest of a value. Nothing is removed during a restore, because a cluster's backup has owners and
 * parts in any order.
 *
 * Threads: the event loop on which the sweep was started.
 */
#ifndef GB_SERVER_TXN_SWEEP_H
#define GB_SERVER_TXN_SWEEP_H

#include "server/txn/txn.h"

struct gb_part_sweep;

/* Starts the sweep on `loop`, with the transactions' shared state `txns`. Returns NULL without
 * memory. Destroy the result after the loop has ended. */
struct gb_part_sweep *gb_part_sweep_start(struct gb_txns *txns, struct gb_loop *loop);
/* Call it when the loop stops. */
void gb_part_sweep_stop(struct gb_part_sweep *sweep);
/* Starts a sweep on a server that has no other transactions, because it does not serve Redis. This
 * sweep registers with the loop like a protocol, and so stops with the loop by itself. Call it
 * after the real protocols have registered, because their positions must be the same on all
 * loops. */
struct gb_part_sweep *gb_part_sweep_start_alone(struct gb_loop *loop, const struct gb_txn_ops *ops);
void gb_part_sweep_destroy(struct gb_part_sweep *sweep); /* takes NULL */

#endif
