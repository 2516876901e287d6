/*
 * goblin-bench net compares servers under one load generator. Its terms:
 *
 * - A *case* is one scenario, such as `small` or `proxy`. It starts its servers, stores the same
 *   objects in each, measures them one at a time, and stops them.
 * - A *peer* is a kind of server, such as nginx. An *instance* is a peer started for a case.
 * - A *workload* is a pattern of requests. A *run* applies one workload to one instance, and a
 *   *round* has a run for each such pair. A *row* holds a pair's runs and their sum.
 * - "The study" is the published comparison in docs/benchmarks/study-benchmarks.md.
 *
 * The files:
 *
 *     net.c, net_options.c     the command and its flags
 *     net_case*.c              the cases; net_cases.c has the table of all
 *     net_fixture.c            the steps of a case: start, fill, run, check
 *     net_set.c                objects and request schedules
 *     net_peers.c              each server's command line, for util/net_server.c
 *     net_load.c, net_conn.c   the load generator, with net_reply.c and net_tls.c
 *     net_null.c, net_origin.c built-in servers, with util/net_socket.c and net_engine.c
 *     net_helper.c             runs by other programs, with net_fio.c
 *     net_wrk.c                wrk as the load generator
 *     net_wire.c               an emulated network link
 *     net_row.c                result rows, for net_report.c and net_plots.c
 */
#ifndef GB_BENCH_NET_H
#define GB_BENCH_NET_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "bench/net/net_fio.h"
#include "bench/net/net_load.h"
#include "bench/net/net_null.h"
#include "bench/net/net_origin.h"
#include "bench/net/net_row.h"
#include "bench/net/net_set.h"
#include "bench/net/net_wire.h"
#include "bench/util/net_server.h"
#include "goblin/error.h"

enum { GB_NET_CASES_MAX = 24, GB_NET_PEERS_MAX = 8, GB_NET_ROWS_MAX = 512 };

/* The external programs that peers and helpers run, as an X macro. */
#define GB_NET_PROGRAMS(X)                                                                         \
    X(goblin) X(baseline) X(memcached) X(nginx) X(varnishd) X(fio) X(wrk) X(valkey) X(kvrocks)

enum gb_net_program {
#define GB_X(name) GB_NET_PROGRAM_##name,
    GB_NET_PROGRAMS(GB_X)
#undef GB_X
        GB_NET_PROGRAM_COUNT,
    GB_NET_PROGRAM_none = GB_NET_PROGRAM_COUNT, /* the peer is built into goblin-bench */
};

struct gb_net;
struct gb_net_case {
    const char *name;
    const char *help;
    int (*run)(struct gb_net *net, struct goblin_error *error);
};

/* Returns the static table of all cases, and sets *count to its length. */
const struct gb_net_case *gb_net_cases(size_t *count);
int gb_net_case_mixed(struct gb_net *net, struct goblin_error *error);
int gb_net_case_extstore(struct gb_net *net, struct goblin_error *error);
int gb_net_case_flash(struct gb_net *net, struct goblin_error *error);
int gb_net_case_hot(struct gb_net *net, struct goblin_error *error);
int gb_net_case_static(struct gb_net *net, struct goblin_error *error);
int gb_net_case_large(struct gb_net *net, struct goblin_error *error);
int gb_net_case_link(struct gb_net *net, struct goblin_error *error);
int gb_net_case_link_model(struct gb_net *net, struct goblin_error *error);
int gb_net_case_disk(struct gb_net *net, struct goblin_error *error);
int gb_net_case_proxy(struct gb_net *net, struct goblin_error *error);
int gb_net_case_ranges(struct gb_net *net, struct goblin_error *error);
int gb_net_case_redis(struct gb_net *net, struct goblin_error *error);
int gb_net_case_redis_1k(struct gb_net *net, struct goblin_error *error);
int gb_net_case_redis_100k(struct gb_net *net, struct goblin_error *error);
int gb_net_case_redis_4m(struct gb_net *net, struct goblin_error *error);

struct gb_net_options {
    const struct gb_net_case *cases[GB_NET_CASES_MAX];
    size_t case_count;
    const char *peers; /* the peers to include, such as "a,b"; NULL: all */
    const char *dir;
    const char *out;  /* directory for Markdown and plots; NULL: none */
    const char *json; /* path of the JSON report; NULL: none */
    const char *programs[GB_NET_PROGRAM_COUNT];
    const char *rocksdb_lib;
    uint64_t link_mtu_bytes;
    double scale;
    double zipf;
    uint64_t rounds;
    double duration_s; /* the length of a timed run */
    uint64_t threads;
    uint64_t server_threads;
    uint64_t connections;
    uint64_t depth; /* requests in flight per connection in pipelined workloads */
    uint64_t seed;
    bool pin;
    bool uncapped;
    bool list;
    bool keep;
    char command[1024];
};

/* Parses the command line. Returns 0, 1 after printing the help, or -EINVAL; `error` then names the
 * flag, its limit and the remedy. */
int gb_net_options_parse(struct gb_net_options *options, int argc, char **argv,
                         struct goblin_error *error);

/* A timed run begins with a warm-up of its duration divided by this. */
enum { GB_NET_WARM_UP_DIVISOR = 5 };

/* The state of one invocation of the command. */
struct gb_net {
    struct gb_net_options options;
    char scratch[PATH_MAX];
    struct gb_net_row *rows[GB_NET_ROWS_MAX];
    size_t row_count;
    char skipped[512]; /* unavailable peers and cases: "peer (why), case (why)" */
};

/* Records and prints that a peer or case cannot be measured on this machine. Ignores repeats. */
void gb_net_record_skipped(struct gb_net *net, const char *what, const char *why);

/* ---- peers --------------------------------------------------------------------------------- */

/* The configuration that a case requires of a server. */
struct gb_net_plan {
    enum gb_net_protocol protocol;
    uint64_t memory_bytes;
    uint64_t store_bytes;   /* storage on the drive */
    uint64_t segment_bytes; /* goblin: its --segment; 0: what it chooses for store_bytes */
    uint64_t value_bytes;   /* the size of the largest value */
    uint64_t cap_bytes;     /* the limit of a memory cgroup; 0: no cgroup */
    unsigned threads;
    const char *advantage;   /* resources that goblin does not get, for the reports; NULL: none */
    bool throttles;          /* limit the drive to the study's IOPS; needs cap_bytes */
    uint16_t proxied_port;   /* the origin's port, for a caching proxy; 0: not a proxy */
    const char *certificate; /* PEM file with key, for a second port with TLS; NULL: none */
    bool slices;             /* nginx: cache in slices of 1 MiB */
    uint64_t link_rate_bps;  /* goblin: its --link-rate; 0: none */
    const char *tuning;      /* extstore: more settings for its -o; NULL: none */
    bool tcp_nopush;         /* nginx: turn tcp_nopush on */
    const char *files;       /* nginx: the directory to serve */
    uint16_t origin_port;    /* varnish: the port of its backend */
    const struct gb_net_null *null; /* null and rocksdb: the server's configuration */
};

struct gb_net_peer {
    const char *name;
    enum gb_net_program program;
    /* Appends the program's arguments, and writes any configuration files into server->dir. */
    int (*command)(const struct gb_net_plan *plan, const struct gb_net_server *server,
                   struct gb_net_argv *argv, struct goblin_error *error);
    /* The main function of a built-in server (gb_net_server.own); its argument is plan->null. */
    int (*builtin_main)(const struct gb_net_server *server, const void *arg);
};

/* Returns Goblin's --memory for a cgroup, leaving space for the rest of the process. */
uint64_t gb_net_memory_within(uint64_t cap_bytes);

/* Returns true if --peers names the peer or was not given. */
bool gb_net_is_peer_selected(const struct gb_net *net, const char *peer);

const struct gb_net_peer *gb_net_peer_find(const char *name);
/* Returns true if the peer runs Goblin: the build under test or the --baseline build. */
bool gb_net_peer_is_goblin(const struct gb_net_peer *peer);

/* ---- fixtures ------------------------------------------------------------------------------- */

struct gb_net_instance {
    const struct gb_net_peer *peer;
    struct gb_net_plan plan;
    struct gb_net_server server;
    uint64_t position; /* where in the schedule its next run begins */
};

/* The instances of one case, and the set of objects that they all serve. */
struct gb_net_fixture {
    struct gb_net *net;
    const char *name; /* the case's name */
    struct gb_net_set set;
    struct gb_net_instance instances[GB_NET_PEERS_MAX];
    size_t count;
    char dir[PATH_MAX];
    unsigned check_keys;            /* keys per get in gb_net_fixture_check; 0: 1 */
    unsigned check_connections;     /* in gb_net_fixture_check; 0: --connections */
    const struct gb_net_wire *wire; /* the link to the servers; NULL: loopback */
    struct gb_net_origin origin;    /* used only by the proxy cases */
    /* Helper programs, such as fio, that have failed and are not run again. */
    bool has_failed[GB_NET_PROGRAM_COUNT];
};

/* A pattern of requests. Fields without a comment are as in struct gb_net_load. */
struct gb_net_workload {
    const char *name;
    const char *wrk;      /* the path of wrk, to apply the load; NULL: the built-in generator */
    unsigned depth;       /* requests in flight per connection; 0: 1 */
    unsigned keys;        /* keys per get; 0: 1 */
    unsigned connections; /* 0: --connections */
    double set_share;
    uint64_t rate_per_s;   /* 0: closed loop */
    uint64_t requests;     /* 0: run for --duration */
    bool each_object_once; /* request the objects in order: gb_net_load.in_turn */
    bool verify_all;       /* compare every byte received: gb_net_load.whole */
    bool binary;           /* use memcached's binary protocol instead of plan.protocol */
    unsigned time_every;
    bool refills;
    /* Only prepares or checks; plotted only if the case has no other workloads. */
    bool is_setup;
    bool syncs; /* sync the file system after the run, so that write-back disturbs no other */
    struct gb_net_http http;
    uint64_t link_rate_bps;
    struct gb_net_fio_job fio; /* the drive's limit, measured at the end of each round */
};

/* Creates the case's directory, and an instance for each of `peers` (NULL-terminated) that is
 * selected and installed. The caller sets each instance's plan before starting it. Owns: call
 * gb_net_fixture_close, also after an error. Errors: -ENOENT if no peer remains. */
int gb_net_fixture_open(struct gb_net_fixture *fixture, struct gb_net *net, const char *name,
                        const char *const *peers, struct goblin_error *error);
void gb_net_fixture_close(struct gb_net_fixture *fixture); /* stops servers, removes their data */

struct gb_net_instance *gb_net_fixture_find(struct gb_net_fixture *fixture, const char *peer);

int gb_net_fixture_start(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                         struct goblin_error *error);
int gb_net_fixture_start_all(struct gb_net_fixture *fixture, const struct gb_net_plan *plan,
                             struct goblin_error *error);

/* Makes the next run of every instance begin at the start of the schedule. */
void gb_net_fixture_rewind(struct gb_net_fixture *fixture);

/* Runs the workload once on one instance, and adds the results to its row. */
int gb_net_fixture_run(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                       const struct gb_net_workload *workload, struct goblin_error *error);

/* Runs the workload once on each instance. */
int gb_net_fixture_run_each(struct gb_net_fixture *fixture, const struct gb_net_workload *workload,
                            struct goblin_error *error);

/* Runs the workload once on each instance, in an order that rotates with `round`, and then its fio
 * job. If fio is missing or fails, it is recorded as skipped, which is not an error. */
int gb_net_fixture_run_round(struct gb_net_fixture *fixture, const struct gb_net_workload *workload,
                             uint64_t round, struct goblin_error *error);

/* Runs --rounds rounds of all workloads. */
int gb_net_fixture_run_rounds(struct gb_net_fixture *fixture,
                              const struct gb_net_workload *workloads, size_t count,
                              struct goblin_error *error);

/* Stores every object in the instance. */
int gb_net_fixture_fill(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                        unsigned depth, struct goblin_error *error);
/* For measurements of sets. The first gives a plan the segments of a default store, times --scale.
 * The second overwrites objects until Goblin's log has wrapped, so that its cleaner is at work. */
void gb_net_plan_default_segments(struct gb_net_plan *plan, double scale);
int gb_net_fixture_wrap_logs(struct gb_net_fixture *fixture, struct goblin_error *error);
/* Reads every object back, verifies all its bytes, and counts the objects lost since the fill. */
int gb_net_fixture_check(struct gb_net_fixture *fixture, struct gb_net_instance *instance,
                         struct goblin_error *error);

/* ---- helper programs ------------------------------------------------------------------------ */

/* Stores a helper's location in `path` and returns true, if it can be run. If it is not installed,
 * records `name` as skipped. */
bool gb_net_helper_find(struct gb_net_fixture *fixture, enum gb_net_program program,
                        const char *name, char path[PATH_MAX]);

/* Runs the workload's fio job once, if it has one, and adds the result to the row of peer "fio". */
int gb_net_helper_fio(struct gb_net_fixture *fixture, const struct gb_net_workload *workload,
                      struct goblin_error *error);

/* ---- reports ------------------------------------------------------------------------------- */

void gb_net_report_print(const struct gb_net *net, FILE *out);
int gb_net_report_json(const struct gb_net *net, const char *path, struct goblin_error *error);
/* Writes <out>/net.md, with links to the plots that exist. */
int gb_net_report_markdown(const struct gb_net *net, struct goblin_error *error);
/* Writes each case's data files into --out and plots them. Returns a negative errno, or else the
 * result of the last case: 1 if its plots were drawn, 0 if gnuplot is not installed or the case had
 * no latencies to plot. */
int gb_net_plots(const struct gb_net *net, struct goblin_error *error);

/* Returns true if the results are invalid: a row has wrong values or protocol errors, goblin lost
 * objects, or a proxy failed requests. */
bool gb_net_is_void(const struct gb_net *net);

/* Runs the command; argv[0] is "net". Returns an exit code. */
int gb_cmd_net(int argc, char **argv);

#endif
