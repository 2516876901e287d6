/*
 * The origin behind the proxies: a process with a thread per connection, which serves a small set
 * by GET and HEAD and counts what it sends. It has strong entity tags, single ranges and If-Match,
 * and ignores queries.
 *
 *     /KEY        may be cached for a day
 *     /pass/KEY   must not be stored
 *     /slow/KEY   as /KEY, after 30 ms
 */
#ifndef GB_BENCH_NET_ORIGIN_H
#define GB_BENCH_NET_ORIGIN_H

#include <stdatomic.h>
#include <stdint.h>

#include "bench/net/net_load.h"
#include "bench/util/net_server.h"

#define GB_NET_ORIGIN_PASS "pass/"
#define GB_NET_ORIGIN_SLOW "slow/"

/* Constant while it runs. */
struct gb_net_origin {
    const struct gb_net_set *set;
    int core; /* that it stays on; -1: any */
    struct gb_net_server server;
    _Atomic uint64_t *body_bytes; /* shared with the process; relaxed: only a count */
};

/* Starts it below `dir`; `set` and `core` are filled in. Owns: gb_net_origin_stop, after a failure
 * too. */
int gb_net_origin_start(struct gb_net_origin *origin, const char *dir, struct goblin_error *error);
void gb_net_origin_stop(struct gb_net_origin *origin); /* harmless on a zeroed one */

/* Waits until it has stopped sending: a proxy may fetch on after its clients have left. */
void gb_net_origin_settle(const struct gb_net_origin *origin);

/* Body bytes sent so far; 0 if it does not run. */
uint64_t gb_net_origin_bytes(const struct gb_net_origin *origin);

#endif
