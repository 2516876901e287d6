/*
 * The case `watchers` of goblin-bench cluster; see watchers.c. Threads: runs on the calling thread.
 */
#ifndef GB_BENCH_CLUSTER_WATCHERS_H
#define GB_BENCH_CLUSTER_WATCHERS_H

#include <goblin/goblin.h>

struct gb_cbench_nodes;
struct gb_cbench_options;
struct gb_cbench_rows;

/* One row of the case `watchers`: two watch counts that define the row, followed by its results. */
struct gb_cbench_watches {
    uint64_t receivers; /* watches of the prefix that is written */
    uint64_t others;    /* idle watches, each of its own prefix */
    double events_per_s;
    double leader_cpu_us; /* per write */
    double establish_ms;
    double rss_growth_bytes; /* growth of the leader's RSS while the watches were established */
};

#define GB_CBENCH_WATCH_ROWS 4u

/* Fills `plan` with the watch counts of each row, and returns the number of rows. Each row needs a
 * fresh cluster, with its counts in nodes->watches. */
size_t gb_cbench_watchers_plan(const struct gb_cbench_options *options,
                               struct gb_cbench_watches plan[GB_CBENCH_WATCH_ROWS]);
int gb_cbench_watchers(struct gb_cbench_nodes *nodes, struct gb_cbench_rows *rows,
                       struct goblin_error *error);

#endif
