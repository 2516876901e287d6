/*
 * Stores the parts of long values when the server is a node of a Raft cluster. A value such as a
 * large Redis hash consists of several objects. The *owner* is the object under the user's key. It
 * lists hidden objects, its *parts*, each in a numbered *slot* from which the part's key follows
 * (txn_parts.h). Transactions commit in groups, and each group is one request to the cluster
 * (committer.h).
 *
 * Problem: A transaction can write hundreds of parts, and supersede most of them itself. A request
 * for each part would delay all writers by as many round trips.
 *
 * Method: A short part stays *pending*: it is a put in the transaction's memory, where this
 * transaction and the later ones of its group read it. It normally commits in the same request as
 * its owner. If that request or the cluster's quota may be too small, the parts that are still
 * pending when the commands have run are stored first, many in one request. A long part, or a part
 * for which memory is short, is uploaded at once, by the thread for long transactions.
 *
 * Invariants:
 * - The request that puts a pending part also writes the owner, or has the condition that the owner
 *   is unchanged.
 * - Any other part is put only into an empty slot, and the commit has a condition on its version.
 * - A transaction that fails is dropped from its group, but deleting a stored part cannot be
 *   undone. So no transaction deletes a part that an earlier transaction of its group has read.
 *
 * Threads: the thread that runs the transaction's commit group.
 */
#ifndef GB_SERVER_NODE_PARTS_H
#define GB_SERVER_NODE_PARTS_H

#include "server/txn/txn_parts.h"

/* Returns the largest size that a part may have. */
uint64_t gb_node_parts_max_bytes(const struct gb_txn *txn);
/* Returns the key of a part that the attempt or its group has yet to commit, or NULL. */
const struct gb_txn_key *gb_node_parts_find_pending(struct gb_txn *txn,
                                                    const struct gb_txn_key *owner, unsigned slot);
/* Writes a new part into the slot that `out` names, either as a pending put or by an upload.
 * Returns as gb_txn_write_part does. */
int gb_node_parts_write(struct gb_txn *txn, struct gb_txn_key *owner,
                        const struct gb_txn_new_part *part, struct gb_txn_part *out);
/* Deletes a part that the attempt has written, whether it is pending or stored. */
int gb_node_parts_delete(struct gb_txn *txn, struct goblin_slice name);
/* Deletes the parts that a failed attempt has stored. They would otherwise count against the quota
 * until the background sweep (sweep.h) finds them. */
void gb_node_parts_abandon(struct gb_txn *txn);
/* Adds a pending delete for each part that its owner will no longer list after the commit. */
void gb_node_parts_drop(struct gb_txn *txn);
/* Stores the attempt's pending parts ahead of the commit. Call it after the transaction's commands
 * have run. Returns gb_txn_is_running. */
bool gb_node_parts_store(struct gb_txn *txn);

#endif
