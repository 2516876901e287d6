/*
 * The server's counters and latency histograms. Each loop has its own set, which it updates without
 * locks; a report adds up the sets of all loops.
 *
 * Each number has one writer, its loop's thread, which updates it with a relaxed load and store.
 * Readers use relaxed loads. Each number is exact, but a snapshot of several is not atomic. The
 * lists are X-macros, so that the code that prints them need not know their members.
 *
 * Latency buckets are log-scaled: eight per factor of two, from 1 µs to 69 s, so a bucket's bounds
 * are less than 13 % apart.
 */
#ifndef GB_SERVER_METRICS_H
#define GB_SERVER_METRICS_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

/* X(name, help): the operations that are timed. Each protocol maps its commands to these. */
#define GB_METRICS_OPS(X)                                                                          \
    X(get, "an object read")                                                                       \
    X(put, "a value stored, conditions and appends among them")                                    \
    X(upload, "a value stored as it arrived")                                                      \
    X(delete, "an object deleted")                                                                 \
    X(touch, "an expiry changed, or an object looked up without its value")                        \
    X(edit, "a value incremented, decremented, appended or prepended")                             \
    X(other, "everything else")

/* X(name, help): where the response's data came from. All writes count as `none`. */
#define GB_METRICS_TIERS(X)                                                                        \
    X(ram, "all bytes were in RAM")                                                                \
    X(disk, "some bytes came from the device")                                                     \
    X(miss, "the store could not supply all bytes")                                                \
    X(none, "not a read")

/* X(name, help): counters, which only increase. */
#define GB_METRICS_COUNTERS(X)                                                                     \
    X(accepted, "connections accepted")                                                            \
    X(accept_stops, "times accepting paused for lack of connection slots, memory or descriptors")  \
    X(rejected, "connections turned away for lack of connection slots or memory")                  \
    X(watches_refused, "watches turned away for lack of connection slots or memory")               \
    X(accept_errors, "accepts that failed")                                                        \
    X(bytes_in, "bytes received")                                                                  \
    X(bytes_out, "bytes sent")                                                                     \
    X(requests, "requests completed; each key of a memcached get is one")                          \
    X(bad_requests, "requests refused as malformed or not permitted")                              \
    X(uploads, "values that were streamed in")                                                     \
    X(waits_bytes, "times a connection waited for network memory")                                 \
    X(waits_socket, "times output waited for space in a socket")                                   \
    X(waits_stream, "times an upload waited for a free slot")                                      \
    X(waits_request, "times a read waited for a free slot in the reader")                          \
    X(output_stops, "times input was paused because the client was not reading its responses")     \
    X(holds_copied, "times unsent bytes were copied out of the reader's buffers")                  \
    X(holds_dropped, "times unsent bytes were dropped, to be read again")                          \
    X(sends_resumed, "reads resumed partway for a slow client")                                    \
    X(hot_sends, "HTTP responses sent from the copy of a hot object")                              \
    X(turns_ended, "times a pipelining connection yielded to others")                              \
    X(to_workers, "writes that could not complete immediately")                                    \
    X(slow_requests, "requests slower than the slow log's threshold")                              \
    X(origin_requests, "requests sent to the origin")                                              \
    X(origin_collapsed, "requests coalesced with another request to the origin")                   \
    X(origin_revalidated, "objects that the origin revalidated")                                   \
    X(origin_stale, "stale objects served")                                                        \
    X(origin_expired, "requests that found a stale object and got a new response")                 \
    X(origin_unstored, "origin responses passed through without being stored")                     \
    X(origin_failures, "requests to the origin that failed, got a 5xx or were cut off")            \
    X(served_bytes, "body bytes sent to clients for the origin, cached or not")                    \
    X(origin_spooled_bytes, "body bytes written to the spool for slow clients or uploads")         \
    X(origin_bytes, "body bytes received from the origin")

enum gb_metrics_op {
#define GB_X(name, help) GB_METRICS_OP_##name,
    GB_METRICS_OPS(GB_X)
#undef GB_X
        GB_METRICS_OP_COUNT,
};

enum gb_metrics_tier {
#define GB_X(name, help) GB_METRICS_TIER_##name,
    GB_METRICS_TIERS(GB_X)
#undef GB_X
        GB_METRICS_TIER_COUNT,
};

enum gb_metrics_counter {
#define GB_X(name, help) GB_METRICS_##name,
    GB_METRICS_COUNTERS(GB_X)
#undef GB_X
        GB_METRICS_COUNTER_COUNT,
};

#define GB_METRICS_STEPS   8u  /* buckets per factor of two */
#define GB_METRICS_OCTAVES 26u /* 2^10 to 2^36 ns: about 1 µs to 69 s */
/* Includes one bucket for shorter and one for longer durations. */
#define GB_METRICS_BUCKETS (GB_METRICS_STEPS * GB_METRICS_OCTAVES + 2u)
#define GB_METRICS_ENDS    16u /* enough for all values of enum gb_conn_end */

struct gb_metrics_histogram {
    _Atomic uint64_t buckets[GB_METRICS_BUCKETS];
    _Atomic uint64_t sum_ns;
};

struct gb_metrics {
    _Atomic uint64_t counters[GB_METRICS_COUNTER_COUNT];
    _Atomic uint64_t ends[GB_METRICS_ENDS]; /* connections closed, by enum gb_conn_end */
    struct gb_metrics_histogram latency[GB_METRICS_OP_COUNT][GB_METRICS_TIER_COUNT];
};

/* Adds `n` to a counter. Threads: the loop that owns `metrics`. */
static inline void gb_metrics_add(struct gb_metrics *metrics, enum gb_metrics_counter counter,
                                  uint64_t n)
{
    _Atomic uint64_t *at = &metrics->counters[counter];
    atomic_store_explicit(at, atomic_load_explicit(at, memory_order_relaxed) + n,
                          memory_order_relaxed);
}

static inline uint64_t gb_metrics_get(const struct gb_metrics *metrics,
                                      enum gb_metrics_counter counter)
{
    return atomic_load_explicit(&metrics->counters[counter], memory_order_relaxed);
}

/* Records the duration of one operation. Threads: the loop that owns `metrics`. */
void gb_metrics_time(struct gb_metrics *metrics, enum gb_metrics_op op, enum gb_metrics_tier tier,
                     uint64_t duration_ns);

/* Returns the number of requests that gb_metrics_time has recorded. Threads: any. */
uint64_t gb_metrics_count(const struct gb_metrics *metrics, enum gb_metrics_op op,
                          enum gb_metrics_tier tier);

/* Counts a closed connection; `why` is an enum gb_conn_end. Threads: the loop that owns
 * `metrics`. */
void gb_metrics_end(struct gb_metrics *metrics, unsigned why);

/* ---- reporting ------------------------------------------------------------------------------ */

/* A histogram in a snapshot. */
struct gb_metrics_times {
    uint64_t count;
    uint64_t sum_ns;
    uint64_t buckets[GB_METRICS_BUCKETS];
};

struct gb_metrics_snapshot {
    uint64_t counters[GB_METRICS_COUNTER_COUNT];
    uint64_t ends[GB_METRICS_ENDS];
    struct gb_metrics_times latency[GB_METRICS_OP_COUNT][GB_METRICS_TIER_COUNT];
};

/* Adds one loop's numbers to `snapshot`, which must be zeroed before the first loop. Threads:
 * any. */
void gb_metrics_sum(struct gb_metrics_snapshot *snapshot, const struct gb_metrics *metrics);

/* Returns the upper bound of a bucket in nanoseconds; UINT64_MAX for the last bucket. */
uint64_t gb_metrics_bound_ns(unsigned bucket);

/* The name and help text of a metric. The tables below are indexed by the enums above. */
struct gb_metrics_name {
    const char *name;
    const char *help;
};
extern const struct gb_metrics_name gb_metrics_op_names[GB_METRICS_OP_COUNT];
extern const struct gb_metrics_name gb_metrics_tier_names[GB_METRICS_TIER_COUNT];
extern const struct gb_metrics_name gb_metrics_counter_names[GB_METRICS_COUNTER_COUNT];

#endif
