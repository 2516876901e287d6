/* The state that a node has only while it leads. Only the node's thread uses it. */
#ifndef GB_CLUSTER_LEADER_STATE_H
#define GB_CLUSTER_LEADER_STATE_H

#include "cluster/wire/effect.h"

#define GB_PEER_ASKS 4u

/* What a leader knows of another member, in its own term. */
struct gb_peer {
    uint64_t id;

    /* replicate.c: entries that the core has ordered sent. They are read when the peer has room. */
    bool has_append;
    uint64_t previous;
    uint64_t previous_term;
    uint64_t send_to;
    uint64_t commit_sent;
    uint64_t sent_from; /* the entries after this one, up to `sent_to`, are on their way */
    uint64_t sent_to;
    uint64_t sent_ticket; /* the first round after the first of them */

    /* read.c */
    uint64_t confirmed; /* the highest ticket */
    int64_t heard_ms;
    int64_t wall_ahead_ms; /* its wall clock less our monotonic one */
    int64_t time_ahead_ms; /* the same for its estimate of cluster time */
    bool ready;
    struct gb_peer_ask {
        uint64_t theirs; /* tickets */
        uint64_t ours;
    } asks[GB_PEER_ASKS];
    unsigned ask_count;
};

/* The long value whose parts a leader is logging. */
struct gb_parts {
    uint64_t upload; /* 0: none */
    uint64_t offset;
    uint64_t size;
    uint64_t from;       /* the node that forwards it; 0: none */
    uint64_t indexes[2]; /* of its last part but one, and of its last */
    int64_t heard_ms;
    uint64_t first_index; /* 0: the log has no unfinished value */
    uint64_t log_bytes;   /* of all entries since */
};

struct gb_leading {
    uint64_t term;         /* 0: this node does not lead */
    uint64_t first_ticket; /* of this term */
    int64_t since_ms;
    uint64_t time_term; /* of the last entry before its own that tells the time */
    uint64_t barrier;
    uint64_t first_stamp;     /* its first entry of effects; 0: none yet */
    struct gb_state state;    /* after all decisions; valid once `deciding` */
    struct gb_totals answers; /* of its totals, those of stored answers */
    bool deciding;
    int64_t stamped_ms; /* when the last entry of effects was closed */
    int64_t refused_ms; /* when the quota last refused a write */
    int64_t sweep_at_ms;
    uint64_t sweep_cursor;
    struct gb_outbuf open; /* the entry after the journal's last; empty: none */
    uint64_t window_bytes; /* of entries closed and not applied */
    struct gb_parts parts;
    uint64_t quota_index; /* of the last quota that it has logged */
    uint64_t handing_to;
    int64_t handing_until_ms;
    bool transferred; /* it has told a node to take over, and uses no lease any more */
    struct gb_peer peers[GB_KV_MEMBERS_MAX];
    unsigned peer_count;
};

#endif
