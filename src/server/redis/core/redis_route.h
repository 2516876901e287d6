/*
 * Decides which server may run a Redis command, and describes the servers to clients.
 *
 * A server is alone, one of several caches that share the keys by a slot map (slot_manager.h), or a
 * *node* of a Raft cluster. Each can speak the Redis Cluster protocol, in which a Raft leader has
 * all slots. A node that does not speak it acts as a Redis master or replica together with its
 * Sentinel (commands/redis_sentinel.c).
 *
 * Invariant: After the errors READONLY, MOVED, CLUSTERDOWN or TRYAGAIN, nothing was written,
 * because clients repeat such commands.
 */
#ifndef GB_SERVER_REDIS_ROUTE_H
#define GB_SERVER_REDIS_ROUTE_H

#include "server/redis/core/redis_reply.h"

/* Adds the keys and the flags of a matched command to what a transaction needs. */
void gb_redis_route_add(struct gb_redis_needs *needs, const struct gb_redis_call *call);
/* Returns whether this server takes a client's transaction. If not, the reply has been written or
 * the attempt has ended. */
bool gb_redis_route_admit(struct gb_redis_call *call, struct gb_redis_needs needs);
/* The same for a command that a script calls. */
bool gb_redis_route_admit_inner(struct gb_redis_call *call);
/* Returns the error for a peer's command that belongs elsewhere, in `text` if necessary. */
const char *gb_redis_route_redirect(const struct gb_redis *redis, const struct gb_redis_peer *peer,
                                    char text[GB_REPLY_ERROR_MAX]);

/* The members of a Raft cluster that serve Redis and are ready, with the leader first. */
struct gb_redis_members {
    struct gb_redis_server list[GB_KV_MEMBERS_MAX];
    unsigned count;
    unsigned own; /* this node's position plus one; 0: it is not listed */
    bool has_leader;
    bool has_lost_leader;    /* this node is cut off, and has known a leader since its start */
    bool is_cut_off;         /* this node does not lead, and reaches no majority */
    bool is_majority_recent; /* as in struct gb_kv_status */
    /* A member that may know a leader, if this node has none and is cut off; otherwise port 0. */
    struct gb_redis_server elsewhere;
    /* The likeliest leader, if this node has lost the one that it knew; otherwise port 0. */
    struct gb_redis_server presumed;
    unsigned voters;
    uint64_t term;
    uint64_t applied_index;
};

/* Fills `out` with this node's current view of its cluster. Threads: any. */
void gb_redis_list_members(const struct gb_loop *loop, struct gb_redis_members *out);
/* The same, but each `port` is the one for this client: with or without TLS. */
void gb_redis_find_members(const struct gb_redis_call *call, struct gb_redis_members *out);
unsigned gb_redis_port_for(const struct gb_redis_peer *peer, const struct gb_redis_server *server);
/* Returns whether the peer has connected to a listener that is only a Sentinel. */
bool gb_redis_is_at_sentinel(const struct gb_redis *redis, const struct gb_redis_peer *peer);
/* Lists the other members that have a listener like the client's, with its port. Returns their
 * number. `members` is from gb_redis_find_members. */
unsigned gb_redis_list_sentinels(const struct gb_redis_call *call,
                                 const struct gb_redis_members *members,
                                 struct gb_redis_server out[GB_KV_MEMBERS_MAX]);
/* Parses an address in the form of gb_kv_member_status.redis. */
struct gb_redis_server gb_redis_server_at(const char *address);
/* Returns this server's own address, as the client can reach it. */
struct gb_redis_server gb_redis_own_server(const struct gb_redis_call *call);

/* Writes a server's name in Redis Cluster and Sentinel, which follows from its address. */
#define GB_REDIS_ID_BYTES 41u
const char *gb_redis_server_id(const struct gb_redis_server *server, char id[GB_REDIS_ID_BYTES]);

#endif
