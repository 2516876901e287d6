/*
 * Declarations shared by consensus.c, which steps libraft, and consensus_receive.c, which passes it
 * the messages of peers.
 */
#ifndef GB_CLUSTER_CONSENSUS_INTERNAL_H
#define GB_CLUSTER_CONSENSUS_INTERNAL_H

#include <raft.h>

#include "cluster/node/consensus.h"

static_assert(RAFT_VERSION_NUMBER == 2201, "the guards are those of libraft 0.22.1");

struct gb_consensus {
    struct raft raft;
    uint64_t members_index; /* the index of the configuration in node->members */
};

/* An event for libraft, with the context that libraft does not keep. */
struct gb_consensus_event {
    struct raft_event event;
    const struct raft_entry *entries;            /* the event's entries, in libraft's form */
    const struct gb_message_entry *full_entries; /* the same entries with their payloads */
    /* The snapshot, if the event is a snapshot offer. */
    const struct gb_snapshot *offer;
    bool stale;            /* the message is from the leader of an older term */
    unsigned stored_count; /* output: the number of entries that libraft wanted stored */
};

/* Returns whether a guard is enabled. Only tests disable guards. */
static inline bool gb_consensus_has_guard(const struct gb_node *node, enum gb_node_guard guard)
{
    return (node->options.without_guards & guard) == 0;
}

/* Passes one event to libraft and executes the resulting actions. An error fails the node. */
void gb_consensus_step(struct gb_node *node, struct gb_consensus_event *step);
/* Notifies libraft that its uncommitted configuration is committed. */
void gb_consensus_commit_members(struct gb_node *node);

/* Converts members to libraft's form. The caller closes `configuration`, unless libraft takes
 * ownership of it. Returns false if the node has failed. */
bool gb_consensus_convert_members(struct gb_node *node, struct raft_configuration *configuration,
                                  const struct gb_kv_members *members);
/* Converts an entry to libraft's form, in which only a membership change has a payload. The caller
 * frees entry->buf.base with raft_free. */
void gb_consensus_convert_entry(struct gb_node *node, struct raft_entry *entry,
                                const struct gb_message_entry *full);

#endif
