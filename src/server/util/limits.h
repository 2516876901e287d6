/*
 * Limits on the server's network resources: connections, memory and time.
 *
 * The whole server shares one budget of bytes: by default an eighth of --memory, plus memory
 * borrowed from the store while there are many connections (loop/loop_capacity.c). Each
 * connection's fixed cost and every buffer is *taken* from the budget before it is allocated, and
 * *given* back afterwards. limits.c describes how the budget is divided; docs/adr/0024 gives the
 * reasons.
 *
 * Threads: any. The counters are relaxed atomics: each is independent and guards no other data.
 */
#ifndef GB_SERVER_LIMITS_H
#define GB_SERVER_LIMITS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A client must transfer this many bytes, or finish, within request_ms or stall_ms for that timeout
 * to restart. A trickle of bytes therefore cannot hold a connection indefinitely. */
#define GB_LIMITS_PROGRESS_BYTES 65536u

/* Buffer size of a transfer that waits for its client, or for which no larger buffer is
 * available. */
#define GB_LIMITS_BUFFER_MIN_BYTES 8192u

#define GB_LIMITS_LISTENERS_MAX 32u
#define GB_LIMITS_REFUSALS_MAX  16u /* connections kept open only to send a refusal */

/* A zero field selects the default in parentheses, which gb_limits_init fills in. */
struct gb_limits_options {
    uint64_t network_bytes; /* the budget (an eighth of --memory, at least 1 MiB) */
    /* Maximum that may be borrowed from the store on top of the budget (3/8 of --memory, or nothing
     * if network_bytes is given). */
    uint64_t loan_bytes;
    /* The kernel's buffers of all connections to an origin may hold this much (as the budget). */
    uint64_t origin_socket_bytes;
    /* A value up to this size is collected in memory and stored at once; a larger one is streamed
     * (256 KiB, less in a small budget). */
    uint64_t whole_bytes;
    /* Maximum total size of a streaming upload's two buffers (512 KiB, less in a small budget). */
    uint64_t upload_bytes;
    /* A connection with this much unsent output starts no new command (256 KiB, less in a small
     * budget). */
    uint64_t output_bytes;
    /* Maximum number of connections. No default here: it depends on the host (sizing.h). */
    unsigned connections;
    unsigned origin_descriptors; /* for connections to an origin; set by sizing.h too */
    /* Commands that a connection runs in one iteration, before it yields to others (64). */
    unsigned turn_commands;
    unsigned sends;     /* objects being sent at once, per connection (16) */
    unsigned streams;   /* uploads that have a writer, over all loops (64) */
    unsigned workers;   /* maximum number of threads for blocking work (32) */
    int64_t idle_ms;    /* timeout between requests (10 minutes); negative: none */
    int64_t request_ms; /* timeout for a partly received request (60 s) */
    int64_t stall_ms;   /* timeout for output that the client does not read (60 s) */
    int64_t hold_ms;    /* how long unsent bytes may occupy the reader's buffers (50) */
    int64_t drain_ms;   /* time for pending requests to finish after SIGTERM (30 s) */

    /* Behave like memcached: the fixed cost of the connections of conn/conn.h is not charged to the
     * budget, and listeners have no reserves, so that only `connections` limits their number. */
    bool connections_uncharged;
    /* Clients that are not admitted wait in the kernel's accept queue instead of being refused.
     * Does not apply to HTTP. */
    bool excess_waits;
};

/* The resources whose shortage makes a new client wait or be refused. */
enum gb_limits_kind {
    GB_LIMITS_CONNECTIONS,
    GB_LIMITS_MEMORY,
    GB_LIMITS_FILES,
    GB_LIMITS_KINDS,
};

struct gb_limits {
    struct gb_limits_options set;  /* constant after gb_limits_init */
    _Atomic uint64_t budget_bytes; /* set.network_bytes plus borrowed memory */
    _Atomic uint64_t used_bytes;
    _Atomic uint64_t fixed_bytes; /* the part of used_bytes that is fixed cost (limits.c) */
    _Atomic uint64_t watch_bytes; /* the part of used_bytes that watches hold */
    /* The budget does not shrink below this, so that work for an origin stays within its share. */
    _Atomic uint64_t origin_pool_bytes;
    _Atomic unsigned connections;
    _Atomic unsigned listener_connections[GB_LIMITS_LISTENERS_MAX];
    unsigned listeners; /* `listeners` and `reserve` are constant once the loops run */
    unsigned reserve;   /* connections guaranteed to each listener */
    /* By how many connections each listener may exceed the limit; also constant. */
    unsigned char overdrafts[GB_LIMITS_LISTENERS_MAX];
    /* Connections that are open only for their refusal. */
    _Atomic unsigned refusals;
    _Atomic unsigned descriptors; /* see gb_limits_take_descriptor */
    _Atomic bool overdrawn; /* one connection has a buffer beyond the GB_LIMITS_FOR_COPY share */
    /* Highest number of connections since memory was last returned to the system. */
    _Atomic unsigned peak_connections;
    /* Waiters for memory in all loops' queues. Giving bytes back wakes the loops only if there are
     * any. */
    _Atomic unsigned waiters;
    /* Listening sockets whose latest client could not be admitted. */
    _Atomic unsigned stopped_sockets;
    /* No shortage of that kind is logged before this time. */
    _Atomic int64_t quiet_until_ms[GB_LIMITS_KINDS];
};

/* The purpose of an optional buffer. The value is its share of the headroom (limits.c), in thirds:
 * the bytes are granted only while the usage stays within that share. */
enum gb_limits_need {
    GB_LIMITS_FOR_SPEED = 1, /* a large buffer where a small one would do */
    /* A copy of bytes that would otherwise be read again, and may have changed by then. */
    GB_LIMITS_FOR_COPY = 2,
    /* The rest of a long command line, whose client reads no response until it has sent the
     * line. */
    GB_LIMITS_FOR_LINE = 3,
};

/* Initializes the limits, with defaults for a server whose total memory is `memory_bytes`. */
void gb_limits_init(struct gb_limits *limits, const struct gb_limits_options *options,
                    uint64_t memory_bytes);

/* Registers a listener by its number and recomputes the reserves. Threads: before the loops run. */
void gb_limits_add_listener(struct gb_limits *limits, unsigned listener, bool is_admin);

/* Returns the current budget in bytes, including borrowed memory. */
uint64_t gb_limits_budget(const struct gb_limits *limits);

/* Takes bytes from the budget. Returns false, and takes nothing, if they are not available. */
bool gb_limits_take(struct gb_limits *limits, uint64_t bytes);
/* Like gb_limits_take, but only within the share of the headroom that `need` allows. */
bool gb_limits_take_spare(struct gb_limits *limits, uint64_t bytes, enum gb_limits_need need);
/* Returns how many bytes gb_limits_take_spare could take at this moment. */
uint64_t gb_limits_spare(const struct gb_limits *limits, enum gb_limits_need need);
/* Takes the bytes for a transfer's buffer and returns its size: `wanted` if that much is spare,
 * otherwise less, down to GB_LIMITS_BUFFER_MIN_BYTES. Never fails. Give the bytes back with
 * gb_loop_give_buffer. */
size_t gb_limits_take_buffer(struct gb_limits *limits, size_t wanted, enum gb_limits_need need);
/* Takes bytes unconditionally. Use it for the few bytes without which a request could be neither
 * finished nor refused. The budget may thus be exceeded by up to one output block per
 * connection. */
void gb_limits_take_anyway(struct gb_limits *limits, uint64_t bytes);
/* Returns bytes to the budget. Unlike gb_loop_give_bytes, it wakes no waiter. */
void gb_limits_give(struct gb_limits *limits, uint64_t bytes);

/* Takes a connection's fixed cost unconditionally; gb_limits_find_shortage has checked that it
 * fits. */
void gb_limits_take_fixed(struct gb_limits *limits, uint64_t bytes);
/* Reclassifies fixed bytes as ordinary used bytes, which the caller then gives back. */
void gb_limits_unfix(struct gb_limits *limits, uint64_t bytes);

/* Returns whether `bytes` of new requests may be read at this moment. */
bool gb_limits_may_read(const struct gb_limits *limits, uint64_t bytes);
/* Returns whether the budget is so full that not even a few bytes may be read from a client of this
 * listener. */
bool gb_limits_is_exhausted(const struct gb_limits *limits, unsigned listener);
/* Returns whether a budget of `budget_bytes` would admit a connection that costs `bytes`. */
bool gb_limits_fits(const struct gb_limits *limits, uint64_t bytes, uint64_t budget_bytes);
/* The same, but counts only the fixed bytes, not the memory of requests in progress. */
bool gb_limits_fixed_fits(const struct gb_limits *limits, uint64_t bytes, uint64_t budget_bytes);

/* Returns whether a new connection would be served now, based on the latest attempts to accept. */
bool gb_limits_accepting(const struct gb_limits *limits);
/* Returns whether to log that a limit was reached: true at most once in ten seconds for each
 * kind. */
bool gb_limits_report_due(struct gb_limits *limits, enum gb_limits_kind kind, int64_t now_ms);

/* Returns the resource that is too short for a new connection that costs `bytes`, or
 * GB_LIMITS_KINDS if the connection can be admitted. */
enum gb_limits_kind gb_limits_find_shortage(const struct gb_limits *limits, unsigned listener,
                                            uint64_t bytes);
/* Counts a new connection. Returns false if the listener has no connection slot left. */
bool gb_limits_begin_connection(struct gb_limits *limits, unsigned listener);
void gb_limits_end_connection(struct gb_limits *limits, unsigned listener);

/* Takes a connection slot for a file descriptor that is only an optimization. Returns false if
 * connections use half of the slots, or such descriptors an eighth. */
bool gb_limits_take_descriptor(struct gb_limits *limits);
void gb_limits_give_descriptor(struct gb_limits *limits);

/* Counts a connection that stays open only to be refused, and takes its bytes as fixed cost.
 * Returns false if there are too many such connections, or the bytes are not available.
 * gb_limits_end_refusal does not give the bytes back. */
bool gb_limits_begin_refusal(struct gb_limits *limits, uint64_t bytes);
void gb_limits_end_refusal(struct gb_limits *limits);

/* Counts the bytes that a watch holds; the caller takes them from the budget separately. Returns
 * false if watches would hold more than half of network_bytes, and so leave too little for
 * requests. */
bool gb_limits_begin_watch(struct gb_limits *limits, uint64_t bytes);
void gb_limits_end_watch(struct gb_limits *limits, uint64_t bytes);

/* Returns true once after each large peak of connections has passed. The caller then returns freed
 * memory to the system. */
bool gb_limits_should_trim(struct gb_limits *limits);

#endif
