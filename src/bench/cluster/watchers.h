/* The case `watchers` of goblin-bench cluster. Threads: one. */
#ifndef GB_BENCH_CLUSTER_WATCHERS_H
#define GB_BENCH_CLUSTER_WATCHERS_H

#include <goblin/goblin.h>

struct gb_cbench_nodes;
struct gb_cbench_options;
struct gb_cbench_rows;

/* A row of the case `watchers`: two counts that describe it, and what was measured. */
struct gb_cbench_watches {
    uint64_t receivers; /* watches of the prefix that is written */
    uint64_t others;    /* each of a prefix of its own */
    double events_per_s;
    double leader_cpu_us; /* per write */
    double establish_ms;
    double rss_growth_bytes; /* of the leader, while the watches were established */
};

#define GB_CBENCH_WATCH_ROWS 4u

/* Returns the number of rows. Each needs a fresh cluster, with its counts in nodes->watches. */
size_t gb_cbench_watchers_plan(const struct gb_cbench_options *options,
                               struct gb_cbench_watches plan[GB_CBENCH_WATCH_ROWS]);
int gb_cbench_watchers(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error);

#endif
