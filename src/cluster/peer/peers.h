/*
 * The connections to other nodes. A node dials every member it knows and accepts any node of its
 * cluster; a message takes whichever connection is up. Names are resolved at every attempt.
 * A member that cannot be reached is logged with the cause, and again when it is reached.
 *
 * Threads: the node's.
 */
#ifndef GB_CLUSTER_PEERS_H
#define GB_CLUSTER_PEERS_H

#include <poll.h>

#include "cluster/cluster.h"
#include "cluster/peer/link.h"
#include "cluster/peer/lookup.h"
#include "cluster/wire/greeting.h"

#define GB_PEERS_LINKS 32u
#define GB_PEERS_FDS   (GB_PEERS_LINKS + 1)

struct gb_peers_options {
    const struct gb_cluster_options *settings; /* with election_ms set */
    const char *listen;                        /* used only during creation */
    /* The host need not have the address `listen`: the node may learn of another by dialling. */
    bool may_have_moved;
    uint64_t cluster_id; /* 0: every peer is refused after its greeting */
    uint64_t id;
    void *arg;
    /* Fills this side's greeting, apart from what `settings` has. */
    void (*introduce)(void *arg, struct gb_greeting *greeting);
    /* The result of dialling a member. `greeting` NULL: none came. `why` NULL: it was accepted. */
    void (*attempted)(void *arg, uint64_t id, const struct gb_greeting *greeting, const char *why);
    /* A node that dialled this one was refused after its greeting. May be NULL. */
    void (*turned_away)(void *arg, const struct gb_greeting *greeting);
    /* False: another incarnation is known under this id, whose connections are preferred. */
    bool (*greeted)(void *arg, const struct gb_sender *from);
    /* More bytes of a message have arrived, but not all. */
    void (*expect)(void *arg, const struct gb_sender *from);
    /* False: the message is malformed, and its connection is closed. */
    bool (*receive)(void *arg, const struct gb_sender *from, struct goblin_slice message);
    void (*log)(void *arg, enum goblin_log_level level, const char *text);
};

struct gb_peers;

/* Fills in the defaults, and checks the timeout and the certificates. Errors are explained. */
int gb_peers_settle_options(struct gb_cluster_options *options, struct goblin_error *error);
/* Whether a node could listen there. An address in use passes. Errors are explained. */
int gb_peers_check_address(const struct gb_cluster_options *settings, const char *address,
                           struct goblin_error *error);

/* Listens. Errors are explained. */
int gb_peers_create(struct gb_peers **out, const struct gb_peers_options *options,
                    struct goblin_error *error);
void gb_peers_destroy(struct gb_peers *peers);
/* Moves the listener to `address`, as `lookup` has resolved it. After an error, which is explained,
 * the listener is where it was. */
int gb_peers_listen(struct gb_peers *peers, const char *address,
                    const struct gb_lookup_result *lookup, struct goblin_error *error);
/* All zero without a listener. */
struct sockaddr_storage gb_peers_listener(const struct gb_peers *peers);
/* Reads the certificates again, for connections from now on. */
void gb_peers_reload(struct gb_peers *peers);
/* All zero without TLS. */
struct gb_link_expiry gb_peers_expiry(const struct gb_peers *peers);
void gb_peers_set_members(struct gb_peers *peers, const struct gb_kv_members *members);

/* One round: watch, poll(2), read, deliver, the node's turn, flush. */
void gb_peers_watch(struct gb_peers *peers, struct pollfd fds[GB_PEERS_FDS]);
void gb_peers_read(struct gb_peers *peers, const struct pollfd fds[GB_PEERS_FDS], int64_t now_ms);
void gb_peers_deliver(struct gb_peers *peers);
/* True: a peer that could not be sent to has room again. */
bool gb_peers_flush(struct gb_peers *peers);

bool gb_peers_is_connected(struct gb_peers *peers, uint64_t id);
/* Whether the member has answered at its present address, and is still connected there. */
bool gb_peers_reaches(const struct gb_peers *peers, uint64_t id);
/* Whether a member answered on another host when it was last reached. */
bool gb_peers_span_hosts(const struct gb_peers *peers);
bool gb_peers_is_dialled_by_any(const struct gb_peers *peers);
bool gb_peers_can_send(struct gb_peers *peers, uint64_t to);
void gb_peers_send(struct gb_peers *peers, uint64_t to, struct goblin_slice header,
                   struct goblin_slice body);

#endif
