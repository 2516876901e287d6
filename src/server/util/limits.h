/*
 * What the network may cost: connections, memory, time.
 *
 * One budget of bytes for the whole server: an eighth of --memory, and whatever has been borrowed
 * from the store for a crowd of connections (loop/loop_room.c). Every connection's fixed part and
 * every buffer is taken from it before it is allocated.
 *
 * A transfer needs only GB_LIMITS_LEAST_BYTES, which count as fixed and are never refused. Fixed
 * parts may take five eighths of the budget; beyond that no connection is admitted. Larger buffers
 * (enum gb_limits_need) come from the room between the fixed parts and the last eighth, which is
 * for the listeners' reserves and for short requests. See docs/adr/0024.
 *
 * Threads: any; counters are atomics (relaxed: each is a sum by itself and guards no other data).
 */
#ifndef GB_SERVER_LIMITS_H
#define GB_SERVER_LIMITS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* What a client must move, or finish, within request_ms or stall_ms to be given as long again: a
 * trickle of bytes does not hold a connection for ever. */
#define GB_LIMITS_PROGRESS_BYTES 65536u

/* The buffer of a transfer that waits for its client, or that finds no room for a larger one. */
#define GB_LIMITS_LEAST_BYTES 8192u

#define GB_LIMITS_LISTENERS_MAX 32u
#define GB_LIMITS_REFUSALS_MAX  16u /* connections that are open only to be told to retry */

/* Zero in options means what stands in brackets; gb_limits_init puts it there. */
struct gb_limits_options {
    uint64_t network_bytes; /* of all buffers; (an eighth of --memory, at least 1 MiB) */
    uint64_t loan_bytes;    /* borrowed on top, at most; (3/8 of --memory, unless network_bytes is
                               given) */
    uint64_t whole_bytes;   /* a value up to this is gathered in memory and stored at once, a
                                 larger one streams; (256 KiB, less in a small budget) */
    uint64_t upload_bytes;  /* a streaming upload's buffers, both, at best; (512 KiB, less …) */
    uint64_t output_bytes;  /* a connection with so much unsent gets no new command; (256 KiB) */
    unsigned connections;   /* (left to the caller: it depends on the host, see sizing.h) */
    unsigned turn_commands; /* of one connection before others have their turn; (64) */
    unsigned sends;         /* objects on their way out at once, per connection; (16) */
    unsigned streams;       /* uploads under way at once, all loops; (64) */
    unsigned workers;       /* threads for what may block, at the most; (32) */
    int64_t idle_ms;        /* between requests; (10 minutes); < 0: for ever */
    int64_t request_ms;     /* for a request that has begun to arrive; (60 s) */
    int64_t stall_ms;       /* for output that the client does not take; (60 s) */
    int64_t hold_ms;        /* until unsent bytes must leave the reader's buffers; (50) */
    int64_t drain_ms;       /* at SIGTERM, for requests under way; (30 s) */

    /* As in memcached: the fixed parts of conn/conn.h's connections lie outside the budget, and
     * listeners have no reserves, so that only `connections` bounds their number. */
    bool connections_uncharged;
    bool excess_waits; /* clients that are not admitted wait in the kernel's queue, but for HTTP */
};

/* What keeps a client waiting, or out. */
enum gb_limits_kind {
    GB_LIMITS_CONNECTIONS,
    GB_LIMITS_MEMORY,
    GB_LIMITS_FILES,
    GB_LIMITS_KINDS,
};

struct gb_limits {
    struct gb_limits_options set;  /* constant after gb_limits_init */
    _Atomic uint64_t budget_bytes; /* set.network_bytes and what is borrowed */
    _Atomic uint64_t used_bytes;
    _Atomic uint64_t fixed_bytes; /* of these: what connections cost by being there */
    _Atomic uint64_t watch_bytes; /* and what watches do */
    _Atomic unsigned connections;
    _Atomic unsigned of_listener[GB_LIMITS_LISTENERS_MAX];
    unsigned listeners; /* these two are constant once the loops run */
    unsigned reserve;   /* connections that each listener can always have */
    _Atomic unsigned refusals;
    _Atomic unsigned descriptors; /* see gb_limits_take_descriptor */
    _Atomic bool overdrawn;       /* one connection has a buffer beyond the share for copies */
    _Atomic unsigned crowd;   /* the most connections since memory was last given to the system */
    _Atomic unsigned waiters; /* in the loops' lines, so that giving back wakes only if it helps */
    _Atomic unsigned stopped; /* listening sockets whose last client found no room */
    _Atomic int64_t quiet_until_ms[GB_LIMITS_KINDS]; /* for the log */
};

/* What bytes are wanted for that one can do without; its value is in thirds of the room. */
enum gb_limits_need {
    GB_LIMITS_FOR_SPEED = 1, /* a large buffer where a small one would do */
    GB_LIMITS_FOR_COPY = 2,  /* of what would else be read again, and may have changed by then */
    GB_LIMITS_FOR_LINE = 3,  /* the rest of a command whose client reads nothing before it */
};

/* Fills in the defaults for a server of `memory_bytes` in all. */
void gb_limits_init(struct gb_limits *limits, const struct gb_limits_options *options,
                    uint64_t memory_bytes);

/* Makes a listener known, by its number. Threads: before the loops run. */
void gb_limits_add_listener(struct gb_limits *limits, unsigned listener);

uint64_t gb_limits_budget(const struct gb_limits *limits);

/* Takes bytes of the budget; false: they are not there, nothing was taken. */
bool gb_limits_take(struct gb_limits *limits, uint64_t bytes);
/* The same, as long as there are plenty. */
bool gb_limits_take_spare(struct gb_limits *limits, uint64_t bytes, enum gb_limits_need need);
/* How many bytes gb_limits_take_spare would give at this moment. */
uint64_t gb_limits_spare(const struct gb_limits *limits, enum gb_limits_need need);
/* Takes a transfer's buffer and returns its size: `wanted` if that is to spare, else less, but not
 * below GB_LIMITS_LEAST_BYTES. Give it back with gb_loop_give_buffer. */
size_t gb_limits_take_buffer(struct gb_limits *limits, size_t wanted, enum gb_limits_need need);
/* For the few bytes without which nothing could be finished or refused: may overrun the budget by
 * as much as one output block per connection. */
void gb_limits_take_anyway(struct gb_limits *limits, uint64_t bytes);
void gb_limits_give(struct gb_limits *limits, uint64_t bytes);

/* Takes a connection's fixed part, for which gb_limits_lack has found room. */
void gb_limits_take_fixed(struct gb_limits *limits, uint64_t bytes);
/* Makes bytes like any others of it, to be given back. */
void gb_limits_unfix(struct gb_limits *limits, uint64_t bytes);

/* Whether, at this moment, so many bytes of new requests may be read. */
bool gb_limits_may_read(const struct gb_limits *limits, uint64_t bytes);
/* Whether not even a few may, from a client of this listener. */
bool gb_limits_overrun(const struct gb_limits *limits, unsigned listener);
/* Whether a budget of `budget_bytes` has room for a connection that costs so many. */
bool gb_limits_fits(const struct gb_limits *limits, uint64_t bytes, uint64_t budget_bytes);

/* Whether a new connection would be served now, as far as the last attempts show. */
bool gb_limits_accepting(const struct gb_limits *limits);
/* Whether to log that a limit was reached: true at most once in ten seconds for each kind. */
bool gb_limits_report_due(struct gb_limits *limits, enum gb_limits_kind kind, int64_t now_ms);

/* What a connection that costs `bytes` lacks at this moment; GB_LIMITS_KINDS: nothing. */
enum gb_limits_kind gb_limits_lack(const struct gb_limits *limits, unsigned listener,
                                   uint64_t bytes);
/* Counts a connection; false: there are enough. */
bool gb_limits_begin(struct gb_limits *limits, unsigned listener);
void gb_limits_end(struct gb_limits *limits, unsigned listener);

/* Takes a connection's place for a descriptor that only saves time; false: half of the places are
 * in use, or an eighth by such descriptors. */
bool gb_limits_take_descriptor(struct gb_limits *limits);
void gb_limits_give_descriptor(struct gb_limits *limits);

/* Counts a connection that stays only for its refusal, and takes its bytes as fixed ones; false:
 * there are enough of those, too. Its end does not give the bytes back. */
bool gb_limits_begin_refusal(struct gb_limits *limits, uint64_t bytes);
void gb_limits_end_refusal(struct gb_limits *limits);

/* Counts the bytes that a watch keeps, which it takes by the calls above; false: watches would hold
 * more than half of network_bytes, and leave too little to requests. */
bool gb_limits_begin_watch(struct gb_limits *limits, uint64_t bytes);
void gb_limits_end_watch(struct gb_limits *limits, uint64_t bytes);

/* Whether a crowd has left: true once for each, for who then gives what it has freed back to the
 * system. */
bool gb_limits_crowd_left(struct gb_limits *limits);

#endif
