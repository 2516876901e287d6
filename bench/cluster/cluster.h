/*
 * Shared declarations of `goblin-bench cluster`, which measures Goblin and etcd clusters under one
 * load generator, across simulated data centres. cluster.c has a guide to the files.
 *
 * Errors: a function with an `error` parameter describes every failure there.
 *
 * Threads: the main thread, in addition to those of wan.h, stall.c, overload.c and scale.h.
 */
#ifndef GB_BENCH_CLUSTER_H
#define GB_BENCH_CLUSTER_H

#include <stdio.h>

#include <goblin/goblin.h>

#include "bench/cluster/options.h"
#include "bench/cluster/overload.h"
#include "bench/cluster/wan.h"
#include "bench/cluster/watchers.h"
#include "bench/util/net_server.h"

#define GB_CBENCH_VALUE_BYTES        1024u
#define GB_CBENCH_MEMORY_VALUE_BYTES 4096u /* value size in the case `memory`; the longest */
#define GB_CBENCH_LOW_WRITERS        4u
#define GB_CBENCH_CLIENTS_MAX        1024u
#define GB_CBENCH_PORT               7001u /* gRPC, for clients */
#define GB_CBENCH_PEER_PORT          7002u
#define GB_CBENCH_HTTP_PORT          7003u

int gb_cmd_cluster(int argc, char **argv);

/* ---- systems ------------------------------------------------------------------------------- */

enum gb_cbench_verb { GB_CBENCH_PUT, GB_CBENCH_GET, GB_CBENCH_GET_STALE, GB_CBENCH_REMOVE };

struct gb_cbench_request {
    enum gb_cbench_verb verb;
    struct goblin_slice key; /* key and value need to be valid only during submit() */
    struct goblin_slice value;
    /* Completion callback. `status` is GOBLIN_OK, GOBLIN_MISS, or an error that `why` describes. */
    void (*done)(struct gb_cbench_request *request, int status, size_t value_bytes,
                 const char *why);
};

struct gb_cbench_nodes;

/* The driver of a system under test: Goblin or etcd. */
struct gb_cbench_system {
    /* Prepares the directory of node `id` and appends the node's arguments to `argv`. */
    int (*prepare)(const struct gb_cbench_nodes *nodes, unsigned id, struct gb_net_argv *argv,
                   struct goblin_error *error);
    /* Returns the leader's id, or 0 if there is no leader yet. */
    unsigned (*find_leader)(const struct gb_cbench_nodes *nodes);
    /* Returns the Raft term of node `id`, or 0 if the node does not respond. */
    uint64_t (*term)(unsigned id);
    struct gb_cbench_prefix_rpc range;
    struct gb_cbench_prefix_rpc watch;
    const struct gb_scale_driver *scale;

    /* Connects to one node, or returns NULL if out of memory. close() ends pending requests. */
    void *(*connect)(const struct gb_cbench_options *options, const char *address);
    /* Starts a request. If the result is negative, request->done is never called. */
    int (*submit)(void *connection, struct gb_cbench_request *request);
    void (*poll)(void *connection, int timeout_ms);
    void (*close)(void *connection);
};

extern const struct gb_cbench_system gb_cbench_goblin;
extern const struct gb_cbench_system gb_cbench_etcd;

/* ---- nodes.c ------------------------------------------------------------------------------- */

#define GB_CBENCH_ADDRESS_TEXT 24u

/* A running cluster. Node ids start at 1, and are also the nodes' endpoint numbers in `wan`. */
struct gb_cbench_nodes {
    const struct gb_cbench_options *options;
    const struct gb_cbench_system *system;
    enum gb_cbench_system_id system_id;
    enum gb_cbench_topology topology;
    enum gb_cbench_mode leader_reads;
    enum gb_cbench_case event_case; /* the one case to run, or the first of its group */
    struct gb_cbench_watches watches;
    uint64_t size_bytes;
    const char *program;
    const char *scratch;
    struct gb_wan *wan;

    struct gb_net_server servers[GB_WAN_NODES_MAX + 1];
    struct gb_net_argv commands[GB_WAN_NODES_MAX + 1];
    unsigned leader;
    unsigned near_id; /* the follower in the leader's data centre */
    unsigned far_id;  /* the last follower; in another data centre if there are several */
};

const char *gb_cbench_address(char text[GB_CBENCH_ADDRESS_TEXT], unsigned id, unsigned port);

/* Starts fresh nodes and places them. Call gb_cbench_nodes_stop even after an error. */
int gb_cbench_nodes_start(struct gb_cbench_nodes *nodes, struct goblin_error *error);
/* Starts the process of a node that has been prepared, or restarts a node that has exited. */
int gb_cbench_nodes_spawn(struct gb_cbench_nodes *nodes, unsigned id, struct goblin_error *error);
/* Returns -ECHILD if a node has exited unexpectedly, -EINTR after a user interrupt, or else 0. */
int gb_cbench_nodes_check(const struct gb_cbench_nodes *nodes, struct goblin_error *error);
/* Opens a connection to node `id` with the driver nodes->system. Returns NULL on error. */
void *gb_cbench_nodes_connect(const struct gb_cbench_nodes *nodes, unsigned id,
                              struct goblin_error *error);
/* Waits for a leader, then assigns the nodes to data centres, starting with the leader. */
int gb_cbench_nodes_place(struct gb_cbench_nodes *nodes, struct goblin_error *error);
/* Reports the total CPU time of all nodes, and the highest peak RSS of any node. */
void gb_cbench_nodes_usage(const struct gb_cbench_nodes *nodes, double *cpu_s,
                           uint64_t *peak_bytes);
/* Kills all nodes and removes their data. */
void gb_cbench_nodes_stop(struct gb_cbench_nodes *nodes);

/* ---- http.c -------------------------------------------------------------------------------- */

#define GB_CBENCH_RESPONSE_TEXT 8192u

/* Sends `request` ("METHOD PATH") and `body` to node `id`. Returns the HTTP status, with the start
 * of the raw response in `response`, or -EIO. */
int gb_cbench_http(unsigned id, const char *request, struct goblin_slice body,
                   char response[GB_CBENCH_RESPONSE_TEXT], struct goblin_error *error);
/* Returns the sum of the series `name` in the /metrics of node `id`, which may be etcd. That is 0
 * if there are none, and NaN if the node does not respond. */
double gb_cbench_http_metric(unsigned id, const char *name);
/* Waits until node `id` has applied every write that was acknowledged before this call. */
int gb_cbench_http_wait_applied(const struct gb_cbench_nodes *nodes, unsigned id,
                                struct goblin_error *error);

/* ---- load.c -------------------------------------------------------------------------------- */

#define GB_CBENCH_KEY_TEXT    16u
#define GB_CBENCH_UNLIMITED_S 1e6

struct goblin_slice gb_cbench_key(char text[GB_CBENCH_KEY_TEXT], uint64_t number);

/* A group of closed-loop clients: each sends its next request when its previous one completes. */
struct gb_cbench_group {
    enum gb_cbench_verb verb;
    unsigned clients;
    bool absent;       /* request keys that were never written */
    bool in_order;     /* use each key once, starting at 0; false: random keys */
    bool large_values; /* use values of GB_CBENCH_MEMORY_VALUE_BYTES */
    uint64_t keys;
    const _Atomic bool *stop; /* optional flag that ends the run; relaxed, it guards no data */

    /* Results, which accumulate over calls of gb_cbench_load. */
    uint64_t started;
    uint64_t failed;
    uint64_t wrong; /* unexpected hits, unexpected misses, and values of the wrong length */
    struct gb_histogram latency_ns; /* of the requests that were neither failed nor wrong */
    int64_t longest_gap_ns;         /* the longest time that a client went without a success */
    char last_error[160];           /* describes the last failure */
};

/* Runs two groups (either may have no clients) until `seconds` have passed or the keys are used up,
 * then waits for pending responses. Each client sends its first request even if no time is left.
 * Returns the elapsed seconds. On error, closes and clears *connection and returns -1. */
double gb_cbench_load(const struct gb_cbench_system *system, void **connection,
                      struct gb_cbench_group groups[2], double seconds, struct goblin_error *error);

/* ---- the cases and the reports ------------------------------------------------------------- */

enum gb_cbench_event {
    GB_CBENCH_NO_EVENT,
    GB_CBENCH_KILL,
    GB_CBENCH_COPY,
    GB_CBENCH_LARGE_VALUE,
    GB_CBENCH_STOPPED_FOLLOWER,
};

extern const char *const gb_cbench_event_names[];

/* One row of results. Figures that were not measured are NaN. */
struct gb_cbench_row {
    enum gb_cbench_system_id system;
    enum gb_cbench_topology topology;
    enum gb_cbench_pressure pressure;
    enum gb_cbench_case case_id;
    enum gb_cbench_mode mode;
    enum gb_cbench_event event;
    unsigned clients;
    uint64_t failed;
    double qps;
    double p50_ms;
    double p99_ms;
    double max_ms;
    /* These cover the whole run, so both rows of a mixed case have the same values. */
    double total_qps;
    double cpu_us_per_op;
    double client_cpu_us_per_op;
    double router_cpu_us_per_op;
    double round_trip_ms;
    uint64_t rss_peak_bytes;
    struct gb_cbench_watches watches;
    struct gb_cbench_overload overload;
};

struct gb_cbench_rows {
    struct gb_cbench_row *list;
    size_t count;
};

/* Appends a copy of `shared`, completed with the results of `group`; qps is NaN if `seconds` is 0.
 * Returns the new row, or NULL if a response was wrong, none succeeded or memory ran out. */
struct gb_cbench_row *gb_cbench_rows_add(struct gb_cbench_rows *rows,
                                         const struct gb_cbench_row *shared,
                                         const struct gb_cbench_group *group, double seconds,
                                         struct goblin_error *error);
int gb_cbench_rows_add_event(struct gb_cbench_rows *rows, const struct gb_cbench_nodes *nodes,
                             enum gb_cbench_event event, const struct gb_cbench_group *group,
                             double seconds, struct goblin_error *error);

/* Sends `verb` for keys [0, keys), and repeats, a limited number of times, until all succeed. */
int gb_cbench_send_to_all_keys(const struct gb_cbench_nodes *nodes, enum gb_cbench_verb verb,
                               uint64_t keys, struct goblin_error *error);
/* Stores all keys, then runs the steady-load cases in the mask `cases` at each chosen pressure. */
int gb_cbench_measure(struct gb_cbench_nodes *nodes, unsigned cases, struct gb_cbench_rows *rows,
                      struct goblin_error *error);
int gb_cbench_failover(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error);
int gb_cbench_stall(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                    struct goblin_error *error);
int gb_cbench_memory(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                     struct goblin_error *error);
/* Returns the disk size that a node needs for the values of the case `memory`. */
uint64_t gb_cbench_memory_size(const struct gb_cbench_options *options);

const char *gb_cbench_operation(const struct gb_cbench_row *row);
void gb_cbench_print_tables(FILE *out, const struct gb_cbench_options *options,
                            const struct gb_cbench_rows *rows);
int gb_cbench_draw_plots(const char *directory, const struct gb_cbench_rows *rows,
                         struct goblin_error *error);

#endif
