/*
 * Messages between nodes. All have the same header; the table says what its three numbers mean.
 * docs/internals/cluster-format.md has the bytes.
 *
 *   type        index / id    log_term / step  commit / hint    body
 *   APPEND      previous      its term         commit index     entries
 *   APPENDED    rejected      -                last index       -
 *   VOTE        last index    its term         its version      -
 *   VOTED       -             -                -                -
 *   OFFER       -             -                -                a floor
 *   TAKE_OVER   last index    its term         -                -
 *   CONFIRM     ticket        majority's wall  cluster time     -
 *   CONFIRMED   ticket        cluster time     wall clock       -
 *   ASK_INDEX   ticket        -                -                -
 *   READ_INDEX  ticket        -                read index       -
 *   FORWARD     call          -                -                a call
 *   FORWARDED   call          -                -                its answer
 *   ASK_COPY    copy          -                the floor        -
 *   COPY        copy          chunk            applied index    effects
 *   COPIED      copy          chunks received  -                -
 *   FETCH       repair        offset           least applied    a key
 *   FETCHED     repair        offset           -                an effect; none: it is absent
 *   ROSTER      acknowledged  its term         applied index    entries of a roster
 *   REPORT      last index    keys it holds    bytes it holds   a reach
 *
 * The version of a VOTE is the latest as of that entry, or 0 if the candidate does not tell.
 *
 * A leader that has no cluster time yet sends 0, and as the step the oldest term from which an
 * estimate of it counts.
 *
 * Format 1 has no ROSTER, no REPORT and no LOGGED flag, and leaves the times of CONFIRM, the
 * cluster time of CONFIRMED and the term of COPY at 0. That term names the walk. A ROSTER has a
 * term and the first two numbers if its sender leads, and its applied index and term if its
 * receiver is no member. Before format 3, a REPORT has no body.
 */
#ifndef GB_CLUSTER_MESSAGE_H
#define GB_CLUSTER_MESSAGE_H

#include "cluster/wire/effect.h"

/* A request and its stored answer in one entry, behind a batch of others. */
#define GB_MESSAGE_BYTES_MAX (2 * GB_KV_BYTES_MAX + (2u << 20))

/* A node reads the messages of formats 1 to this one, and says so in its greeting. It sends a
 * message of a later format than 1 only to a peer that reads it. */
#define GB_MESSAGE_FORMAT 3u

/* Who sends a message, as its greeting said. */
struct gb_sender {
    uint64_t id;
    uint64_t incarnation;
    unsigned format; /* the latest that it reads */
};

enum gb_message_type {
    GB_MESSAGE_APPEND = 1,
    GB_MESSAGE_APPENDED,
    GB_MESSAGE_VOTE,
    GB_MESSAGE_VOTED,
    GB_MESSAGE_OFFER,
    GB_MESSAGE_TAKE_OVER,
    GB_MESSAGE_CONFIRM,
    GB_MESSAGE_CONFIRMED,
    GB_MESSAGE_ASK_INDEX,
    GB_MESSAGE_READ_INDEX,
    GB_MESSAGE_FORWARD,
    GB_MESSAGE_FORWARDED,
    GB_MESSAGE_ASK_COPY,
    GB_MESSAGE_COPY,
    GB_MESSAGE_COPIED,
    GB_MESSAGE_FETCH,
    GB_MESSAGE_FETCHED,
    GB_MESSAGE_ROSTER,
    GB_MESSAGE_REPORT,
};

enum gb_message_flag {
    GB_MESSAGE_PRE_VOTE = 1u << 0,  /* VOTE, VOTED */
    GB_MESSAGE_DISRUPT = 1u << 1,   /* VOTE: the leader asked for this election */
    GB_MESSAGE_GRANTED = 1u << 2,   /* VOTED */
    GB_MESSAGE_READY = 1u << 3,     /* CONFIRMED, REPORT, FETCHED */
    GB_MESSAGE_LAST = 1u << 4,      /* COPY */
    GB_MESSAGE_LOGGED = 1u << 5,    /* ASK_COPY, COPY: the log's effects go between the objects */
    GB_MESSAGE_MET_OLD = 1u << 6,   /* ROSTER: the sender knew the receiver in format 1 */
    GB_MESSAGE_WITHDRAWN = 1u << 7, /* ROSTER: the sender takes no part */
    /* ASK_COPY, FETCH: the answer may have this flag. FETCHED: the value is damaged at the sender.
     * COPY: the last effect describes an object whose value is damaged at the sender. */
    GB_MESSAGE_DAMAGE = 1u << 0,
};

struct gb_message {
    enum gb_message_type type;
    unsigned flags;
    uint64_t term;
    union {
        uint64_t index;
        uint64_t id;
    };
    union {
        uint64_t log_term;
        uint64_t step;
    };
    union {
        uint64_t commit;
        uint64_t hint;
    };
    struct goblin_slice body;
};

#define GB_MESSAGE_HEADER 34u
void gb_message_encode_header(unsigned char out[GB_MESSAGE_HEADER],
                              const struct gb_message *message);
/* Also checks the body, except a call or its answer. The body points into `bytes`. */
bool gb_message_decode(struct gb_message *message, struct goblin_slice bytes);

#define GB_ROSTER_MAX (3 * GB_KV_MEMBERS_MAX)

/* What is known of one member. */
struct gb_roster_entry {
    uint64_t id;
    uint64_t since; /* the index at which the id was last removed; 0: never */
    bool known;     /* the incarnation is set */
    bool met_old;   /* the roster's node has met it while it read only format 1 */
    uint64_t incarnation;
};

void gb_roster_put_entry(struct gb_outbuf *out, const struct gb_roster_entry *entry);
/* False at the end of the input, or if it is malformed: then in->failed. */
bool gb_roster_next_entry(struct gb_inbuf *in, struct gb_roster_entry *entry);

/* The body of a REPORT. */
struct gb_message_reach {
    uint64_t members_index; /* of the members that were checked; 0: no check was made */
    struct gb_kv_reach found;
};

void gb_message_put_reach(struct gb_outbuf *out, const struct gb_message_reach *reach);
/* An empty input gives all zero. */
void gb_message_get_reach(struct gb_inbuf *in, struct gb_message_reach *reach);

/* One entry of an APPEND. */
struct gb_message_entry {
    enum gb_entry_type type;
    uint64_t term;
    struct goblin_slice payload;
};

void gb_message_put_entry(struct gb_outbuf *out, const struct gb_message_entry *entry);
/* False at the end of the input, or if it is too short. */
bool gb_message_next_entry(struct gb_inbuf *in, struct gb_message_entry *entry);

#endif
