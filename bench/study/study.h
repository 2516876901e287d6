/*
 * goblin-bench study: loads ("populates") one corpus into several engines, then replays one
 * schedule of requests on each. The schedule is cut into slices and the engines alternate after
 * each slice, so that changes in the machine's speed affect them equally. See
 * docs/benchmarks/study-benchmarks.md.
 *
 * Two of the engines are controls: `null` measures the harness alone, and `control` the bare
 * device.
 *
 *     study_options.c  parses the command line
 *     study.c          runs the steps of the benchmark
 *     study_counters.c    accumulates each engine's measurements
 *     study_report.c   computes the baselines and the offline bound, and writes the reports
 */
#ifndef GB_BENCH_STUDY_H
#define GB_BENCH_STUDY_H

#include <limits.h>
#include <stdint.h>

#include "bench/engines/engine.h"
#include "bench/report/reads_csv.h"
#include "bench/report/report.h"
#include "bench/study/bound.h"
#include "bench/util/fio.h"
#include "bench/util/histogram.h"
#include "bench/worker/worker.h"
#include "bench/workload/corpus.h"

enum {
    GB_STUDY_SLICES_MAX = 10000,
    GB_STUDY_WORKERS_MAX = 16,
    GB_STUDY_CURVE_POINTS = 11, /* sizes in the device's cost curve: 4 KiB to 4 MiB, doubling */
};

struct gb_study_options {
    struct gb_corpus_options corpus;
    const struct gb_engine_ops *engines[GB_ENGINES_MAX];
    size_t engine_count;
    const char *dir;
    const char *out;
    const char *rocksdb_lib;
    const char *rocksdb_options;
    /* Per engine; 0: the same ratio to the corpus as in the original study. */
    uint64_t memory_bytes;
    uint64_t min_head_bytes;    /* Goblin's minimum head; 0: libgoblin's default */
    uint64_t first_chunk_bytes; /* size of the first tail read; 0: libgoblin's default */
    uint64_t slices;
    uint64_t workers;
    uint64_t verify_every;
    uint64_t link_rate_bps;
    /* Measure one engine at a time instead of interleaving them. */
    bool sequential;
    /* Keep the scratch directory afterwards. */
    bool keep;
    /* Run in cgroups with the RAM and IOPS limits of the original study. */
    bool cap;
    bool no_controls;
    bool no_fio;
    char command[1024]; /* the command line, for the reports */
};

/* Parses the command line. Returns 0, 1 if it printed the help, or -EINVAL with a message that
 * names the flag, its limit and the remedy. */
int gb_study_options_parse(struct gb_study_options *options, int argc, char **argv,
                           struct goblin_error *error);

/* ---- measurements of one engine ------------------------------------------------------------- */

/* The counters (the "counters") in which the parent process accumulates one engine's
 * measurements. */
struct gb_study_counters {
    struct gb_histogram first; /* ns to the first byte of each hit; `last` is to the last byte */
    struct gb_histogram last;
    struct gb_histogram disk_first; /* the same two for the hits that needed the device */
    struct gb_histogram disk_last;
    struct gb_link_model link;
    uint64_t total_ns;
    /* The part of total_ns spent in the second half of the schedule. */
    uint64_t second_half_ns;
    uint64_t bytes;
    uint64_t misses;
    uint64_t verified_bytes;
    uint64_t verify_failures;
    struct gb_engine_stats populated; /* device statistics while populating */
    struct gb_engine_stats replayed;  /* the same while replaying */
    struct gb_peer peer;
    uint64_t disk_peak_bytes; /* peak size of the engine's files while populating */
    double populate_seconds;
    double barrier_seconds;
    double reopen_seconds;
    double warm_seconds;
    /* The engine's peak RSS in each phase, and the RSS of the harness, which the peaks exclude. */
    uint64_t populate_peak_bytes;
    uint64_t replay_peak_bytes;
    uint64_t harness_bytes;
    struct gb_rss_sample *rss;
    size_t rss_count;
    size_t rss_capacity;
    uint64_t rss_sampled_ns;
};

/* A run of consecutive requests of the schedule, which one engine replays without interruption. */
struct gb_study_slice {
    uint64_t number;
    uint64_t first; /* index of its first request in the schedule */
    uint64_t count;
    uint64_t half; /* index of the first request in the second half of the schedule */
};

void gb_study_counters_init(struct gb_study_counters *counters, uint64_t link_rate_bps);
void gb_study_counters_fini(struct gb_study_counters *counters);

/* Adds the requests that the worker recorded for a slice to the counters, and writes a row for each
 * to `csv`. Returns a negative errno if writing fails. */
int gb_study_counters_slice(struct gb_study_counters *counters, const struct gb_worker *worker,
                            const struct gb_study_slice *slice, struct gb_reads_writer *csv);

/* Records the worker's RSS, less that of the harness, unless the last sample is under 200 ms old.
 * `started_ns` is time zero of the samples. Errors: -ENOMEM. */
int gb_study_counters_sample_rss(struct gb_study_counters *counters, const struct gb_worker *worker,
                                 uint64_t started_ns);

/* Converts the counters to a result for the reports. The result borrows counters->rss. */
void gb_study_counters_result(const struct gb_study_counters *counters,
                              const struct gb_worker *worker, const struct gb_schedule *schedule,
                              struct gb_engine_result *result);

/* ---- the command ---------------------------------------------------------------------------- */

/* The state of one run of the command. `workers` and `counters` are indexed like
 * options.engines. */
struct gb_study {
    struct gb_study_options options;
    struct gb_corpus corpus;
    struct gb_schedule schedule;
    struct gb_content content;
    uint64_t memory_bytes;
    struct gb_worker_shared *shared;
    struct gb_worker workers[GB_ENGINES_MAX];
    struct gb_study_counters *counters; /* [engine_count] */
    struct gb_fio fio;
    /* Read time for each size, measured after each slice. */
    double probes_us[GB_STUDY_CURVE_POINTS][GB_STUDY_SLICES_MAX];
    struct gb_cost_point curve[GB_STUDY_CURVE_POINTS]; /* the median of probes_us for each size */
    size_t curve_count; /* points in `curve`; 0 if `control` did not run */
    size_t finished;    /* the first `finished` engines have complete results */
    struct gb_reads_writer *csv;
    char scratch[PATH_MAX];
    uint64_t started_ns;
};

/* Writes the reports for the finished engines to options.out, and prints the table. Returns
 * -EBADMSG afterwards if an engine returned wrong bytes. */
int gb_study_report(struct gb_study *study, struct goblin_error *error);

/* Runs the command; argv[0] is "study". Returns the exit code. */
int gb_cmd_study(int argc, char **argv);

#endif
