/*
 * The table of *shares*: the fractions of the server's memory that each use of the network may
 * take.
 *
 * All connections and requests take their memory from one *pool* (limits.h). The pool's smallest
 * size is its *floor*. It grows by a *loan* of memory that the object store does not need, and its
 * present size is its *budget*. Each share is a fraction of one such size, its *base*. For example,
 * the row X(TRANSFER, FLOOR, 1, 16) lets one upload hold a sixteenth of the floor. With --memory 1
 * GiB, the floor is 128 MiB by default, so that is 8 MiB.
 *
 * Two more scales decide which use fails first when the pool fills. A *reservation* is the memory
 * that a connection or request sets aside when it is admitted, so that it can finish. Each kind is
 * granted until the pool has filled up to its *level*: new connections up to 24/32, for example,
 * and new requests up to 28/32. An optional buffer, which only makes work faster, is granted
 * according to its *need*.
 *
 * No other file computes a fraction of the pool (scripts/check-shares), so test_shares.c can check
 * that the shares add up. limits.c applies them; docs/adr/0024 gives the reasons.
 */
#ifndef GB_SERVER_SHARES_H
#define GB_SERVER_SHARES_H

#include <stdint.h>

/* The size of which a share is a fraction. */
enum gb_share_base {
    GB_SHARE_OF_MEMORY,  /* the option --memory */
    GB_SHARE_OF_FLOOR,   /* the smallest pool */
    GB_SHARE_OF_BUDGET,  /* the present pool */
    GB_SHARE_OF_LARGEST, /* the pool with its whole loan */
    GB_SHARE_OF_ORIGIN,  /* as much of the budget as work for an origin requires */
    GB_SHARE_OF_SPARE,   /* what the pool has free for GB_LIMITS_FOR_SPEED */
};

/* X(name, base, numerator, denominator). The store and the pool compete for --memory. An *origin*
 * is the server behind a caching proxy, a *hit* a request that does not need it, and a *watch* a
 * gRPC call that streams changes. A listener's *reserve* is a few connections that other listeners
 * cannot take. */
#define GB_SHARES(X)                                                                               \
    /* The pool itself. */                                                                         \
    X(FLOOR, MEMORY, 1, 8)       /* the store's keys cannot take it */                             \
    X(LOAN, MEMORY, 5, 8)        /* what the store lends on top */                                 \
    X(NODE_LOAN, MEMORY, 1, 5)   /* the same in a cluster */                                       \
    X(CERTIFICATES, FLOOR, 1, 4) /* the loops' CA certificates */                                  \
    X(RESERVES, FLOOR, 1, 8)     /* the listeners' reserves */                                     \
    X(LUA_STATES, FLOOR, 1, 16)  /* Lua states kept between scripts */                             \
    /* The cached blocks of the tables that hold large Redis collections. */                       \
    X(TABLES, MEMORY, 1, 3)         /* borrowed from the store, apart from the pool */             \
    X(TABLES_MARGIN, MEMORY, 1, 64) /* what the store must still be able to lend */                \
    X(NODE_TABLES, FLOOR, 1, 8)     /* in a cluster, from the pool */                              \
    /* What one loop, connection or request may hold. */                                           \
    X(SCRATCH, FLOOR, 1, 512)   /* a loop's buffer for reading */                                  \
    X(BLOCKS, FLOOR, 1, 32)     /* free output blocks; a page of a backup */                       \
    X(TRANSFER, FLOOR, 1, 16)   /* an upload, unsent output or a listing */                        \
    X(VALUE, FLOOR, 1, 4)       /* an edit, a range or a watch's backlog */                        \
    X(PIECE, SPARE, 1, 16)      /* an unsent piece of a response */                                \
    X(HOT_COPY, SPARE, 1, 2)    /* a copy for sendfile */                                          \
    X(TXN, LARGEST, 3, 4)       /* a transaction, also of the present budget */                    \
    X(TXN_MEMORY, MEMORY, 1, 4) /* and of all memory; a spool in RAM too */                        \
    /* Work for an origin (docs/adr/0054). */                                                      \
    X(ORIGIN, BUDGET, 1, 2)           /* the next two together */                                  \
    X(ORIGIN_CLIENTS, BUDGET, 3, 8)   /* requests that need the origin */                          \
    X(ORIGIN_TRANSFERS, BUDGET, 1, 4) /* their smallest buffers */                                 \
    X(ORIGIN_BUFFERS, BUDGET, 1, 6)   /* their larger buffers */                                   \
    X(ORIGIN_IDLE, FLOOR, 1, 8)       /* idle connections, outside the pool */                     \
    X(HITS, ORIGIN, 3, 32)            /* what buffers leave to reservations */                     \
    X(HIT_REQUESTS, ORIGIN, 1, 32)    /* what connections leave to requests */                     \
    /* Calls and watches of gRPC. */                                                               \
    X(MESSAGE, LARGEST, 1, 2)     /* one request */                                                \
    X(UNREAD, FLOOR, 1, 8)        /* requests that wait for their buffer */                        \
    X(WAITING, BUDGET, 1, 2)      /* requests awaiting a response buffer */                        \
    X(RESPONSES, LARGEST, 1, 4)   /* one connection's, long and short each */                      \
    X(NEW_CALLS, BUDGET, 1, 8)    /* what responses leave to new calls */                          \
    X(WRITERS, LARGEST, 3, 10)    /* the least that the output of watches leaves */                \
    X(WATCHES, FLOOR, 5, 8)       /* at least this for their state */                              \
    X(WATCH_OUTPUT, BUDGET, 1, 8) /* for their output on top */                                    \
    X(EVENTS, BUDGET, 1, 32)      /* the part of it that is kept for events */

enum gb_share {
#define GB_SHARE_NAME(name, base, numerator, denominator) GB_SHARE_##name,
    GB_SHARES(GB_SHARE_NAME)
#undef GB_SHARE_NAME
};

/* The purpose of an optional buffer. The *headroom* is the space between all reservations and seven
 * eighths of the budget (limits.c). Each value is the number of thirds of the headroom that may be
 * in use once such a buffer is granted. */
enum gb_limits_need {
    GB_LIMITS_FOR_SPEED = 1, /* a large buffer where a small one would do */
    /* A copy of bytes that would otherwise be read again, and may have changed by then. */
    GB_LIMITS_FOR_COPY = 2,
    /* The rest of a long command line, whose client reads no response until it has sent the
     * line. */
    GB_LIMITS_FOR_LINE = 3,
};

/* The kind of a reservation. Each value says how full the pool may become with it, in 32nds. So new
 * connections are refused first, and a request that is already running last. */
enum gb_limits_level {
    GB_LIMITS_LEVEL_CONNECTION = 24,
    GB_LIMITS_LEVEL_ORIGIN = 26, /* a request that needs the origin, and its transfer */
    GB_LIMITS_LEVEL_REQUEST = 28,
    /* A short HTTP head or command, which can then wait for its request's reservation. */
    GB_LIMITS_LEVEL_INPUT = 29,
    GB_LIMITS_LEVEL_SESSION = 30, /* an HTTP/2 session's refusals; the privileged transaction */
    GB_LIMITS_LEVEL_RESERVE = 31, /* anything within a listener's reserve */
    GB_LIMITS_LEVEL_RUNNING = 32, /* a request that has been admitted */
};

struct gb_share_row {
    enum gb_share_base base;
    unsigned numerator;
    unsigned denominator;
};

/* Inline, so that the divisions on every request's path are by constants. */
static inline struct gb_share_row gb_shares_row(enum gb_share share)
{
#define GB_SHARE_ROW(name, base, numerator, denominator)                                           \
    {GB_SHARE_OF_##base, numerator, denominator},
    static const struct gb_share_row rows[] = {GB_SHARES(GB_SHARE_ROW)};
#undef GB_SHARE_ROW
    return rows[share];
}

/* Returns the size of `share` if its base has `base_bytes`. */
static inline uint64_t gb_shares_part(enum gb_share share, uint64_t base_bytes)
{
    return base_bytes / gb_shares_row(share).denominator * gb_shares_row(share).numerator;
}

/* Returns the smallest base whose share holds `bytes`. */
static inline uint64_t gb_shares_whole(enum gb_share share, uint64_t bytes)
{
    const struct gb_share_row row = gb_shares_row(share);
    return (bytes + row.numerator - 1) / row.numerator * row.denominator;
}

/* Returns the usage of the pool up to which a reservation of kind `level` is granted. */
static inline uint64_t gb_shares_level(enum gb_limits_level level, uint64_t budget_bytes)
{
    return budget_bytes / GB_LIMITS_LEVEL_RUNNING * level;
}

/* Returns the part of the headroom that optional buffers may fill for this `need`. */
static inline uint64_t gb_shares_need(enum gb_limits_need need, uint64_t headroom_bytes)
{
    return headroom_bytes / GB_LIMITS_FOR_LINE * need;
}

#endif
