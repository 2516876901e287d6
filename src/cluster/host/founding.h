/*
 * Keeps a new founding member from forking a cluster that exists already.
 *
 * Until it has followed a leader, such a node hears no votes before it has tried to reach every
 * other member, and none while one of them belongs to another cluster of the same name. Once it has
 * met such a cluster, or if `cluster start` created it, every member must have answered as its own.
 * A file in its directory keeps that rule across restarts. The same holds when a member of its own
 * cluster says that this node's id was removed.
 *
 * Threads: the node's.
 */
#ifndef GB_CLUSTER_FOUNDING_H
#define GB_CLUSTER_FOUNDING_H

#include "cluster/peer/complaint.h"
#include "cluster/wire/greeting.h"

enum gb_founding_rule {
    GB_FOUNDING_OVER, /* the node is not, or no longer, a new founding member */
    GB_FOUNDING_TRY_ALL,
    GB_FOUNDING_AWAIT_ALL,
};

enum gb_founding_reply {
    GB_FOUNDING_PENDING,
    GB_FOUNDING_SILENT, /* it was not reached, or is no node of a cluster of this name */
    GB_FOUNDING_OURS,   /* and it has told whether it knows an earlier node with this node's id */
    GB_FOUNDING_RIVAL,
    GB_FOUNDING_REMOVED, /* it knows that the cluster exists, and has removed this node's id */
};

struct gb_founding {
    enum gb_founding_rule rule;
    const char *dir; /* borrowed */
    uint64_t id;
    uint64_t cluster_id;
    uint64_t name_hash;
    unsigned count;
    struct gb_founding_peer {
        uint64_t id;
        enum gb_founding_reply reply;
        uint64_t rival_id; /* its cluster's */
    } peers[GB_KV_MEMBERS_MAX];
    struct gb_complaint complaint;
};

/* Makes the node in `dir` wait for every member. Durable. 0 or an errno. */
int gb_founding_require_all(const char *dir);
/* Whether it still does. Such a node has never seen its cluster commit anything. */
bool gb_founding_requires_all(const char *dir);

void gb_founding_init(struct gb_founding *founding, const char *dir, const struct gb_greeting *own,
                      const struct gb_kv_members *members);
/* The node has followed a leader, or is one. */
void gb_founding_end(struct gb_founding *founding);

/* As `attempted` of gb_peers_options. 0, or the errno of a failure to record a rival. */
int gb_founding_note_attempt(struct gb_founding *founding, uint64_t id,
                             const struct gb_greeting *greeting, bool accepted);
/* Learns from a message. 0, or the errno of a failure to record a removal. */
int gb_founding_note_message(struct gb_founding *founding, const struct gb_sender *from,
                             struct goblin_slice bytes);
/* Whether the node may be given this message. */
bool gb_founding_admits(const struct gb_founding *founding, struct goblin_slice bytes);

/* What the node is known to wait for. */
struct gb_kv_wait gb_founding_wait(const struct gb_founding *founding);
/* True: `text` is a line that is due in the log. */
bool gb_founding_explain(struct gb_founding *founding, int64_t now_ms, char *text, size_t size);

#endif
