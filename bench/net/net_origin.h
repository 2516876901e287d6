/*
 * The origin server for the proxy cases: a child process with one thread per connection. It serves
 * a small set of objects by GET and HEAD, and counts the body bytes that it sends. It supports
 * strong entity tags, single ranges and If-Match, and ignores query strings.
 *
 *     /KEY        may be cached for a day
 *     /pass/KEY   must not be stored
 *     /slow/KEY   like /KEY, after a delay of 30 ms
 *     /rate/KEY   like /KEY, at 32 MiB/s on each connection
 */
#ifndef GB_BENCH_NET_ORIGIN_H
#define GB_BENCH_NET_ORIGIN_H

#include <stdatomic.h>
#include <stdint.h>

#include "bench/net/net_load.h"
#include "bench/util/net_server.h"

#define GB_NET_ORIGIN_PASS "pass/"
#define GB_NET_ORIGIN_SLOW "slow/"
#define GB_NET_ORIGIN_RATE "rate/"

/* The fields must not change while the origin runs. */
struct gb_net_origin {
    const struct gb_net_set *set;
    int core; /* the CPU to pin it to; -1: not pinned */
    struct gb_net_server server;
    _Atomic uint64_t *body_bytes; /* in memory shared with the child; only a counter, so relaxed */
};

/*
 * Starts the origin, with its files below `dir`. The caller must have set `set` and `core`.
 *
 * Owns: call gb_net_origin_stop, also after an error.
 */
int gb_net_origin_start(struct gb_net_origin *origin, const char *dir, struct goblin_error *error);
void gb_net_origin_stop(struct gb_net_origin *origin); /* safe on a zeroed struct */

/* Waits until the origin has stopped sending. A proxy may continue to fetch after its clients have
 * disconnected. */
void gb_net_origin_wait_idle(const struct gb_net_origin *origin);

/* Returns the body bytes sent so far, or 0 if the origin is not running. */
uint64_t gb_net_origin_bytes(const struct gb_net_origin *origin);

#endif
