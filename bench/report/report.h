/*
 * Writes the results of a study: summary.json, metadata.json, report.md and SVG plots.
 *
 * The harness fills one gb_engine_result per engine. The plots of latency and throughput are made
 * from reads.csv, in one pass. Drawing needs gnuplot; without it, only the plots' data files are
 * written.
 */
#ifndef GB_BENCH_REPORT_H
#define GB_BENCH_REPORT_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "bench/engines/peer.h"
#include "bench/report/link.h"
#include "bench/util/histogram.h"
#include "goblin/error.h"

struct gb_latency {
    double mean_us;
    double p50_us;
    double p99_us;
    double p999_us;
};

struct gb_rss_sample {
    double at_s; /* since population began */
    uint64_t rss_bytes;
};

/* The measurements of one engine. summary.json has a fixed set of fields, so those marked "extra"
 * are written to metadata.json instead. */
struct gb_engine_result {
    const char *name;
    struct gb_peer peer;      /* extra */
    uint64_t disk_peak_bytes; /* extra: peak size of the engine's files while populating */
    uint64_t objects;
    uint64_t bytes;
    double populate_seconds; /* includes the barrier */
    double barrier_seconds;  /* the part spent waiting for background work after the last put */
    uint64_t requests;
    uint64_t replay_bytes;
    double replay_seconds;  /* total of the individual request times */
    struct gb_latency ttfb; /* time to first byte; p999 is not reported */
    /* Time to last byte. */
    struct gb_latency ttlb;
    struct gb_latency disk_ttlb; /* of requests that needed the device; p999 is not reported */
    struct gb_latency disk_ttfb; /* extra: time to first byte of those requests */
    uint64_t disk_requests;      /* extra */
    uint64_t misses;             /* extra */
    uint64_t verify_failures;    /* extra; the run is invalid unless this is 0 */
    uint64_t device_reads;
    uint64_t device_read_bytes;
    uint64_t device_write_bytes;
    uint64_t rss_peak_bytes;
    uint64_t memory_budget_bytes;
    double reopen_seconds;       /* extra: from the reopen until the first get returned */
    double warm_seconds;         /* extra: from then until all resident bytes were back in RAM */
    uint64_t verified_bytes;     /* extra */
    uint64_t rss_populate_bytes; /* extra: peak RSS while populating */
    uint64_t rss_replay_bytes;   /* extra: peak RSS while replaying */
    uint64_t replay_write_bytes; /* extra: written to the device while replaying */
    uint64_t promotions;         /* extra: objects promoted by adaptive residency while replaying */
    uint64_t arena_moved_bytes;  /* extra: bytes moved within the arena while replaying */
    double second_half_seconds;  /* extra: replay time of the schedule's second half */
    struct gb_link_model link;
    const struct gb_rss_sample *rss; /* borrowed; may be NULL */
    size_t rss_count;
};

/* Reference figures with which the engines are compared. report.md omits those that are 0. The
 * "bound" is the offline bound of study/bound.h: residency chosen with knowledge of the
 * schedule. */
struct gb_baselines {
    double null_populate_mib_s; /* this and the next: the harness alone (the null engine) */
    double null_request_us;
    double fio_write_mib_s;      /* direct sequential writes of as many bytes as the corpus */
    double fio_read_us;          /* mean time of the control's direct reads of the same tails */
    double copy_us;              /* mean time of a plain copy of a head */
    double fixed_device_seconds; /* predicted device time with fixed heads */
    double bound_device_seconds; /* predicted device time under the bound */
    double bound_seconds;        /* the same, plus the time to deliver the resident bytes */
    double bound_half_seconds;   /* bound_seconds for the second half of the schedule */
    /* The minimum head under the bound, and the number of objects that it keeps fully resident. */
    uint64_t bound_min_head_bytes;
    uint64_t bound_whole_objects;
};

struct gb_bench_report {
    const char *directory;  /* an existing directory for the output files */
    const char *reads_path; /* path of reads.csv; NULL: omit the plots made from it */
    const char *command;    /* the command line that reproduces the run */
    const char *corpus;     /* gb_corpus.description */
    double scale;
    double zipf_exponent;
    uint64_t seed;
    uint64_t request_bytes;
    const struct gb_engine_result *engines;
    size_t engine_count;
    /* The baselines, named after their member in metadata.json. */
    struct gb_baselines yardsticks;
    const char *const *notes; /* sentences for the end of report.md (caps, fallbacks, versions) */
    size_t note_count;
};

/* Fills `out` with the mean and quantiles of a histogram of nanoseconds. */
void gb_report_latency(const struct gb_histogram *histogram_ns, struct gb_latency *out);

/* Writes <directory>/summary.json: {"engines": [...]}. */
int gb_report_write_summary(const struct gb_bench_report *report, struct goblin_error *error);

/* Writes <directory>/metadata.json: machine, kernel, file system, compiler, command and corpus.
 * `versions` is a NULL-terminated array of alternating names and values, such as library
 * versions. */
int gb_report_write_metadata(const struct gb_bench_report *report, const char *const *versions,
                             struct goblin_error *error);

/* Prints, as Markdown, the comparison of Goblin with the best RocksDB configuration, and the peers'
 * handicaps. */
void gb_report_print_headlines(const struct gb_bench_report *report, FILE *file);

/* Writes <directory>/report.md, with links to the plots that exist. */
int gb_report_write_markdown(const struct gb_bench_report *report, struct goblin_error *error);

/* Writes <directory>/{latency_cdf,first_last,throughput,rss,link}.{dat,svg}. Returns 1 if the plots
 * were drawn, 0 if gnuplot is missing (only the data files are written) or there is no data, or a
 * negative error. */
int gb_report_write_plots(const struct gb_bench_report *report, struct goblin_error *error);

/* Writes the summary, the metadata, the plots and report.md, in that order. Stops at the first
 * error and returns it. */
int gb_report_write(const struct gb_bench_report *report, const char *const *versions,
                    struct goblin_error *error);

#endif
