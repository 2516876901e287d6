/* The state that a node has only while it leads. Only the node's thread uses it. */
#ifndef GB_CLUSTER_LEADER_STATE_H
#define GB_CLUSTER_LEADER_STATE_H

#include "cluster/wire/effect.h"

#define GB_PEER_QUERIES 4u

/* The leader's state for another member, during one term. */
struct gb_follower_state {
    uint64_t id;

    /* replicate.c: libraft has scheduled the entries after `previous`, up to `send_to`. They are
     * read when the peer's connection and the limit on entries in flight allow it. `has_append`
     * says that a message is due, which is a heartbeat if no entry can be sent. */
    bool has_append;
    uint64_t previous;
    uint64_t previous_term;
    uint64_t send_to;
    /* The commit index that the peer can infer from the last append. */
    uint64_t commit_sent;
    uint64_t sent_from; /* the entries after this one, up to `sent_to`, are in flight */
    uint64_t sent_to;
    uint64_t sent_read_id; /* the first round issued after the first of those entries was sent */

    /* read.c */
    uint64_t confirmed; /* the highest read id that the peer has confirmed; 0: none */
    int64_t heard_ms;
    int64_t wall_ahead_ms; /* the peer's wall clock minus our monotonic clock */
    int64_t time_ahead_ms; /* its estimate of cluster time minus our monotonic clock */
    bool ready;
    /* The peer's pending queries for the read index, oldest first. */
    struct gb_peer_query {
        uint64_t peer_read_id; /* the read id of the query */
        /* The round that must be confirmed before the leader responds. */
        uint64_t own_read_id;
    } queries[GB_PEER_QUERIES];
    unsigned query_count;
};

/* The long value whose parts a leader is logging. */
struct gb_parts {
    uint64_t upload; /* the id of the upload; 0: none */
    uint64_t offset;
    uint64_t size;
    uint64_t from;       /* the node that forwards the parts; 0: this node */
    uint64_t indexes[2]; /* the entries of the last two parts, older first */
    int64_t heard_ms;
    uint64_t first_index; /* the entry of the first part; 0: the log has no unfinished value */
    uint64_t log_bytes;   /* the journal space of all entries since the first part */
};

/* The leader's state for one term. It is zeroed when the node stops leading. */
struct gb_leading {
    uint64_t term;          /* 0: this node does not lead */
    uint64_t first_read_id; /* the first confirmation round of this term */
    int64_t since_ms;
    uint64_t time_term; /* the term of the last timestamp in the log when this term began */
    /* An entry at the start of this term. Once it is committed, so are all earlier ones. 0: none
     * yet. */
    uint64_t barrier;
    /* This term's first entry of effects, which has a timestamp; 0: none yet. */
    uint64_t first_stamp;
    struct gb_state state;      /* after all evaluated requests; valid if `evaluating` */
    struct gb_totals responses; /* the part of state.totals that stored responses take */
    bool evaluating;
    int64_t stamped_ms; /* when the last entry of effects was closed */
    /* When and where the sweep for expired objects continues. */
    int64_t sweep_at_ms;
    uint64_t sweep_cursor;
    /* The open entry, which collects effects and will follow the journal's last entry. Empty: there
     * is none. */
    struct gb_outbuf open_entry;
    uint64_t window_bytes; /* the size of the entries that are closed but not applied */
    /* The last entry with effects that the overlay lacks: see evaluate.c. */
    uint64_t fragments_index;
    /* The long responses that wait for a commit. All count until the last one's entry is
     * applied. */
    struct gb_long_responses {
        uint64_t bytes;
        uint64_t last_index;
    } long_responses;
    struct gb_parts parts;
    uint64_t quota_index; /* the last quota entry that this leader has logged */
    /* The voter that is catching up to take over leadership; 0: none. */
    uint64_t successor;
    int64_t transfer_until_ms;
    bool transferred; /* a node was instructed to take over, so this term has no more leases */
    struct gb_follower_state peers[GB_KV_MEMBERS_MAX];
    unsigned peer_count;
};

#endif
