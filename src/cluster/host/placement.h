/*
 * Compares where a node listens with the addresses that the cluster has recorded for it, and moves
 * the peer listener when its address changes. Names are resolved again from time to time.
 *
 * Threads: the node's, except gb_placement_set_server.
 */
#ifndef GB_CLUSTER_PLACEMENT_H
#define GB_CLUSTER_PLACEMENT_H

#include <stdatomic.h>

#include "cluster/peer/complaint.h"
#include "cluster/peer/lookup.h"
#include "cluster/peer/peers.h"

#define GB_PLACEMENT_LISTENERS_MAX 32u

struct gb_cluster;
struct gb_server;

enum gb_placement_result {
    GB_PLACEMENT_UNCHECKED,
    GB_PLACEMENT_WRONG,
    GB_PLACEMENT_LOOPBACK, /* right only for clients on this host */
    GB_PLACEMENT_RIGHT,
};

/* Of one recorded address. */
struct gb_placement_check {
    char address[GB_KV_ADDRESS_MAX];
    enum gb_placement_result result;
    struct gb_lookup *lookup; /* NULL: none is under way */
    int64_t due_ms;
    struct gb_complaint complaint;
};

/* Zero it first. */
struct gb_placement {
    struct gb_placement_check peer;
    struct gb_placement_check grpc;
    _Atomic bool has_server; /* publishes the next two */
    unsigned grpc_count;
    struct sockaddr_storage grpc_listeners[GB_PLACEMENT_LISTENERS_MAX];
};

/* As `on_ready` of gb_server_options, with the struct gb_placement. */
void gb_placement_set_server(void *arg, struct gb_server *server);
/* Advances the checks, and tells the node what is out of reach. */
void gb_placement_turn(struct gb_cluster *cluster);
void gb_placement_fini(struct gb_placement *placement);

#endif
