/*
 * Limits on the server's network resources: connections, memory and time.
 *
 * The whole server shares one *pool* of network memory, whose size is the *budget*. It has a floor
 * that the store's keys cannot take, and grows by memory that the store has released
 * (loop/loop_capacity.c). All memory is *taken* from the pool before it is allocated, and *given*
 * back afterwards. Every take can be refused. The kernel's socket buffers have a budget of their
 * own (socket_budget.h). limits.c describes the pool; docs/adr/0024 gives the reasons.
 *
 * Threads: any. The counters are relaxed atomics: each is independent and guards no other data.
 */
#ifndef GB_SERVER_LIMITS_H
#define GB_SERVER_LIMITS_H

#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/queue.h>

#include "server/util/shares.h"
#include "server/util/socket_budget.h"

/* A client must transfer this many bytes, or finish, within request_ms or stall_ms for that timeout
 * to restart. A trickle of bytes therefore cannot hold a connection indefinitely. */
#define GB_LIMITS_PROGRESS_BYTES 65536u

/* Buffer size of a transfer that waits for its client, or for which no larger buffer is
 * available. */
#define GB_LIMITS_BUFFER_MIN_BYTES 8192u

#define GB_LIMITS_SOCKET_BYTES 131072u /* the usual initial size of a receive buffer */

#define GB_LIMITS_LISTENERS_MAX 32u
#define GB_LIMITS_REFUSALS_MAX  16u /* connections kept open only to send a refusal */

/* A zero field selects the default in parentheses, which gb_limits_init fills in. */
struct gb_limits_options {
    uint64_t network_bytes; /* the pool's floor (an eighth of --memory, at least 1 MiB) */
    /* Maximum that may be borrowed from the store on top of the floor (5/8 of --memory, or nothing
     * if network_bytes is given). */
    uint64_t loan_bytes;
    /* Bounded: a quota keeps the store's keys from needing that loan. */
    enum { GB_LIMITS_KEYS_UNBOUNDED, GB_LIMITS_KEYS_BOUNDED } keys;
    /* A process with more anonymous memory returns free heap pages even under load (never). */
    uint64_t resident_bytes;
    /* The kernel may hold this much for each direction of every connection (128 KiB), and this much
     * more for all of them together (1 GiB). sizing.h fits both to the host. */
    uint32_t socket_bytes;
    uint64_t socket_spare_bytes;
    unsigned socket_slots; /* connections whose part exists, and may be lent (none) */
    /* The same for a connection to an origin (128 KiB), and how many of those fit (any number). */
    uint32_t origin_socket_bytes;
    unsigned origin_sockets;
    /* For more idle connections to an origin; sizing.h takes it from the pool's floor (none). */
    uint64_t origin_idle_bytes;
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
    int64_t hold_ms;    /* how long unsent bytes may occupy the store's memory (50) */
    int64_t drain_ms;   /* time for pending requests to finish after SIGTERM (30 s) */

    /* Behave like memcached: `connections` are guaranteed. Their own state is memory on top of the
     * pool, and listeners have no reserves. Their requests take the usual reservation. */
    bool connections_guaranteed;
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

/* The uses of the pool by watches. Each has a share of its own. */
enum gb_limits_watch {
    GB_LIMITS_WATCH_STATE,  /* the watches and their connections */
    GB_LIMITS_WATCH_OUTPUT, /* their unsent responses */
};

/* The waiters of loop/retry.h, on all threads. */
struct gb_limits_retries {
    _Atomic unsigned queued;
    _Atomic unsigned blocked;
    _Atomic unsigned notifications; /* changes under the lock, while a worker is blocked */
    pthread_mutex_t lock;           /* a leaf lock */
    pthread_cond_t notified;
    TAILQ_HEAD(, gb_turn) turns; /* under the lock; see backend/turn.h */
};

struct gb_limits {
    struct gb_limits_options set;  /* constant after gb_limits_init */
    _Atomic uint64_t budget_bytes; /* set.network_bytes plus borrowed memory */
    _Atomic uint64_t used_bytes;
    _Atomic uint64_t fixed_bytes;      /* the part of used_bytes that is reservations (limits.c) */
    _Atomic uint64_t connection_bytes; /* the part of fixed_bytes that idle connections keep */
    _Atomic uint64_t watch_bytes[2];   /* parts of used_bytes, by enum gb_limits_watch */
    /* Further parts: reserved for long gRPC responses, and requests that wait for a reservation. */
    _Atomic uint64_t long_response_bytes;
    _Atomic uint64_t waiting_request_bytes;
    /* The budget does not shrink below this, so that work for an origin stays within its share. */
    _Atomic uint64_t origin_pool_bytes;
    _Atomic unsigned connections;
    _Atomic unsigned watching; /* those of them that have a watch */
    _Atomic unsigned listener_connections[GB_LIMITS_LISTENERS_MAX]; /* the others */
    /* This and the next three are constant once the loops run. */
    unsigned listeners;
    bool is_admin[GB_LIMITS_LISTENERS_MAX];
    unsigned char reserves[GB_LIMITS_LISTENERS_MAX]; /* the connections guaranteed to each */
    /* By how many connections each listener may exceed the limit. */
    unsigned char overdrafts[GB_LIMITS_LISTENERS_MAX];
    /* Connections that are open only for their refusal. */
    _Atomic unsigned refusals;
    _Atomic unsigned descriptors; /* see gb_limits_take_descriptor */
    _Atomic bool overdrawn; /* one connection has a buffer beyond the GB_LIMITS_FOR_COPY share */
    _Atomic bool edit_overdrawn; /* and so has one edit */
    /* Held while a loop decodes a long gRPC message, whose copies are outside the pool. It comes
     * before every other lock. */
    pthread_mutex_t decode_lock;
    /* The highest used_bytes seen since free memory was last returned to the system. */
    _Atomic uint64_t peak_bytes;
    _Atomic int64_t resident_check_ms; /* when to compare with set.resident_bytes again */
    struct gb_socket_budget sockets;
    /* Waiters for memory in all loops' queues. Giving bytes back wakes the loops only if there are
     * any. */
    _Atomic unsigned waiters;
    struct gb_limits_retries retries;
    /* Listening sockets whose latest client could not be admitted. */
    _Atomic unsigned stopped_sockets;
    /* No shortage of that kind is logged before this time. */
    _Atomic int64_t quiet_until_ms[GB_LIMITS_KINDS];
    _Atomic int64_t watch_shortage_ms;     /* when a watch last found no memory for its output */
    _Atomic int64_t refusing_until_ms;     /* a client or a watch was refused shortly before this */
    _Atomic int64_t lasting_peak_until_ms; /* libuv time; see is_peak_lasting in loop_accept.c */
    _Atomic int64_t paced_until_us;        /* see gb_limits_allow_refusal */
};

/* Initializes the limits, with defaults for a server whose total memory is `memory_bytes`. */
void gb_limits_init(struct gb_limits *limits, const struct gb_limits_options *options,
                    uint64_t memory_bytes);

/* Asserts, in a development build, that all memory and all slots have been given back. A leak of
 * either would in time make the server refuse every client. Threads: after the loops have ended. */
void gb_limits_assert_unused(const struct gb_limits *limits);

/* Registers a listener by its number and recomputes the reserves. Threads: before the loops run. */
void gb_limits_add_listener(struct gb_limits *limits, unsigned listener, bool is_admin);

/* Returns the current budget in bytes, including borrowed memory. */
uint64_t gb_limits_budget(const struct gb_limits *limits);
/* Returns the size of a share at this moment. Not for those of --memory. */
uint64_t gb_limits_share(const struct gb_limits *limits, enum gb_share share);

/* Takes bytes from the budget. Returns false, and takes nothing, if they are not available. */
bool gb_limits_take(struct gb_limits *limits, uint64_t bytes);
/* Like gb_limits_take, but only within the share of the headroom that `need` allows. */
bool gb_limits_take_spare(struct gb_limits *limits, uint64_t bytes, enum gb_limits_need need);
/* Returns how many bytes gb_limits_take_spare could take at this moment. */
uint64_t gb_limits_spare(const struct gb_limits *limits, enum gb_limits_need need);
/* Returns bytes to the budget. Unlike gb_loop_give_bytes, it wakes no waiter. */
void gb_limits_give(struct gb_limits *limits, uint64_t bytes);

/* Returns whether a budget of `budget_bytes` has space for a reservation. */
bool gb_limits_fits(const struct gb_limits *limits, uint64_t bytes, enum gb_limits_level level,
                    uint64_t budget_bytes);
/* Takes a reservation as fixed bytes. Returns false, and takes nothing, if it does not fit. */
bool gb_limits_take_fixed(struct gb_limits *limits, uint64_t bytes, enum gb_limits_level level);
/* Reclassifies fixed bytes as ordinary used bytes, which the caller then gives back. */
void gb_limits_unfix(struct gb_limits *limits, uint64_t bytes);

/* Returns the connection slots that are in no listener's reserve. */
unsigned gb_limits_shared_slots(const struct gb_limits *limits);

/* Returns whether `bytes` of new requests may be read at this moment. */
bool gb_limits_may_read(const struct gb_limits *limits, uint64_t bytes);
/* Return the level for a listener's next connection, and for the requests of its connections. */
enum gb_limits_level gb_limits_connection_level(const struct gb_limits *limits, unsigned listener);
enum gb_limits_level gb_limits_request_level(const struct gb_limits *limits, unsigned listener);
/* Returns whether requests hold so much of the pool that a new connection of `bytes` will fit when
 * those have finished. */
bool gb_limits_is_at_peak(const struct gb_limits *limits, uint64_t bytes);

/* Returns whether a new connection would be served now, based on the latest attempts to accept. */
bool gb_limits_accepting(const struct gb_limits *limits);
/* Returns whether to log that a limit was reached: true at most once in ten seconds for each
 * kind. */
bool gb_limits_report_due(struct gb_limits *limits, enum gb_limits_kind kind, int64_t now_ms);

/* Returns the name of a resource, as a refusal states it. */
const char *gb_limits_name(enum gb_limits_kind kind);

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
/* Returns whether one more client may be refused now, and if so counts it. The rate follows the
 * spare memory of the socket budget, and is about 1,000 a second for the smallest budget. */
bool gb_limits_allow_refusal(struct gb_limits *limits, int64_t now_ms);

/* Returns the memory that the output of watches must leave free for other calls. */
uint64_t gb_limits_writer_bytes(const struct gb_limits *limits);
/* Returns whether watches would be within their share of `budget_bytes` with `bytes` more. */
bool gb_limits_watches_fit(const struct gb_limits *limits, uint64_t bytes, enum gb_limits_watch use,
                           uint64_t budget_bytes);
/* Counts the bytes that a watch holds; the caller takes them from the budget separately. Returns
 * false if they exceed the share. */
bool gb_limits_begin_watch(struct gb_limits *limits, uint64_t bytes, enum gb_limits_watch use);
void gb_limits_end_watch(struct gb_limits *limits, uint64_t bytes, enum gb_limits_watch use);
/* Moves a connection out of its listener's reserve, because a watch will keep it open. Returns
 * false if too few slots would remain for other clients. */
bool gb_limits_begin_watching(struct gb_limits *limits, unsigned listener);
void gb_limits_end_watching(struct gb_limits *limits, unsigned listener);

#endif
