/*
 * The server as protocols see it: its loops, shared settings and state, and a few actions.
 *
 * The server fills in one context and passes it to every loop. Actions and statistics that belong
 * to higher layers are reached through callbacks.
 *
 * Threads: any. All fields but the atomic ones are constant once the loops run.
 */
#ifndef GB_SERVER_CONTEXT_H
#define GB_SERVER_CONTEXT_H

#include <stdatomic.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "server/tls/tls.h"
#include "server/util/metrics.h"
#include "server/util/suspects.h"

struct gb_history;
struct gb_listener;
struct gb_loop;
struct gb_origin;
struct gb_server;

/* The server's gauges, as X(name, help). Each reports a current value. */
#define GB_SERVER_GAUGES(X)                                                                        \
    X(connections, "open connections")                                                             \
    X(connections_limit, "maximum open connections")                                               \
    X(network_bytes, "bytes of the network budget in use")                                         \
    X(network_budget_bytes, "the network budget, with what it has borrowed from the store")        \
    X(memory_limit_bytes, "--memory, for the store and the network together")                      \
    X(waiting, "connections waiting for network memory")                                           \
    X(streams, "uploads in progress")                                                              \
    X(streams_waiting, "uploads waiting for a free slot")                                          \
    X(origin_transfers, "requests to the origin in progress")                                      \
    X(origin_waiting, "requests waiting for their turn at the origin")                             \
    X(workers, "worker threads for blocking operations")                                           \
    X(workers_idle, "idle worker threads")                                                         \
    X(jobs_waiting, "jobs waiting for a worker")                                                   \
    X(slot_generation, "the generation of the --redis-slots map; 0: none")                         \
    X(loops, "event loops")                                                                        \
    X(accepting, "0 while a limit keeps new connections out")                                      \
    X(draining, "1 while shutting down")

struct gb_server_gauges {
#define GB_X(name, help) uint64_t name;
    GB_SERVER_GAUGES(GB_X)
#undef GB_X
};

/* What the program's command line calls the two sizes, for advice. */
struct gb_size_flags {
    const char *memory;
    const char *disk;
};

struct gb_context {
    struct gb_loop **loops;
    unsigned loop_count;
    const struct gb_listener *listeners;
    unsigned listener_count;
    const char *const *dirs; /* of the store */
    size_t dir_count;
    struct gb_origin *origin;   /* NULL: the server has no origin */
    enum goblin_mode mode;      /* the store's mode */
    uint64_t value_limit_bytes; /* the largest value that the store could hold if it were empty */
    uint64_t memory_bytes;      /* engine and network together */
    uint64_t disk_bytes;        /* that the store may use */
    struct gb_size_flags size_flags;
    enum goblin_admit admit;
    uint64_t write_budget_day_bytes;
    int backlog;
    int64_t started_ms;
    /* Shared, so that any loop can resume a TLS session. */
    unsigned char ticket_key[GB_TLS_TICKET_KEY_BYTES];
    /* The store is open, all listeners accept, and the server is not draining. */
    _Atomic bool ready;
    _Atomic bool leaving; /* shutdown has been announced; the server may still accept for a while */
    struct gb_suspects *suspects;
    struct gb_history *history; /* may be NULL */

    struct gb_server *server; /* the first argument of the callbacks */
    void (*read_gauges)(struct gb_server *server, struct gb_server_gauges *gauges);
    void (*reload)(struct gb_server *server);    /* has the effect of SIGHUP */
    void (*shut_down)(struct gb_server *server); /* has the effect of SIGTERM */
};

int64_t gb_context_uptime_ms(const struct gb_context *context);

/* Adds the metrics of all loops to `snapshot`. */
void gb_context_sum_metrics(const struct gb_context *context, struct gb_metrics_snapshot *snapshot);

#endif
