/*
 * The node's interface to libraft, which decides elections and commits (Raft paper, section 5).
 * Only raft_step is used, so libraft does no I/O. It sees the terms of entries and the members, but
 * no other payloads.
 *
 * Each function that passes an event to libraft also executes the resulting actions: it writes the
 * journal, sends messages, and updates the node's commit index, leader and members.
 */
#ifndef GB_CLUSTER_CONSENSUS_H
#define GB_CLUSTER_CONSENSUS_H

#include "cluster/node/node_internal.h"

/* Starts libraft from the contents of the journal. An error fails the node. */
void gb_consensus_start(struct gb_node *node);
void gb_consensus_stop(struct gb_node *node);

/* Handles a Raft message: an append, a vote request, their responses, a snapshot offer, or the
 * instruction to take over. */
void gb_consensus_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* Prevents timeouts while a long message is arriving and heartbeats are queued after it. */
void gb_consensus_receive_partial(struct gb_node *node, uint64_t from);
/* Runs libraft's timer if it is due: a leader sends heartbeats, and a follower campaigns. */
void gb_consensus_tick(struct gb_node *node);
/* Reports that the journal is synced up to `index`. */
void gb_consensus_persisted(struct gb_node *node, uint64_t index);
/* Reports that the journal has a new snapshot, or was trimmed. */
void gb_consensus_on_snapshot(struct gb_node *node);

/* Appends an entry to the log. This node must lead, and not be transferring leadership. */
void gb_consensus_submit(struct gb_node *node, enum gb_entry_type type,
                         struct goblin_slice payload);
/* Makes the voter `to` start an election at once (Raft thesis, section 3.10). This node must lead,
 * and not be transferring leadership already. */
void gb_consensus_transfer(struct gb_node *node, uint64_t to);
/* Sends a snapshot offer with the journal's snapshot to a member. This node must lead. */
void gb_consensus_offer_snapshot(struct gb_node *node, uint64_t to);

enum gb_kv_role gb_consensus_role(const struct gb_node *node);
/* Returns the last entry that a member is known to have (Raft's matchIndex), or 0 if this node does
 * not lead. */
uint64_t gb_consensus_match(const struct gb_node *node, uint64_t id);
/* Returns the oldest entry that libraft believes to be in the log. */
uint64_t gb_consensus_oldest(const struct gb_node *node);
bool gb_consensus_is_transferring(const struct gb_node *node);
/* Returns whether the latest membership change is not committed yet. */
bool gb_consensus_is_changing(const struct gb_node *node);

#endif
