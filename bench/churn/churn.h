/*
 * goblin-bench churn: measures read latency while a nearly full store is overwritten, and the bytes
 * written and disk space that the overwrites cost. See docs/benchmarks/churn-benchmarks.md.
 *
 *     churn_options.c        parses the command line
 *     churn_corpus.c         generates the objects that fill the store
 *     churn.c                runs the steps of the benchmark
 *     churn_result.c         computes one engine's results
 *     churn_report.c         writes churn.json and churn.md, and prints the table
 *     churn_plots.c          draws the plots
 *     worker/worker_churn.c  reads and overwrites, in the engine's process
 *     worker/churn_counters.c   counts the operations and their latencies
 */
#ifndef GB_BENCH_CHURN_H
#define GB_BENCH_CHURN_H

#include <limits.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "bench/engines/engine.h"
#include "bench/worker/churn_store.h"
#include "bench/worker/worker.h"
#include "bench/workload/content.h"
#include "bench/workload/corpus.h"
#include "goblin/error.h"

/* The name of a second Goblin, whose store is as large as RocksDB's files were at their peak. */
#define GB_CHURN_EQUAL_SPACE "goblin-equal"

struct gb_churn_options {
    const struct gb_engine_ops *engines[GB_ENGINES_MAX];
    size_t engine_count;
    const char *dir;
    const char *out;
    const char *rocksdb_lib;
    const char *rocksdb_options;
    uint64_t size_bytes; /* size of the store */
    double fill;         /* fraction of size_bytes that live objects fill */
    /* The minimum and maximum size of a value. */
    uint64_t least_bytes;
    uint64_t most_bytes;
    uint64_t memory_bytes;
    uint64_t write_rate; /* bytes a second; 0: unlimited */
    uint64_t read_rate;  /* reads a second; 0: back to back */
    uint64_t duration_s; /* time of overwriting, over all rounds */
    /* Time of reading alone before the overwrites, and again after them, over all rounds. */
    uint64_t idle_s;
    uint64_t rounds;
    double age; /* fraction of the live bytes to overwrite before the first round */
    uint64_t seed;
    bool evicts;      /* run Goblin in cache mode */
    bool equal_space; /* add the engine GB_CHURN_EQUAL_SPACE */
    /* Keep the scratch directory afterwards. */
    bool keep;
    char command[1024]; /* the command line, for the reports */
};

/* Parses the command line. Returns 0, 1 if it printed the help, or -EINVAL with a message that
 * names the flag, its limit and the remedy. */
int gb_churn_options_parse(struct gb_churn_options *options, int argc, char **argv,
                           struct goblin_error *error);

/* Returns true if the engine is a configuration of RocksDB. */
bool gb_churn_is_rocksdb(const struct gb_engine_ops *engine);

/*
 * Generates objects with log-uniform sizes in [least_bytes, most_bytes] until they fill the
 * fraction `fill` of the store. Each object counts with its key, its value and a 64-byte header. A
 * value above 16 KiB adds half a page, the average cost of aligning it for direct reads.
 *
 * Owns: the caller frees *out with gb_corpus_fini. Errors, with a message: -ENOMEM, -EINVAL.
 */
int gb_churn_corpus(const struct gb_churn_options *options, struct gb_corpus *out,
                    struct goblin_error *error);

/* Returns the total size of the keys and values of all objects. */
uint64_t gb_churn_live_bytes(const struct gb_corpus *corpus);

/* ---- results of one engine ------------------------------------------------------------------ */

/* The measurements of one engine that the parent process collects, over the whole run. */
struct gb_churn_outcome {
    struct gb_peer peer;
    uint64_t size_bytes; /* the store size that the engine was given; RocksDB ignores it */
    double fill_seconds;
    double age_seconds;
    uint64_t age_bytes;
    /* The increase of the counters from the start of overwriting until writing stopped, added up
     * over the rounds. The gauges hold their final values. */
    struct gb_churn_counts written;
    double settle_seconds; /* time spent waiting for writes to stop, over all rounds */
    bool unsettled; /* in some wait, writes did not pause for half a second within a minute */
    uint64_t disk_peak_bytes; /* peak size of the engine's files since the fill */
    uint64_t disk_bytes;      /* size of the engine's files after writing stopped */
    uint64_t rss_peak_bytes;
};

/* Adds the increase of each counter from `before` to `now` to *total, and copies the gauges of
 * `now`. */
void gb_churn_counts_gain(struct gb_churn_counts *total, const struct gb_churn_counts *before,
                          const struct gb_churn_counts *now);

/* The reads of one phase. The latencies cover only reads that needed the device, except for the
 * fields that begin with "all". */
struct gb_churn_reads {
    uint64_t count; /* all reads, including misses */
    uint64_t disk_count;
    uint64_t misses;
    double seconds;
    double p50_us;
    double p99_us;
    double p999_us;
    double max_us;
    double all_p99_us;
    double all_max_us;
    double gap_ms; /* the longest time in which no read of any kind completed */
    double cpu_seconds;
};

/* The results of one engine, as the reports show them. A ratio is 0 if one of its inputs is
 * missing. The fields that end in "_off" are relative deviations between two ways of measuring the
 * same quantity. */
struct gb_churn_result {
    const char *name;
    struct gb_churn_reads reads[GB_CHURN_PHASES];
    double busy_ratio; /* p99 during overwrites / p99 when idle; 0: no reads to compare */
    uint64_t puts;
    /* Puts that found the store full. */
    uint64_t refused;
    double asked_mib_s; /* the target write rate; 0: unlimited */
    double written_mib_s;
    double put_p50_us;
    double put_p99_us;
    double put_max_ms;
    double put_gap_ms;
    /* Write amplification (bytes written to the device / bytes overwritten), from three sources:
     * the engine's own counts of both, the kernel's count for the process, and the block device's
     * count for all processes (0 if the directory is not on a block device). */
    double engine_amplification;
    double process_amplification;
    double device_amplification;
    double engine_off;         /* engine / process - 1 */
    double device_off;         /* device / process - 1 */
    double peak_amplification; /* peak size of the files / live bytes */
    double disk_amplification; /* final size of the files / live bytes */
    double engine_space;       /* disk space used / live bytes, both as the engine reports them */
    double file_off; /* size of the files according to the engine / according to the kernel - 1 */
    const struct gb_churn_outcome *outcome; /* borrowed, as is `store` */
    const struct gb_churn_store *store;
};

/* Computes an engine's results from the worker's measurements (`store`) and the parent's
 * (`outcome`). `live_bytes` is the total size of the keys and values. */
void gb_churn_result_make(const char *name, uint64_t live_bytes, const struct gb_churn_store *store,
                          const struct gb_churn_outcome *outcome, struct gb_churn_result *result);

/* Returns true if the run is invalid because the engine returned wrong bytes or a stale version.
 * With `keeps_all` (the store must not evict), a miss or a lost object also makes it invalid. */
bool gb_churn_result_is_void(const struct gb_churn_result *result, bool keeps_all);

/* ---- reports ------------------------------------------------------------------------------- */

struct gb_churn_report {
    const struct gb_churn_options *options;
    const struct gb_corpus *corpus;
    const struct gb_churn_result *results; /* [count] */
    size_t count;
    bool device_shared;          /* the block device also holds the root file system */
    const char *const *versions; /* alternating names and values, ended by NULL */
};

/* Writes churn.json, churn.md and the plots' data files to options->out. If gnuplot is installed,
 * it also draws churn_time.svg and churn_cdf.svg. */
int gb_churn_report_write(const struct gb_churn_report *report, struct goblin_error *error);

/* Writes only the plots and their data files. Returns 1 if the plots were drawn, 0 if gnuplot is
 * missing, or an error. */
int gb_churn_plots(const struct gb_churn_report *report, struct goblin_error *error);

/* Prints a summary table for the terminal. */
void gb_churn_report_print(const struct gb_churn_report *report, FILE *out);

/* ---- the command ---------------------------------------------------------------------------- */

/* The state of one run of the command. `workers` and `outcomes` are indexed like
 * options.engines. */
struct gb_churn {
    struct gb_churn_options options;
    struct gb_corpus corpus;
    struct gb_schedule schedule; /* empty, because the reader picks random objects */
    struct gb_content content;
    struct gb_worker_shared *shared;
    struct gb_worker workers[GB_ENGINES_MAX];
    struct gb_churn_outcome outcomes[GB_ENGINES_MAX];
    struct gb_engine_ops equal_space_engine;
    char scratch[PATH_MAX];
};

/* Runs the command; argv[0] is "churn". Returns the exit code. */
int gb_cmd_churn(int argc, char **argv);

#endif
