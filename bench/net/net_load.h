/*
 * The load generator for memcached and HTTP servers. It spreads its connections over threads, each
 * with its own epoll loop.
 *
 * Problem: if a client waits for replies before it sends more, a stalled server receives fewer
 * requests and the stall hardly shows in the latencies (coordinated omission). The generator must
 * also detect wrong values without adding the cost of comparing them to the latencies.
 *
 * Method: in a closed loop (no rate), every connection keeps `depth` requests in flight. In an open
 * loop, requests are due at a fixed rate whether or not the server keeps up, and a request waits if
 * every connection is full. Values are windows of a pool of random bytes, stamped with their
 * object's number, so that each differs from all others (workload/payload.h). While a reply
 * arrives, only both ends of each received piece are kept. They are compared after the reply's time
 * has been taken. With `whole`, every byte is compared.
 *
 * Invariants: a latency begins when the request was due, not when it was sent, so a server that
 * stalls is charged for every request that it delayed. The time since sending is recorded
 * separately.
 *
 *     net_load.c  threads and their loops
 *     net_conn.c  one connection: sends requests and receives replies
 */
#ifndef GB_BENCH_NET_LOAD_H
#define GB_BENCH_NET_LOAD_H

#include <stdint.h>

#include "bench/net/net_reply.h"
#include "bench/util/histogram.h"
#include "bench/workload/corpus.h"
#include "bench/workload/payload.h"
#include "goblin/error.h"

/* The data of a benchmark: the objects' keys and sizes, the order in which they are requested, and
 * their values. */
struct gb_net_set {
    struct gb_corpus corpus;
    struct gb_schedule schedule;
    struct gb_payload payload;
};

enum {
    GB_NET_THREADS_MAX = 64,
    GB_NET_DEPTH_MAX = 1024,
    GB_NET_KEYS_MAX = 64,
};

/* Options for gets over HTTP. */
struct gb_net_http {
    const char *prefix;   /* put before the key in the path; NULL: none */
    const char *query;    /* put after the key, with its "?"; NULL: none. Excludes `unique` */
    uint64_t range_bytes; /* request consecutive ranges of this length; 0: whole objects */
    bool random;          /* the ranges begin at random offsets instead */
    bool unique;          /* make each URL unique, with its position in the schedule as the query */
    bool tls;
};

/* The parameters of one run of the generator. */
struct gb_net_load {
    const struct gb_net_set *set;
    enum gb_net_protocol protocol;
    const char *host; /* an IPv4 address; NULL: 127.0.0.1 */
    uint16_t port;
    struct gb_net_http http;
    /* If not 0, received bytes pass through the ideal link of report/link.h at this rate, and the
     * result's `seconds` is the sum of the requests' times. Requires one connection of depth 1. */
    uint64_t link_rate_bps;
    unsigned threads;
    unsigned connections; /* in total; at least one per thread */
    unsigned depth;       /* requests in flight per connection */
    unsigned keys;        /* keys per get; 0: 1. Above 1 only for memcached's text protocol */
    double set_share;     /* the fraction of requests that are sets */
    uint64_t rate_per_s;  /* requests per second; 0: closed loop */
    bool in_turn;         /* request each object once, in order, and ignore the schedule */
    bool whole;           /* compare every byte received */
    unsigned time_every;  /* record the latency of only every nth request; 0: of all */
    bool refills; /* after a single-key get misses, set the value again, as a cache's client does */
    uint64_t first;    /* where in the schedule to begin; the schedule wraps around */
    uint64_t requests; /* stop after this many keys; 0: no limit, or all objects with `in_turn` */
    uint64_t warm_ms;  /* a warm-up that is not counted */
    uint64_t duration_ms; /* the measured period; 0: limited only by `requests` */
    uint64_t seed;
    int first_core; /* thread i is pinned to CPU first_core + i; -1: not pinned */
    /* Called on the caller's thread when the measured period begins (true) and after it has ended
     * (false). May be NULL. */
    void (*on_boundary)(void *arg, bool begins);
    void *boundary_arg;
};

/* The counters and latency histograms ("counters") of one or more runs; about 230 KiB. Latencies
 * are in nanoseconds since the request was due. Only `errors` and `wrong` include the warm-up. */
struct gb_net_counters {
    uint64_t requests; /* requests with a complete reply */
    uint64_t asked;    /* keys requested by gets */
    uint64_t hits;
    uint64_t misses;
    uint64_t sets;
    uint64_t stored;
    uint64_t refilled;   /* values stored again after a miss; not part of `sets` or `stored` */
    uint64_t refused;    /* gets and sets that ended with GB_NET_REFUSED */
    uint64_t errors;     /* replies that report a client error, are malformed or are unsolicited */
    uint64_t wrong;      /* requests with a value of the wrong bytes or length */
    uint64_t unanswered; /* requests that got no reply */
    uint64_t broken;     /* connections that failed with requests in flight */
    uint64_t late;       /* open loop: requests that waited for a free connection */
    uint64_t got_bytes;
    uint64_t set_bytes;
    uint64_t next; /* the position in the schedule at which the run ended */
    double seconds;
    double client_cpu_s;
    struct gb_histogram first_ns; /* until the first value byte, for gets that hit */
    struct gb_histogram get_ns;   /* until the last byte, for gets that hit */
    struct gb_histogram set_ns;
    struct gb_histogram sent_ns; /* all successful requests, measured from when they were sent */
};

void gb_net_counters_init(struct gb_net_counters *counters);
/* Adds `from` to `into`. `seconds` is summed too, so the two must be from consecutive runs, not
 * from concurrent threads. */
void gb_net_counters_merge(struct gb_net_counters *into, const struct gb_net_counters *from);
/* Returns the times to the last byte of the gets or, if there are none, those of the sets. */
const struct gb_histogram *gb_net_counters_latencies(const struct gb_net_counters *counters);

/*
 * Runs the load and overwrites *counters with the results.
 *
 * Blocks: until the run has ended.
 *
 * Errors: the errno of a socket or thread call; -ENOMEM; -EINTR; -ETIMEDOUT if a thread has
 * requests in flight and receives nothing for 30 s.
 */
[[nodiscard]] int gb_net_load_run(const struct gb_net_load *load, struct gb_net_counters *counters,
                                  struct goblin_error *error);

#endif
