/*
 * A network of namespaces: one for each node and one for the client, each with a TUN device. A
 * thread routes packets between them and delays those that cross data centres. None of it can be
 * reached from outside.
 *
 * Threads: the caller's, which stays in the client's namespace for good.
 */
#ifndef GB_BENCH_WAN_H
#define GB_BENCH_WAN_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include <goblin/error.h>

#include "bench/util/histogram.h"

#define GB_WAN_NODES_MAX 7u
#define GB_WAN_CLIENT    0u /* the endpoint; nodes are 1 and up */
#define GB_WAN_HOST_TEXT 16u

struct gb_wan {
    unsigned endpoints;
    int64_t delay_ns; /* one way */
    int namespaces[GB_WAN_NODES_MAX + 1];
    int devices[GB_WAN_NODES_MAX + 1];
    _Atomic unsigned sites[GB_WAN_NODES_MAX + 1]; /* data centres; relaxed, they guard nothing */
    _Atomic bool stopping;                        /* the same */
    bool routing;
    pthread_t router;
};

/* Without root it first enters a user namespace, so the process must have one thread. All endpoints
 * start in one data centre. Errors: what the machine does not allow, explained. */
int gb_wan_open(struct gb_wan *wan, unsigned nodes, double round_trip_ms,
                struct goblin_error *error);
void gb_wan_close(struct gb_wan *wan);

/* The endpoint's IPv4 address, in `text`. */
const char *gb_wan_host(char text[GB_WAN_HOST_TEXT], unsigned endpoint);
double gb_wan_cpu_s(const struct gb_wan *wan);

/* ---- router.c ------------------------------------------------------------------------------ */

#define GB_WAN_NETWORK 0x0a4d0000u /* 10.77.0.0/24; endpoint N is host N + 1 */
#define GB_WAN_MTU     65000

void *gb_wan_route(void *wan);

/* ---- ping.c -------------------------------------------------------------------------------- */

/* Pings an endpoint from the client's namespace, in a thread, every 20 ms. */
struct gb_ping {
    int fd;
    pthread_t thread;
    _Atomic bool stopping; /* relaxed: the join orders the rest */
    struct gb_histogram times_ns;
};

int gb_ping_start(struct gb_ping *ping, unsigned endpoint);
/* Returns the median round trip in milliseconds; 0 if no ping was answered. */
double gb_ping_stop(struct gb_ping *ping);

#endif
