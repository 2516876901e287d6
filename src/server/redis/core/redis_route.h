/*
 * Decides which server may run a Redis command, and describes the servers to clients.
 *
 * A server runs in one of three ways:
 * - It is alone, and runs every command.
 * - It is one of several caches that share the keys. Redis Cluster hashes each key to one of 16,384
 *   *slots*, and a file, the *slot map*, gives each slot to one cache (slot_manager.h).
 * - It is a *node*, or member, of a Raft cluster, in which only the leader takes writes.
 *
 * With the Redis Cluster protocol, a command that belongs elsewhere gets an error such as `MOVED
 * 866 10.0.0.2:6379`, and a Raft leader has all slots. A node without that protocol acts as a Redis
 * master or replica, and refuses a write with READONLY unless it leads. It also acts as a
 * *Sentinel*, the service from which Redis clients get the master's address
 * (commands/redis_sentinel.c).
 *
 * A *transaction* is one command, or all commands of a MULTI. To route it, collect its *needs*, its
 * slot and whether it writes, with gb_redis_route_add, and then call gb_redis_route_admit. A *peer*
 * is a client's connection.
 *
 * Invariant: After the errors READONLY, MOVED, CLUSTERDOWN or TRYAGAIN, nothing was written,
 * because clients repeat such commands.
 */
#ifndef GB_SERVER_REDIS_ROUTE_H
#define GB_SERVER_REDIS_ROUTE_H

#include "server/redis/core/redis_reply.h"

/* Adds the keys and the flags of a matched command to what a transaction needs. */
void gb_redis_route_add(struct gb_redis_needs *needs, const struct gb_redis_call *call);
/* Returns whether this server takes a client's transaction. If not, an error reply has been
 * written, or the transaction has been stopped and will be repeated or fail. */
bool gb_redis_route_admit(struct gb_redis_call *call, struct gb_redis_needs needs);
/* The same for a command that a script calls. */
bool gb_redis_route_admit_inner(struct gb_redis_call *call);
/* Returns the error for the peer's current command, which belongs elsewhere. The result is a
 * constant or is in `text`. */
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
    bool is_majority_recent; /* a majority has reported to it within one election timeout */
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
/* Returns the server's TLS port if the peer uses TLS, and otherwise its plain port. */
unsigned gb_redis_port_for(const struct gb_redis_peer *peer, const struct gb_redis_server *server);
/* Returns whether the peer has connected to a listener that is only a Sentinel. */
bool gb_redis_is_at_sentinel(const struct gb_redis *redis, const struct gb_redis_peer *peer);
/* Lists the other members as Sentinels, and returns their number. If the client has connected to a
 * listener that is only a Sentinel, they are those with such a listener, and have its port.
 * `members` is from gb_redis_find_members. */
unsigned gb_redis_list_sentinels(const struct gb_redis_call *call,
                                 const struct gb_redis_members *members,
                                 struct gb_redis_server out[GB_KV_MEMBERS_MAX]);
/* Parses HOST:PORT[/TLS_PORT][+PORT[/TLS_PORT]]. The ports after the plus are a Sentinel's. */
struct gb_redis_server gb_redis_server_at(const char *address);
/* Returns this server's own address, as the client can reach it. */
struct gb_redis_server gb_redis_own_server(const struct gb_redis_call *call);

/* Writes and returns a server's id in Redis Cluster and Sentinel: 40 hexadecimal digits, which are
 * a hash of its address. */
#define GB_REDIS_ID_BYTES 41u
const char *gb_redis_server_id(const struct gb_redis_server *server, char id[GB_REDIS_ID_BYTES]);

#endif
