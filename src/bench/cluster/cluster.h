/*
 * goblin-bench cluster: replicated stores under one load generator, across simulated data centres.
 * docs/benchmarks/cluster-benchmarks.md describes the method.
 *
 *     cluster.c, options.c             the command
 *     wan.c, router.c, ping.c          the network
 *     system_goblin.c, system_etcd.c   how a system is started and spoken to
 *     nodes.c                          its processes
 *     load.c                           the load generator
 *     measure.c                        the cases of steady load
 *     failover.c, stall.c, memory.c    the cases with an event
 *     http.c                           single HTTP requests, for the last two
 *     watchers.c                       the case of prefix watches
 *     overload.c                       the case of writes beside ranges and watches
 *     rows.c, tables.c, plots.c        the results and reports
 *
 * Threads: one, beside those of wan.h, stall.c and overload.c.
 */
#ifndef GB_BENCH_CLUSTER_H
#define GB_BENCH_CLUSTER_H

#include <stdio.h>

#include <goblin/goblin.h>

#include "bench/cluster/overload.h"
#include "bench/cluster/wan.h"
#include "bench/cluster/watchers.h"
#include "bench/util/net_server.h"

#define GB_CBENCH_VALUE_BYTES 1024u
#define GB_CBENCH_PAGE_BYTES  4096u /* the values of the case `memory` */
#define GB_CBENCH_LOW_WRITERS 4u
#define GB_CBENCH_CLIENTS_MAX 1024u
#define GB_CBENCH_STEPS_MAX   16u
#define GB_CBENCH_PORT        7001u /* for clients */
#define GB_CBENCH_PEER_PORT   7002u
#define GB_CBENCH_HTTP_PORT   7003u

int gb_cmd_cluster(int argc, char **argv);

/* ---- options ------------------------------------------------------------------------------- */

enum gb_cbench_system_id { GB_CBENCH_GOBLIN, GB_CBENCH_ETCD, GB_CBENCH_SYSTEMS };
enum gb_cbench_topology { GB_CBENCH_CROSS_DC, GB_CBENCH_SAME_DC, GB_CBENCH_TOPOLOGIES };
enum gb_cbench_pressure { GB_CBENCH_EXTREME, GB_CBENCH_LOW, GB_CBENCH_PRESSURES };
enum gb_cbench_case {
    GB_CBENCH_WRITE,
    GB_CBENCH_LEADER_READ,
    GB_CBENCH_FOLLOWER_READ,
    GB_CBENCH_READ_EXISTING, /* this and the next: beside writes */
    GB_CBENCH_READ_ABSENT,
    GB_CBENCH_DELETE,
    GB_CBENCH_FAILOVER, /* from here on: with an event, on a cluster of its own, and if asked for */
    GB_CBENCH_OVERLOAD,
    GB_CBENCH_STALL, /* from here on: only Goblin */
    GB_CBENCH_MEMORY,
    GB_CBENCH_WATCHERS,
    GB_CBENCH_CASES,
};
#define GB_CBENCH_STEADY_CASES ((1u << GB_CBENCH_FAILOVER) - 1)

enum gb_cbench_mode { GB_CBENCH_NO_READ, GB_CBENCH_LEASE, GB_CBENCH_QUORUM, GB_CBENCH_STALE };

/* By the enums above; NULL ends each. */
extern const char *const gb_cbench_system_names[];
extern const char *const gb_cbench_topology_names[];
extern const char *const gb_cbench_pressure_names[];
extern const char *const gb_cbench_case_names[];
extern const char *const gb_cbench_mode_names[];

struct gb_cbench_options {
    const char *dir;
    const char *out;
    const char *json;
    const char *programs[GB_CBENCH_SYSTEMS];
    unsigned systems; /* this and the next three: a bit for each that is chosen */
    unsigned topologies;
    unsigned pressures;
    unsigned cases;
    unsigned clients[GB_CBENCH_STEPS_MAX]; /* at extreme pressure, rising */
    size_t step_count;
    uint64_t nodes;
    uint64_t keys;
    uint64_t memory_bytes;
    uint64_t size_bytes;
    uint64_t kills;
    uint64_t watchers;
    double overfill;
    double duration_s;
    double round_trip_ms;
    bool retry_identity;
};

static inline bool gb_cbench_has(unsigned chosen, unsigned which)
{
    return (chosen >> which & 1) != 0;
}

/* 0, 1 after printing the help, or -EINVAL, explained. */
int gb_cbench_options_parse(struct gb_cbench_options *options, int argc, char **argv,
                            struct goblin_error *error);

/* ---- systems ------------------------------------------------------------------------------- */

enum gb_cbench_verb { GB_CBENCH_PUT, GB_CBENCH_GET, GB_CBENCH_GET_STALE, GB_CBENCH_REMOVE };

struct gb_cbench_request {
    enum gb_cbench_verb verb;
    struct goblin_slice key; /* this and the value: borrowed for the call of submit */
    struct goblin_slice value;
    /* GOBLIN_OK, GOBLIN_MISS, or negative with a reason. */
    void (*done)(struct gb_cbench_request *request, int status, size_t value_bytes,
                 const char *why);
};

struct gb_cbench_nodes;

struct gb_cbench_system {
    /* Prepares node `id`'s directory, and adds its arguments. */
    int (*prepare)(const struct gb_cbench_nodes *nodes, unsigned id, struct gb_net_argv *argv,
                   struct goblin_error *error);
    /* The leader's id, or 0 if there is none yet. */
    unsigned (*find_leader)(const struct gb_cbench_nodes *nodes);
    /* The Raft term of a node, or 0 if it does not answer. */
    uint64_t (*term)(unsigned id);
    struct gb_cbench_prefix_rpc range;
    struct gb_cbench_prefix_rpc watch;

    /* One connection to one node; NULL without memory. Closing ends the requests in flight. */
    void *(*connect)(const struct gb_cbench_options *options, const char *address);
    /* Negative: `done` is not called. */
    int (*submit)(void *connection, struct gb_cbench_request *request);
    void (*poll)(void *connection, int timeout_ms);
    void (*close)(void *connection);
};

extern const struct gb_cbench_system gb_cbench_goblin;
extern const struct gb_cbench_system gb_cbench_etcd;

/* ---- nodes.c ------------------------------------------------------------------------------- */

#define GB_CBENCH_ADDRESS_TEXT 24u

/* A running cluster. Ids are endpoints of the network, from 1. */
struct gb_cbench_nodes {
    const struct gb_cbench_options *options;
    const struct gb_cbench_system *system;
    enum gb_cbench_system_id system_id;
    enum gb_cbench_topology topology;
    enum gb_cbench_mode leader_reads;
    enum gb_cbench_case event_case; /* 0: the cluster is for the cases of steady load */
    struct gb_cbench_watches watches;
    uint64_t size_bytes;
    const char *program;
    const char *scratch;
    struct gb_wan *wan;

    struct gb_net_server servers[GB_WAN_NODES_MAX + 1];
    struct gb_net_argv commands[GB_WAN_NODES_MAX + 1];
    unsigned leader;
    unsigned near; /* the follower in the leader's data centre */
    unsigned far;  /* the last one, which is in another if there are several */
};

const char *gb_cbench_address(char text[GB_CBENCH_ADDRESS_TEXT], unsigned id, unsigned port);

/* Starts fresh nodes and places them. gb_cbench_nodes_stop is due also after an error. */
int gb_cbench_nodes_start(struct gb_cbench_nodes *nodes, struct goblin_error *error);
/* Starts the process of a node that is prepared, or has ended. */
int gb_cbench_nodes_run(struct gb_cbench_nodes *nodes, unsigned id, struct goblin_error *error);
/* Fails if a node has ended by itself, or the user has interrupted. */
int gb_cbench_nodes_check(const struct gb_cbench_nodes *nodes, struct goblin_error *error);
/* A connection of nodes->system, or NULL, explained. */
void *gb_cbench_nodes_connect(const struct gb_cbench_nodes *nodes, unsigned id,
                              struct goblin_error *error);
/* Waits for a leader, and arranges the data centres around it. */
int gb_cbench_nodes_place(struct gb_cbench_nodes *nodes, struct goblin_error *error);
/* The CPU time of all nodes, and the highest peak RSS of one. */
void gb_cbench_nodes_usage(const struct gb_cbench_nodes *nodes, double *cpu_s,
                           uint64_t *peak_bytes);
/* Kills them and removes their data. */
void gb_cbench_nodes_stop(struct gb_cbench_nodes *nodes);

/* ---- http.c -------------------------------------------------------------------------------- */

#define GB_CBENCH_ANSWER_TEXT 8192u

/* `request` is "METHOD PATH". Returns the status, with the start of the response in `answer`. */
int gb_cbench_http(unsigned id, const char *request, struct goblin_slice body,
                   char answer[GB_CBENCH_ANSWER_TEXT], struct goblin_error *error);
/* Waits until the node has applied every write that was acknowledged before. */
int gb_cbench_http_await(const struct gb_cbench_nodes *nodes, unsigned id,
                         struct goblin_error *error);

/* ---- load.c -------------------------------------------------------------------------------- */

#define GB_CBENCH_KEY_TEXT   16u
#define GB_CBENCH_FOR_EVER_S 1e6

struct goblin_slice gb_cbench_key(char text[GB_CBENCH_KEY_TEXT], uint64_t number);

/* Clients that each send their next request when the last one is answered. */
struct gb_cbench_group {
    enum gb_cbench_verb verb;
    unsigned clients;
    bool absent;      /* asks for keys that were never written */
    bool in_order;    /* each key once, from the first; else at random */
    bool page_values; /* of GB_CBENCH_PAGE_BYTES */
    uint64_t keys;
    const _Atomic bool *stop; /* NULL, or ends the run when set; relaxed, it guards nothing */

    /* Runs add to these. */
    uint64_t started;
    uint64_t failed;
    uint64_t wrong; /* a miss that should be a hit or the reverse, or a value of another length */
    struct gb_histogram latency_ns; /* of the rest */
    int64_t longest_gap_ns;         /* that one client went without a success */
    char why[160];                  /* of the last failure */
};

/* Runs one or two groups until `seconds` have passed or the keys are used up, and waits for the
 * answers. Returns the seconds this took, or -1, explained; the connection is closed then. */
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

/* What was not measured is NaN. */
struct gb_cbench_row {
    enum gb_cbench_system_id system;
    enum gb_cbench_topology topology;
    enum gb_cbench_pressure pressure;
    enum gb_cbench_case which;
    enum gb_cbench_mode mode;
    enum gb_cbench_event event;
    unsigned clients;
    uint64_t failed;
    double qps;
    double p50_ms;
    double p99_ms;
    double max_ms;
    /* These are of the whole run, so the halves of a mixed case share them. */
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

/* Adds `shared` with the group's figures, or returns NULL, explained. 0 seconds: it has no rate. */
struct gb_cbench_row *gb_cbench_rows_add(struct gb_cbench_rows *rows,
                                         const struct gb_cbench_row *shared,
                                         const struct gb_cbench_group *group, double seconds,
                                         struct goblin_error *error);
int gb_cbench_rows_add_event(struct gb_cbench_rows *rows, const struct gb_cbench_nodes *nodes,
                             enum gb_cbench_event event, const struct gb_cbench_group *group,
                             double seconds, struct goblin_error *error);

/* Sends `verb` for each of the first `keys` keys, and again until none fails or misses. */
int gb_cbench_sweep(const struct gb_cbench_nodes *nodes, enum gb_cbench_verb verb, uint64_t keys,
                    struct goblin_error *error);
/* Fills the cluster, and runs the cases whose bits are set at every chosen pressure. */
int gb_cbench_measure(struct gb_cbench_nodes *nodes, unsigned cases, struct gb_cbench_rows *rows,
                      struct goblin_error *error);
int gb_cbench_failover(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error);
int gb_cbench_stall(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                    struct goblin_error *error);
int gb_cbench_memory(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                     struct goblin_error *error);
/* The size of a node that holds the values of the case `memory`. */
uint64_t gb_cbench_memory_size(const struct gb_cbench_options *options);

const char *gb_cbench_operation(const struct gb_cbench_row *row);
void gb_cbench_print_tables(FILE *out, const struct gb_cbench_options *options,
                            const struct gb_cbench_rows *rows);
int gb_cbench_draw_plots(const char *directory, const struct gb_cbench_rows *rows,
                         struct goblin_error *error);

#endif
