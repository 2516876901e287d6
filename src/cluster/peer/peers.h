/*
 * Manages a node's connections to other nodes.
 *
 * A node dials every member that it knows, and accepts any node of its cluster, so two members
 * usually have two connections. A message is sent over whichever is up. Both sides of a new
 * connection first send a greeting (wire/greeting.h), and messages flow only after the other side's
 * greeting has been accepted.
 *
 * A failure only marks a connection. gb_peers_flush then closes it, and the member is dialled
 * again, with a new lookup of its name. A member that cannot be reached is logged with the cause,
 * and logged again once it is reached.
 *
 * Threads: only the node's thread.
 * Errors: a function with an `error` parameter writes a message to it when it fails.
 */
#ifndef GB_CLUSTER_PEERS_H
#define GB_CLUSTER_PEERS_H

#include <poll.h>

#include "cluster/cluster.h"
#include "cluster/peer/link.h"
#include "cluster/peer/lookup.h"
#include "cluster/wire/greeting.h"

/* The maximum number of connections. The listener needs one more entry in the poll array. */
#define GB_PEERS_LINKS 32u
#define GB_PEERS_FDS   (GB_PEERS_LINKS + 1)

struct gb_peers_options {
    const struct gb_cluster_options *settings; /* `election_ms` must be set */
    const char *listen; /* the HOST:PORT to listen at; used only during gb_peers_create */
    /* Start without a listener if `listen` does not resolve or is not an address of this host. The
     * node may learn its new address from the members that it dials. */
    bool may_have_moved;
    /* No other copy of this node runs on this host, so `may_have_moved` also covers a port that is
     * in use. */
    bool is_only_copy;
    uint64_t cluster_id; /* 0: every peer is refused after its greeting */
    uint64_t id;
    const char *spill_dir; /* as in gb_link_group */
    void *arg;
    /* Fills in this side's greeting, except for the fields taken from `settings`. */
    void (*fill_greeting)(void *arg, struct gb_greeting *greeting);
    /* Reports the result of dialling member `id`. `greeting` is NULL if none arrived. `why` is the
     * reason for a failure, or NULL if the connection was accepted. */
    void (*on_dial_result)(void *arg, uint64_t id, const struct gb_greeting *greeting,
                           const char *why);
    /* Reports that an incoming connection was refused after its greeting. May be NULL. */
    void (*on_refused)(void *arg, const struct gb_greeting *greeting);
    /* Reports an accepted greeting. Returns false if another incarnation is known under the
     * sender's id; connections to the known incarnation are then preferred. */
    bool (*on_greeting)(void *arg, const struct gb_sender *from);
    /* Reports that more bytes of a message have arrived, but not yet the whole message. */
    void (*on_partial_message)(void *arg, const struct gb_sender *from);
    /* Delivers a message. Returns false if the message is malformed, which closes its
     * connection. */
    bool (*on_message)(void *arg, const struct gb_sender *from, struct goblin_slice message);
    void (*log)(void *arg, enum goblin_log_level level, const char *text);
};

struct gb_peers;

/* Fills in the default election timeout, and checks the timeout and the certificate files. */
int gb_peers_prepare_options(struct gb_cluster_options *options, struct goblin_error *error);
/* Checks that a node could listen at `address`. An address that is in use passes. */
int gb_peers_check_address(const struct gb_cluster_options *settings, const char *address,
                           struct goblin_error *error);

/* Loads the certificates and starts listening. Dialling starts after gb_peers_set_members. */
int gb_peers_create(struct gb_peers **out, const struct gb_peers_options *options,
                    struct goblin_error *error);
void gb_peers_destroy(struct gb_peers *peers);
/* Moves the listener to `address`, which `lookup` has resolved. After an error, the old listener
 * remains. */
int gb_peers_listen(struct gb_peers *peers, const char *address,
                    const struct gb_lookup_result *lookup, struct goblin_error *error);
/* Returns the address of the listener, or all zeros if there is none. */
struct sockaddr_storage gb_peers_listener(const struct gb_peers *peers);
/* Reads the certificate files again, for new connections. After an error, which is logged, the old
 * certificates remain in use. */
void gb_peers_reload(struct gb_peers *peers);
/* Returns when the certificates expire, or all zeros without TLS. */
struct gb_link_expiry gb_peers_expiry(const struct gb_peers *peers);
/* Sets the members to dial. `members` may include this node. */
void gb_peers_set_members(struct gb_peers *peers, const struct gb_kv_members *members);

/* In each tick, the caller runs these steps in order:
 * 1. gb_peers_fill_pollfds, and then poll(2);
 * 2. gb_peers_read, which reads, accepts, dials and detects timeouts;
 * 3. gb_peers_deliver, which passes greetings and messages to the callbacks;
 * 4. the node's own work, which queues messages;
 * 5. gb_peers_flush. */
void gb_peers_fill_pollfds(struct gb_peers *peers, struct pollfd fds[GB_PEERS_FDS]);
void gb_peers_read(struct gb_peers *peers, const struct pollfd fds[GB_PEERS_FDS], int64_t now_ms);
void gb_peers_deliver(struct gb_peers *peers);
/* Sends queued bytes and closes broken connections. Returns true if a connection that was too
 * congested has space again. */
bool gb_peers_flush(struct gb_peers *peers);

/* Returns whether a connection in either direction can carry messages to node `id`. */
bool gb_peers_is_connected(struct gb_peers *peers, uint64_t id);
/* Returns whether this node has dialled the member at its current address, and that connection is
 * established. */
bool gb_peers_reaches(const struct gb_peers *peers, uint64_t id);
/* Returns whether any member was on another host when it was last reached. */
bool gb_peers_any_remote(const struct gb_peers *peers);
/* Returns whether any peer has an established connection to this node's listener. */
bool gb_peers_is_dialled_by_any(const struct gb_peers *peers);
/* Returns the load of the link to node `to`. Without one, it is GB_LINK_CONGESTED. */
enum gb_link_load gb_peers_load(struct gb_peers *peers, uint64_t to);
/* Queues a message of two parts. Drops it unless node `to` has a link that accepts it. */
void gb_peers_send(struct gb_peers *peers, uint64_t to, struct goblin_slice header,
                   struct goblin_slice body);

#endif
