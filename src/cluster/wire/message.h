/*
 * The messages between nodes. Each has the same header (type, flags, term and three numbers) and a
 * body. docs/internals/cluster-format.md defines the bytes. The meaning of the numbers depends on
 * the type:
 *
 *     type        index / id      log_term / step      commit / hint      body
 *     APPEND      previous index  previous term        commit index       entries
 *     APPENDED    rejected index  -                    last index         -
 *     VOTE        last index      last term            object version     -
 *     VOTED       -               -                    -                  -
 *     OFFER       -               -                    -                  a snapshot
 *     TAKE_OVER   last index      last term            -                  -
 *     CONFIRM     read id          majority wall clock  cluster time       -
 *     CONFIRMED   read id          cluster time         wall clock         -
 *     ASK_INDEX   read id          -                    -                  -
 *     READ_INDEX  read id          -                    read index         -
 *     FORWARD     call id         -                    -                  a call's request
 *     FORWARDED   call id         -                    -                  its response
 *     ASK_COPY    copy id         -                    snapshot index     -
 *     COPY        copy id         chunk number         applied index      effects
 *     COPIED      copy id         chunks received      -                  -
 *     FETCH       repair id       offset               min applied index  a key
 *     FETCHED     repair id       offset               -                  an effect, unless absent
 *     ROSTER      match index     term of that entry   applied index      roster entries
 *     REPORT      last index      capacity in keys     capacity in bytes  gb_message_reach
 *
 * VOTE carries the latest object version as of the candidate's last entry, or 0 if the candidate
 * omits it.
 *
 * A leader that has no cluster time yet sends a CONFIRM with time 0. Its `step` is then the oldest
 * term from which the leader accepts an estimate of cluster time.
 *
 * The term of a COPY identifies the sender's walk over its store.
 *
 * A ROSTER from the leader has a term and the first two numbers. A ROSTER to a node that is not a
 * member has the sender's applied index, and the term of that entry.
 */
#ifndef GB_CLUSTER_MESSAGE_H
#define GB_CLUSTER_MESSAGE_H

#include "cluster/wire/effect.h"

/* The largest message: one entry with a request's effects, after a batch of other requests. */
#define GB_MESSAGE_BYTES_MAX (GB_KV_EFFECTS_MAX + (1u << 20))

/* The message format of releases 0.7 and later. A node announces it in its greeting, and refuses a
 * peer that announces an earlier one. */
#define GB_MESSAGE_FORMAT 6u

#define GB_MESSAGE_SECTIONS 16u /* of a copy that can be resumed (store/store_walk.h) */

/* The sender of a message, as identified by its greeting. */
struct gb_sender {
    uint64_t id;
    uint64_t incarnation;
    unsigned format;      /* the latest message format that the sender reads */
    uint32_t election_ms; /* its election timeout; 0: unknown */
};

enum gb_message_type {
    /* Raft's AppendEntries and RequestVote, each with its response (Raft paper, figure 2). */
    GB_MESSAGE_APPEND = 1,
    GB_MESSAGE_APPENDED,
    GB_MESSAGE_VOTE,
    GB_MESSAGE_VOTED,
    /* A snapshot offer: InstallSnapshot (Raft paper, section 7) without the data. */
    GB_MESSAGE_OFFER,
    /* TimeoutNow, for a leadership transfer (Ongaro's dissertation, section 3.10). */
    GB_MESSAGE_TAKE_OVER,
    /* A round in which the leader confirms its leadership for reads, and a member's response
     * (dissertation, section 6.4). */
    GB_MESSAGE_CONFIRM,
    GB_MESSAGE_CONFIRMED,
    /* A follower's request for the index that its reads must wait for, and the response. */
    GB_MESSAGE_ASK_INDEX,
    GB_MESSAGE_READ_INDEX,
    /* A call that is forwarded to the leader, and its response. */
    GB_MESSAGE_FORWARD,
    GB_MESSAGE_FORWARDED,
    /* A request for a full copy of the data, one chunk of the copy, and its acknowledgement. */
    GB_MESSAGE_ASK_COPY,
    GB_MESSAGE_COPY,
    GB_MESSAGE_COPIED,
    /* A request for one value that is damaged at the sender, and the response. */
    GB_MESSAGE_FETCH,
    GB_MESSAGE_FETCHED,
    /* The incarnations that the sender knows (store/roster.h). */
    GB_MESSAGE_ROSTER,
    /* The sender's readiness, capacity and address problems. */
    GB_MESSAGE_REPORT,
};

enum gb_message_flag {
    GB_MESSAGE_PRE_VOTE = 1u << 0, /* VOTE, VOTED: a pre-vote (dissertation, section 9.6) */
    GB_MESSAGE_DISRUPT = 1u << 1,  /* VOTE: the leader requested this election */
    GB_MESSAGE_GRANTED = 1u << 2,  /* VOTED: the vote is granted */
    GB_MESSAGE_READY = 1u << 3,    /* CONFIRMED, REPORT, FETCHED: the sender is ready */
    GB_MESSAGE_LAST = 1u << 4,     /* COPY: the last chunk */
    GB_MESSAGE_LOGGED = 1u << 5,  /* ASK_COPY, COPY: log effects are interleaved with the objects */
    GB_MESSAGE_MET_OLD = 1u << 6, /* ROSTER: the sender has met the receiver in format 1 */
    GB_MESSAGE_WITHDRAWN = 1u << 7, /* ROSTER: the sender no longer takes part in the cluster */
    /* Shares its bit with PRE_VOTE.
     * - ASK_COPY, FETCH: the sender understands this flag in the response.
     * - FETCHED: the value is damaged at the sender.
     * - COPY: the last effect describes an object whose value is damaged at the sender. */
    GB_MESSAGE_DAMAGE = 1u << 0,
    /* Shares its bit with DISRUPT.
     * - ASK_COPY: the sender wants a walk in GB_MESSAGE_SECTIONS sections.
     * - COPY: the walk continues where the request said, so the receiver keeps its data. */
    GB_MESSAGE_RESUME = 1u << 1,
    /* Shares its bit with GRANTED. ASK_COPY: the sender asks only because of an offer. */
    GB_MESSAGE_INTACT = 1u << 2,
};

/* A decoded message. The table at the top of this file explains the unions. */
struct gb_message {
    enum gb_message_type type;
    unsigned flags;
    union {
        uint64_t term;
        /* REPORT, ASK_COPY: the sender needs the entries after this one; 0: unknown. */
        uint64_t resume_index;
        uint64_t walk_id; /* COPY */
    };
    union {
        uint64_t index;
        uint64_t id;
    };
    union {
        uint64_t log_term;
        uint64_t step;
        uint64_t chunks; /* COPY: those before this one. COPIED: those received */
    };
    union {
        uint64_t commit;
        uint64_t hint;
        uint64_t snapshot_index; /* ASK_COPY */
        uint64_t applied_index;  /* COPY */
    };
    unsigned sections; /* ASK_COPY, COPY: those that are complete; the high byte of `step` */
    struct goblin_slice body;
};

#define GB_MESSAGE_HEADER 34u
void gb_message_encode_header(unsigned char out[GB_MESSAGE_HEADER],
                              const struct gb_message *message);
/* Decodes a message and validates its body, except for the bodies of FORWARD and FORWARDED.
 * message->body points into `bytes`. Returns false if the message is malformed. */
bool gb_message_decode(struct gb_message *message, struct goblin_slice bytes);

#define GB_ROSTER_MAX (3 * GB_KV_MEMBERS_MAX)

/* A node's knowledge about the incarnation of one member. */
struct gb_roster_entry {
    uint64_t id;
    uint64_t removed_index; /* the log index at which the id was last removed; 0: never */
    bool known;             /* `incarnation` is valid */
    bool met_old; /* the roster's owner has met the member while the member read only format 1 */
    uint64_t incarnation;
};

void gb_roster_put_entry(struct gb_outbuf *out, const struct gb_roster_entry *entry);
/* Decodes the next roster entry. Returns false at the end of the input, or if it is malformed; the
 * latter sets in->failed. */
bool gb_roster_next_entry(struct gb_inbuf *in, struct gb_roster_entry *entry);

/* The body of a REPORT: the result of the sender's check of the recorded addresses. */
struct gb_message_reach {
    /* Log index of the member list that was checked; 0: no check was made. */
    uint64_t members_index;
    struct gb_kv_reach found;
    uint32_t election_ms; /* the sender's election timeout, which paces its reports; 0: unknown */
    char redis[GB_KV_ADDRESS_MAX]; /* as in struct gb_kv_member_status */
};

/* Encodes the body of a REPORT. */
void gb_message_put_reach(struct gb_outbuf *out, const struct gb_message_reach *reach);
/* Decodes the body of a REPORT. */
void gb_message_get_reach(struct gb_inbuf *in, struct gb_message_reach *reach);

/* One log entry, as in the body of an APPEND. */
struct gb_message_entry {
    enum gb_entry_type type;
    uint64_t term;
    struct goblin_slice payload;
};

void gb_message_put_entry(struct gb_outbuf *out, const struct gb_message_entry *entry);
/* Appends only the bytes that precede the payload. */
void gb_message_put_entry_header(struct gb_outbuf *out, const struct gb_message_entry *entry);
/* Decodes the next entry without validating its payload. Returns false at the end of the input, or
 * if it is malformed; the latter sets in->failed. */
bool gb_message_next_entry(struct gb_inbuf *in, struct gb_message_entry *entry);

#endif
