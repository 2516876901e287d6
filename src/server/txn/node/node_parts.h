/*
 * Stores the parts of values on a cluster node: see txn_parts.h.
 *
 * Problem: A transaction can write hundreds of parts, and supersede most of them itself. A commit
 * for each would delay all writers by as many round trips.
 *
 * Method: A short part is a pending put, which the attempt and the later transactions of its group
 * read from memory. It normally commits with its owner. If the request or the quota may be too
 * small for that, the parts that remain at the end of the body are stored first, many in one
 * request. A long part, or one for which memory is short, is uploaded at once, by the thread for
 * long transactions.
 *
 * Invariants: The request that puts a pending part writes its owner, or shows that it is unchanged.
 * Any other part is put only into an empty slot, and the commit depends on its version. No
 * transaction deletes a stored part on which an earlier one depends, because it may yet leave the
 * group.
 *
 * Threads: that of the group.
 */
#ifndef GB_SERVER_NODE_PARTS_H
#define GB_SERVER_NODE_PARTS_H

#include "server/txn/txn_parts.h"

/* Returns the size that a part may have. */
uint64_t gb_node_parts_max_bytes(const struct gb_txn *txn);
/* Returns the key of a part that the attempt or its group has yet to commit, or NULL. */
const struct gb_txn_key *gb_node_parts_find_pending(struct gb_txn *txn,
                                                    const struct gb_txn_key *owner, unsigned slot);
/* Like gb_txn_write_part, for the slot in `out`. */
int gb_node_parts_write(struct gb_txn *txn, struct gb_txn_key *owner,
                        const struct gb_txn_new_part *part, struct gb_txn_part *out);
/* Deletes a part that the attempt has written, whether it is pending or stored. */
int gb_node_parts_delete(struct gb_txn *txn, struct goblin_slice name);
/* Deletes the parts that a failed attempt has stored, which would take the quota until a sweep. */
void gb_node_parts_abandon(struct gb_txn *txn);
/* Adds the deletes of the parts that are no longer listed to the pending writes. */
void gb_node_parts_drop(struct gb_txn *txn);
/* Stores the attempt's pending parts, after its body. Returns gb_txn_is_running. */
bool gb_node_parts_store(struct gb_txn *txn);

#endif
