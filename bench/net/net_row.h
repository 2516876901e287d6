/*
 * The results of goblin-bench net: a row for each case, workload and peer. A row keeps the sum of
 * its runs, and a few figures of each run. Two rows are compared round by round, so that a change
 * in the machine's speed between rounds affects both sides of a ratio.
 */
#ifndef GB_BENCH_NET_ROW_H
#define GB_BENCH_NET_ROW_H

#include <stdint.h>

#include "bench/net/net_load.h"
#include "bench/util/median.h"

struct gb_net;

enum { GB_NET_ROUNDS_MAX = 100 };

/* The figures of one run. */
struct gb_net_run {
    double ops_s;    /* keys requested or set per second */
    double values_s; /* the same without misses and refusals */
    double mib_s;
    double p99_us;      /* of gb_net_counters_latencies; 0: not measured */
    double cpu_share;   /* the server's CPU time divided by the elapsed time */
    double drive_share; /* bytes read from the drive divided by the value bytes received */
};

/* The results of one workload on one peer, as totals over its runs. */
struct gb_net_row {
    const char *case_name;
    char workload[48];
    const char *peer;
    const char *note; /* why the comparison is not one of equals; NULL: it is */
    struct gb_net_counters counters;
    uint64_t turns;
    struct gb_net_run runs[GB_NET_ROUNDS_MAX]; /* [turns], in the order of the rounds */
    double ops_least; /* operations per second of the slowest and the fastest run */
    double ops_most;
    double server_cpu_s;
    uint64_t device_read_bytes; /* by the server */
    uint64_t device_write_bytes;
    uint64_t origin_bytes;   /* body bytes that the origin sent */
    bool has_origin;         /* the server is a proxy, so every request must get its value */
    bool is_throttled;       /* the drive was limited to the study's IOPS */
    uint64_t rss_bytes;      /* the server's largest RSS at the end of a run */
    double per_object_bytes; /* growth of the RSS per object; 0: not measured */
    uint64_t objects;        /* the objects in the checked set; 0: not checked */
    uint64_t lost;           /* objects that were acknowledged, but missing in the check */
    bool is_checked;         /* `lost` was counted */
    bool is_capped;          /* the server ran in a memory cgroup */
    bool is_unequal;         /* the server had resources that goblin did not get */
    bool is_setup;           /* see struct gb_net_workload */
};

/* Returns the matching row, or NULL. */
struct gb_net_row *gb_net_row_find(const struct gb_net *net, const char *case_name,
                                   const char *workload, const char *peer);

/* Returns the matching row, adding it if necessary; NULL if memory or the table is full. */
struct gb_net_row *gb_net_row(struct gb_net *net, const char *case_name, const char *workload,
                              const char *peer);

/* Adds the results of one run to the row, and returns the row's record of that run. */
struct gb_net_run *gb_net_row_add(struct gb_net_row *row, const struct gb_net_counters *counters,
                                  double server_cpu_s, uint64_t rss_bytes);

/* Returns the keys requested or set per second over all runs, or 0 if no time was measured. */
double gb_net_row_ops(const struct gb_net_row *row);
double gb_net_row_values(const struct gb_net_row *row); /* the same without misses and refusals */
double gb_net_row_mib_s(const struct gb_net_row *row);  /* value bytes received and stored */
double gb_net_row_cpu_us(const struct gb_net_row *row); /* server CPU time per operation */
double gb_net_row_hit_ratio(const struct gb_net_row *row); /* hits per key requested */

/* Returns goblin's throughput in the same workload divided by this row's, or 0 if there is nothing
 * to compare. Counts values received and stored, not misses; large values count by their bytes. */
double gb_net_row_ratio(const struct gb_net *net, const struct gb_net_row *row);

/*
 * Adds a row for the peer "limit": the fastest that goblin could be in each round. That is the rate
 * of `ram_peer`, which has everything in RAM, or, if it is lower, fio's rate divided by the share
 * of goblin's bytes that came from the drive. Does nothing unless all three rows exist.
 *
 * Errors: -ENOMEM.
 */
int gb_net_row_derive_limit(struct gb_net *net, const char *case_name, const char *workload,
                            const char *ram_peer);

/* The median and range of a row's figures over its rounds. The ratios pair each run with goblin's
 * run of the same round, and omit a round in which the divisor is 0 or a cost was not measured. */
struct gb_net_summary {
    struct gb_median_range ops_s;
    struct gb_median_range mib_s;
    struct gb_median_range p99_us;
    struct gb_median_range rate_ratio; /* goblin's over this row's, as in gb_net_row_ratio */
    struct gb_median_range p99_ratio;  /* goblin's over this row's */
    /* This row's CPU time per operation over goblin's. Large values count by their bytes. */
    struct gb_median_range cpu_ratio;
};

struct gb_net_summary gb_net_row_summarize(const struct gb_net *net, const struct gb_net_row *row);

#endif
