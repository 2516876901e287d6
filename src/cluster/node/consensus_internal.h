/* What consensus.c, which steps the core, shares with consensus_receive.c, which feeds it. */
#ifndef GB_CLUSTER_CONSENSUS_INTERNAL_H
#define GB_CLUSTER_CONSENSUS_INTERNAL_H

#include <raft.h>

#include "cluster/node/consensus.h"

_Static_assert(RAFT_VERSION_NUMBER == 2201, "the guards are those of libraft 0.22.1");

#define GB_CONSENSUS_INFLIGHT 512u /* entries for each follower; also the most in a message */

struct gb_consensus {
    struct raft raft;
    uint64_t members_index; /* of the configuration that the node's members were taken from */
};

/* An event, and what belongs to it that the core does not carry. */
struct gb_step {
    struct raft_event event;
    const struct raft_entry *entries;      /* those in the event, */
    const struct gb_message_entry *wholes; /* and the same with their payloads */
    const struct gb_snapshot *offer;
    bool stale;            /* the message is from the leader of an older term */
    unsigned stored_count; /* set by the step: the entries that the core has asked to store */
};

static inline bool gb_consensus_guards(const struct gb_node *node, enum gb_node_guard guard)
{
    return (node->options.without_guards & guard) == 0;
}

void gb_consensus_step(struct gb_node *node, struct gb_step *step);
/* Tells the core that its uncommitted configuration is committed. */
void gb_consensus_confirm(struct gb_node *node);

/* The caller closes `configuration`, unless the core takes it. False: the node has ended. */
bool gb_consensus_configure(struct gb_node *node, struct raft_configuration *configuration,
                            const struct gb_kv_members *members);
/* The caller frees entry->buf.base with raft_free. */
void gb_consensus_convert(struct gb_node *node, struct raft_entry *entry,
                          const struct gb_message_entry *whole);

#endif
