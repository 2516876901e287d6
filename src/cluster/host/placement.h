/*
 * Checks that a node listens at the peer and gRPC addresses that the cluster has recorded for it,
 * and moves the peer listener when the peer address changes. Host names are resolved again
 * periodically.
 *
 * Threads: only the node's thread, except for gb_placement_set_server.
 */
#ifndef GB_CLUSTER_PLACEMENT_H
#define GB_CLUSTER_PLACEMENT_H

#include <stdatomic.h>

#include "cluster/peer/lookup.h"
#include "cluster/peer/peers.h"
#include "cluster/peer/warning.h"

#define GB_PLACEMENT_LISTENERS_MAX 32u

struct gb_certs;
struct gb_cluster;
struct gb_grpc_options;
struct gb_server;

/* Whether the node listens at a recorded address. The code compares these values by order. */
enum gb_placement_result {
    GB_PLACEMENT_UNCHECKED,
    GB_PLACEMENT_WRONG,
    GB_PLACEMENT_UNCERTIFIED, /* it does, but its certificate does not name the host */
    GB_PLACEMENT_LOOPBACK,    /* it does, but only clients on this host can connect */
    GB_PLACEMENT_RIGHT,
};

/* The periodic check of one recorded address. */
struct gb_placement_check {
    char address[GB_KV_ADDRESS_MAX];
    enum gb_placement_result result;
    struct gb_name_lookup *lookup; /* NULL: no lookup is in progress */
    /* When the next lookup may start. */
    int64_t due_ms;
    unsigned conflicts; /* consecutive checks that count towards exiting: see count_conflict */
    struct gb_warning warning;
};

/* The checks of both addresses. Initialize the struct with zeros. */
struct gb_placement {
    struct gb_placement_check peer;
    struct gb_placement_check grpc;
    _Atomic bool has_server; /* set after the following fields are written */
    bool is_grpc_confined;   /* to loopback: the operator has not asked to serve gRPC clients */
    unsigned grpc_count;
    struct gb_placement_listener {
        struct sockaddr_storage address;
        bool tls;
    } grpc_listeners[GB_PLACEMENT_LISTENERS_MAX];
    const struct gb_grpc_options *tls_options; /* NULL: no gRPC listener uses TLS */
    struct gb_certs *certs; /* a copy of those listeners' certificates; may be NULL */
};

/* Records the addresses of the server's gRPC listeners. This is the `on_ready` callback of
 * gb_server_options, and `arg` is the struct gb_placement. */
void gb_placement_set_server(void *arg, struct gb_server *server);
/* Reads the gRPC certificates again, as the server does. After an error, the old ones remain. */
void gb_placement_reload(struct gb_placement *placement);
/* Advances the checks without blocking. Reports to the node which of its own addresses are wrong,
 * and which members it cannot reach. */
void gb_placement_tick(struct gb_cluster *cluster);
void gb_placement_fini(struct gb_placement *placement);

#endif
