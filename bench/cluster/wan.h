/*
 * A simulated wide-area network. Each endpoint (a node or the client) has a network namespace with
 * a TUN device. A router thread forwards packets between them, and delays packets that cross data
 * centres. The network cannot be reached from outside.
 *
 * Threads: call all functions from one thread. gb_wan_open moves that thread into the client's
 * namespace permanently.
 */
#ifndef GB_BENCH_WAN_H
#define GB_BENCH_WAN_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include <goblin/error.h>

#include "bench/util/histogram.h"

#define GB_WAN_NODES_MAX 7u
#define GB_WAN_HOST_TEXT 16u

struct gb_wan {
    unsigned endpoints; /* 0 is the client; the nodes are 1 and up */
    int64_t delay_ns;   /* one-way delay between data centres */
    /* The next three arrays are indexed by endpoint. The first two hold file descriptors. */
    int namespaces[GB_WAN_NODES_MAX + 1];
    int devices[GB_WAN_NODES_MAX + 1];
    _Atomic unsigned sites[GB_WAN_NODES_MAX + 1]; /* data centre; relaxed, guards no data */
    _Atomic bool stopping;                        /* stops the router; also relaxed */
    bool routing;
    pthread_t router;
};

/*
 * Creates the namespaces and starts the router. All endpoints start in one data centre. Without
 * root privileges it first enters a user namespace, so the process must be single-threaded.
 *
 * Errors: -EPERM; `error` names the resource that could not be created.
 */
int gb_wan_open(struct gb_wan *wan, unsigned nodes, double round_trip_ms,
                struct goblin_error *error);
void gb_wan_close(struct gb_wan *wan);

/* Writes the endpoint's IPv4 address to `text` and returns `text`. */
const char *gb_wan_host(char text[GB_WAN_HOST_TEXT], unsigned endpoint);
/* Returns the CPU seconds that the router thread has used. */
double gb_wan_cpu_s(const struct gb_wan *wan);

/* ---- router.c ------------------------------------------------------------------------------ */

#define GB_WAN_NETWORK 0x0a4d0000u /* 10.77.0.0/24; endpoint N is host N + 1 */
#define GB_WAN_MTU     65000

/* Runs the router thread until wan->stopping is set. `wan` is a struct gb_wan. */
void *gb_wan_route(void *wan);

/* ---- ping.c -------------------------------------------------------------------------------- */

/* A thread that pings one endpoint from the client's namespace every 20 ms. */
struct gb_ping {
    int fd;
    pthread_t thread;
    _Atomic bool stopping; /* relaxed: joining the thread orders access to the other fields */
    struct gb_histogram times_ns;
};

int gb_ping_start(struct gb_ping *ping, unsigned endpoint);
/* Stops the pings. Returns the median round trip in milliseconds, or 0 if no reply arrived. */
double gb_ping_stop(struct gb_ping *ping);

#endif
