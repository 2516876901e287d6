/*
 * libraft's core, driven by raft_step alone. It sees terms and members, never other payloads.
 * Each call carries out what the core asks for: it writes the journal, sends messages, and updates
 * the node's commit index, leader and members.
 */
#ifndef GB_CLUSTER_CONSENSUS_H
#define GB_CLUSTER_CONSENSUS_H

#include "cluster/node/node_internal.h"

/* From the journal. A failure ends the node. */
void gb_consensus_start(struct gb_node *node);
void gb_consensus_stop(struct gb_node *node);

void gb_consensus_receive(struct gb_node *node, uint64_t from, const struct gb_message *message);
/* A message is arriving, and heartbeats wait behind it. */
void gb_consensus_expect(struct gb_node *node, uint64_t from);
void gb_consensus_tick(struct gb_node *node);
void gb_consensus_persisted(struct gb_node *node, uint64_t index);
/* The journal has a new floor, or was trimmed. */
void gb_consensus_floored(struct gb_node *node);

/* Of a leader that is not transferring. */
void gb_consensus_submit(struct gb_node *node, enum gb_entry_type type,
                         struct goblin_slice payload);
void gb_consensus_transfer(struct gb_node *node, uint64_t to);
void gb_consensus_offer(struct gb_node *node, uint64_t to);

enum gb_kv_role gb_consensus_role(const struct gb_node *node);
/* The last entry that a member is known to have; 0 unless this node leads. */
uint64_t gb_consensus_match(const struct gb_node *node, uint64_t id);
bool gb_consensus_is_transferring(const struct gb_node *node);
/* The latest change of the members is not committed. */
bool gb_consensus_is_changing(const struct gb_node *node);

#endif
