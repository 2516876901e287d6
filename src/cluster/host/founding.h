/*
 * Keeps a new founding member from founding a second copy of a cluster that exists already (ADR
 * 48).
 *
 * Problem: a node that is created again with the original member list looks like a founding member.
 * A majority of such nodes could elect a leader with an empty log, next to the real cluster.
 *
 * Method: the host filters the node's incoming messages until the node has followed a leader. It
 * drops the votes and vote requests of a first election until it has tried to reach every other
 * member. It drops every message except rosters while a member belongs to another cluster of the
 * same name. (A roster is the message that lists the incarnations and removals that its sender
 * knows.) A stricter rule requires every member to have responded as a node of this cluster. That
 * rule applies if `cluster start` created the node, once the node has met another cluster of its
 * name, and once a member has reported that this node's id was removed.
 *
 * Invariants: the file `await-all` in the node's directory keeps the stricter rule across restarts.
 * The rule is lifted only by gb_founding_end.
 *
 * Threads: only the node's thread, once the node runs.
 */
#ifndef GB_CLUSTER_FOUNDING_H
#define GB_CLUSTER_FOUNDING_H

#include "cluster/peer/warning.h"
#include "cluster/wire/greeting.h"

/* The condition on which the node may take part in a first election. */
enum gb_founding_rule {
    GB_FOUNDING_DONE, /* none: the node is not, or no longer, a new founding member */
    /* Every other member has been dialled, successfully or not. */
    GB_FOUNDING_TRY_ALL,
    /* Every other member has responded as a node of this cluster. */
    GB_FOUNDING_AWAIT_ALL,
};

/* The outcome of contacting another founding member. */
enum gb_founding_reply {
    /* The first attempt has not ended, or the member's roster has not arrived yet. */
    GB_FOUNDING_PENDING,
    GB_FOUNDING_UNREACHED, /* it was not reached, or is not a node of a cluster of this name */
    /* It is in this cluster, and has reported any earlier node with this node's id. */
    GB_FOUNDING_SAME_CLUSTER,
    /* It belongs to another cluster of the same name. */
    GB_FOUNDING_OTHER_CLUSTER,
    GB_FOUNDING_REMOVED, /* it reports that the cluster exists and has removed this node's id */
};

struct gb_founding {
    enum gb_founding_rule rule;
    const char *dir; /* borrowed */
    uint64_t id;
    uint64_t cluster_id;
    uint64_t name_hash;
    /* The number of `peers`, the other founding members. */
    unsigned count;
    struct gb_founding_peer {
        uint64_t id;
        enum gb_founding_reply reply;
        uint64_t other_cluster_id; /* for GB_FOUNDING_OTHER_CLUSTER: the id of that cluster */
    } peers[GB_KV_MEMBERS_MAX];
    struct gb_warning warning;
};

/* Durably records that the node in `dir` must wait for every member. Returns 0 or a negative
 * errno. */
int gb_founding_require_all(const char *dir);
/* Returns whether the node in `dir` must still wait for every member. Such a node has never seen
 * its cluster commit an entry. */
bool gb_founding_requires_all(const char *dir);

/* Chooses the rule from the node's own greeting and its directory. `members` includes the node. */
void gb_founding_init(struct gb_founding *founding, const char *dir, const struct gb_greeting *own,
                      const struct gb_kv_members *members);
/* Ends the filtering, and removes the file. Call it once the node has followed a leader or is
 * one. */
void gb_founding_end(struct gb_founding *founding);

/* Records the result of dialling member `id`; see `on_dial_result` in gb_peers_options. Returns 0,
 * or a negative errno if meeting another cluster could not be recorded in the directory. */
int gb_founding_on_dial_result(struct gb_founding *founding, uint64_t id,
                               const struct gb_greeting *greeting, bool accepted);
/* Updates the sender's state if the message is a roster. Returns 0, or a negative errno if this
 * node's removal could not be recorded in the directory. */
int gb_founding_on_message(struct gb_founding *founding, const struct gb_sender *from,
                           struct goblin_slice bytes);
/* Returns whether the message may be passed to the node. */
bool gb_founding_admits(const struct gb_founding *founding, struct goblin_slice bytes);

/* Returns the member that is known to delay the founding, and the cause; or GB_KV_WAIT_NONE. */
struct gb_kv_wait gb_founding_wait_reason(const struct gb_founding *founding);
/* Writes the reason why the node is not founding its cluster to `text`. Returns true if there is a
 * reason and the rate limit allows logging it now. */
bool gb_founding_format_warning(struct gb_founding *founding, int64_t now_ms, char *text,
                                size_t size);

#endif
