/*
 * The greeting is the first frame on a connection between nodes. Both sides send theirs before they
 * read, so a node learns who the peer is even if the peer belongs to another cluster.
 * docs/internals/cluster-format.md defines the bytes.
 */
#ifndef GB_CLUSTER_GREETING_H
#define GB_CLUSTER_GREETING_H

#include "cluster/wire/message.h"

#define GB_GREETING_BYTES_MAX 256u

/* Why a peer whose format is below GB_MESSAGE_FORMAT is refused, and the remedy. */
#define GB_GREETING_TOO_OLD                                                                        \
    "it runs a release before 0.7; upgrade the cluster to 0.7 first, or stop all nodes for the "   \
    "upgrade"

/* How far the sender is on its way to membership (ADR 48). */
enum gb_phase {
    GB_PHASE_UNKNOWN,  /* the sender's format is too old */
    GB_PHASE_BLANK,    /* a host that has not created its node yet; its cluster id is 0 */
    GB_PHASE_FOUNDING, /* a founding member that has never followed a leader */
    GB_PHASE_JOINING,  /* a node that waits to be added */
    GB_PHASE_MEMBER,
};

struct gb_greeting {
    struct gb_sender sender;
    bool lease_reads;
    uint64_t cluster_id;

    /* These and the incarnation are 0 if the sender's format is too old. */
    enum gb_phase phase;
    uint64_t name_hash;   /* hash of the cluster's name; 0: unknown */
    uint64_t proposed_id; /* the id of the cluster that a blank host would found */
    unsigned used_count;
    uint32_t used_ids[GB_ROSTER_MAX]; /* ids of the nodes that have run in the cluster */
};

/* Appends the greeting, always in format GB_MESSAGE_FORMAT. */
void gb_greeting_encode(struct gb_outbuf *out, const struct gb_greeting *greeting);
/* Decodes a greeting of any format, ignoring fields that later formats append. Returns false if the
 * bytes are not a greeting. */
bool gb_greeting_decode(struct gb_greeting *greeting, struct goblin_slice bytes);

/* Returns whether the sender's cluster may have the name with that hash. An unknown name matches
 * every name. */
static inline bool gb_greeting_name_may_match(const struct gb_greeting *greeting,
                                              uint64_t name_hash)
{
    return greeting->name_hash == 0 || name_hash == 0 || greeting->name_hash == name_hash;
}

#endif
