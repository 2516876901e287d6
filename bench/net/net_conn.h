/*
 * One client connection of the load generator, and the state that the connections of a thread
 * share. A connection encodes requests into its output buffer, matches replies to them in order,
 * and updates the thread's counters. Used only by net_load.c.
 *
 * A *position* is an index into the load's sequence of keys; gb_net_thread_object maps it to an
 * object.
 *
 * Threads: a connection belongs to one thread.
 */
#ifndef GB_BENCH_NET_CONN_H
#define GB_BENCH_NET_CONN_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/rng.h"
#include "bench/net/net_load.h"
#include "bench/net/net_tls.h"
#include "bench/util/pace.h"
#include "bench/workload/samples.h"

/* A request that has been queued or sent, and whose reply is not yet complete. */
struct gb_net_request {
    uint64_t position; /* the position of its first key; further keys follow consecutively */
    uint64_t due_ns;   /* when it was scheduled; in a closed loop, the same as sent_ns */
    uint64_t sent_ns;
    uint64_t first_byte_ns; /* when the first value byte arrived; 0: not yet */
    /* Time from sending until the modelled link has delivered the bytes received so far. */
    uint64_t link_ns;
    uint32_t keys;
    uint32_t hits;
    bool is_set;
    bool is_refill; /* a set that restores a value after a miss */
    bool is_wrong;  /* a value had the wrong key, length or bytes */
};

struct gb_net_thread;

struct gb_net_conn {
    struct gb_net_thread *thread;
    int fd;
    struct gb_net_tls tls;
    bool wants_out;                  /* registered for EPOLLOUT */
    struct gb_net_request *requests; /* a ring of load->depth entries */
    unsigned head;                   /* the index of the oldest request in the ring */
    unsigned in_flight;

    unsigned char *out; /* encoded requests, including small values */
    size_t out_len;
    size_t out_sent;
    size_t out_capacity;
    /* A large value is not copied into `out`. It is sent after `out`, directly from the payload
     * pool. */
    uint64_t body_object;
    uint64_t body_bytes; /* the large value's size; 0: none is being sent */
    uint64_t body_sent;
    size_t crlf_left; /* unsent bytes of the CRLF after the large value */

    struct gb_net_reply reply;
    struct gb_samples samples; /* samples of the value being received */
    uint64_t value_object;
    uint32_t value_index; /* that value's index among the request's keys */
    bool in_value;
};

/* The state of one generator thread, which its connections share. */
struct gb_net_thread {
    const struct gb_net_load *load;
    /* The next unused position, shared by all threads. Relaxed ordering suffices: it only hands out
     * numbers. */
    _Atomic uint64_t *next;
    uint64_t limit; /* the first position not to use; UINT64_MAX: no limit */
    unsigned number;
    struct gb_bench_pace pace; /* schedules the requests of an open loop */
    struct gb_rng rng;
    struct gb_payload_window window;
    unsigned char *in; /* receive buffer of GB_NET_IN_BYTES */
    int epoll;
    unsigned conn_count;
    struct gb_net_conn *conns;
    uint64_t *missed; /* a stack of positions that missed and are to be set again */
    unsigned missed_count;
    unsigned cursor; /* the connection to try first for the next due request */
    uint64_t started_ns;
    uint64_t count_from_ns; /* the end of the warm-up; earlier replies are not counted */
    uint64_t end_ns;        /* no request is issued after this time */
    uint64_t received_ns;   /* when bytes were last received */
    uint64_t last_reply_ns; /* when the last counted reply arrived */
    uint64_t full_ns;       /* when a request was last due with no connection free */
    uint64_t link_total_ns; /* the sum of link_ns over the counted requests */
    uint64_t in_flight;
    bool is_counting;
    double cpu_s;      /* the thread's CPU time when counting began */
    bool is_exhausted; /* all positions below `limit` have been used */
    struct gb_net_counters *counters;
    int result;
};

enum {
    GB_NET_IN_BYTES = 256 << 10,
    GB_NET_MISSED_MAX = 1024, /* the capacity of `missed`; further misses are not set again */
};

/*
 * Connects to the server and registers with the thread's epoll instance.
 *
 * Owns: call gb_net_conn_close, also after an error.
 *
 * Errors: the errno of a socket call, -ENOMEM.
 */
int gb_net_conn_open(struct gb_net_conn *conn, struct gb_net_thread *thread);
void gb_net_conn_close(struct gb_net_conn *conn);

/* Returns true if another request can be queued: the ring is not full, and no large value is being
 * sent. */
bool gb_net_conn_is_free(const struct gb_net_conn *conn);

/* Chooses the next request and appends it to the output, without sending it. `due_ns` is its
 * scheduled time, or 0 for now. Returns 1, 0 if no request is left, or -ENOMEM. */
int gb_net_conn_queue_request(struct gb_net_conn *conn, uint64_t due_ns, uint64_t now_ns);

/* Sends pending output without blocking, and registers for EPOLLOUT if some remains. Returns 0 or
 * the connection's error. */
int gb_net_conn_flush(struct gb_net_conn *conn);

/* Reads once from the socket and processes the replies. Returns 1 if bytes arrived, 0 if none did,
 * or a negative errno if the connection is no longer usable. */
int gb_net_conn_receive(struct gb_net_conn *conn);

/* Drops the requests in flight, closes the socket and connects again. */
int gb_net_conn_reconnect(struct gb_net_conn *conn);

/* Returns the object requested at `position`. */
uint64_t gb_net_thread_object(const struct gb_net_thread *thread, uint64_t position);

#endif
