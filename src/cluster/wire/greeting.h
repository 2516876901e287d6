/*
 * The first frame on a connection between nodes. Both sides send it before they read, so a node
 * also learns who answers when that is another cluster. docs/internals/cluster-format.md has the
 * bytes.
 */
#ifndef GB_CLUSTER_GREETING_H
#define GB_CLUSTER_GREETING_H

#include "cluster/wire/message.h"

#define GB_GREETING_BYTES_MAX 256u

enum gb_phase {
    GB_PHASE_UNTOLD,   /* the sender's format is below 3 */
    GB_PHASE_BLANK,    /* a host that has not created its node yet; its cluster id is 0 */
    GB_PHASE_FOUNDING, /* a founding member that has never followed a leader */
    GB_PHASE_JOINING,  /* a node that waits to be added */
    GB_PHASE_MEMBER,
};

struct gb_greeting {
    struct gb_sender sender;
    bool lease_reads;
    uint32_t election_ms;
    uint64_t cluster_id;

    enum gb_phase phase;
    uint64_t name_hash;   /* 0: unknown */
    uint64_t proposed_id; /* of the cluster that a blank host would found */
    unsigned used_count;
    uint32_t used_ids[GB_ROSTER_MAX]; /* of nodes that have run in the cluster */
};

/* In GB_MESSAGE_FORMAT. */
void gb_greeting_encode(struct gb_outbuf *out, const struct gb_greeting *greeting);
/* False: it is not a greeting. What a later format appends is ignored. */
bool gb_greeting_decode(struct gb_greeting *greeting, struct goblin_slice bytes);

/* A name that is unknown could be any. */
static inline bool gb_greeting_may_be_named(const struct gb_greeting *greeting, uint64_t name_hash)
{
    return greeting->name_hash == 0 || name_hash == 0 || greeting->name_hash == name_hash;
}

#endif
