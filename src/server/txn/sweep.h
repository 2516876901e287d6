/*
 * Removes the parts (txn_parts.h) that no owner lists.
 *
 * Problem: Garbage collection, a crash or another protocol removes an owner without its
 * parts, and eviction may remove a part without its owner.
 *
 * Method: While the store has parts and changes, walk its index in steps, with a fiftieth of one
 * CPU. A step collects the keys that look incomplete, and checks them again under their locks. It
 * reads nothing from the drive. In a cluster, the leader does that for all nodes.
 *
 * Invariants: Store mode removes nothing while a drive is missing, since that may hold the rest.
 * Nothing is removed during a restore: a cluster's backup has owners and parts in any order.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_TXN_SWEEP_H
#define GB_SERVER_TXN_SWEEP_H

#include "server/txn/txn.h"

struct gb_part_sweep;

/* Returns NULL without memory. Destroy the result after the loop has ended. */
struct gb_part_sweep *gb_part_sweep_start(struct gb_txns *txns, struct gb_loop *loop);
/* Call it when the loop stops. */
void gb_part_sweep_stop(struct gb_part_sweep *sweep);
/* The same pair for a server without other transactions: this sweep stops with the loop. Call it
 * after the loop's protocols have started, whose positions must be the same on all loops. */
struct gb_part_sweep *gb_part_sweep_start_alone(struct gb_loop *loop, const struct gb_txn_ops *ops);
void gb_part_sweep_destroy(struct gb_part_sweep *sweep); /* takes NULL */

#endif
