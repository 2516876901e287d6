/*
 * Helpers shared by the report writers: creating files in the report's directory, and deriving
 * figures from its fields.
 */
#ifndef GB_BENCH_REPORT_PARTS_H
#define GB_BENCH_REPORT_PARTS_H

#include <stdio.h>

#include "base/json.h"
#include "bench/report/report.h"
#include "bench/report/versus.h"
#include "bench/util/gnuplot.h"

#define GB_REPORT_REPLAY_MEASURE "replay, MiB/s"

/* Creates <directory>/<name> for writing. Returns NULL, with a message in `error`, on failure. */
FILE *gb_report_create(const char *directory, const char *name, struct goblin_error *error);

/* Closes a file from gb_report_create. Errors: -EIO, with a message, if any write failed. */
int gb_report_finish(const char *directory, FILE *file, const char *name,
                     struct goblin_error *error);

/* Writes the JSON member "machine": kernel, processors, memory and the file system of
 * `directory`. */
void gb_report_machine(struct gb_json *json, const char *directory);

/* Writes the JSON member "versions": the compiler, and the alternating names and values of the
 * NULL-terminated `versions`. */
void gb_report_versions(struct gb_json *json, const char *const *versions);

/* Fills `versus` with the headline figures of every engine. */
void gb_report_versus(const struct gb_bench_report *report, struct gb_versus *versus);

double gb_report_mib_s(uint64_t bytes, double seconds); /* 0 if `seconds` is 0 */

/* Reads reads.csv and writes the data of three plots: latency distributions (latency_cdf.dat), time
 * to first against time to last byte (first_last.dat) and throughput (throughput.dat). Only the
 * engines in `legend`, at least one, are written, in its order. Returns 1, 0 if they have no hits,
 * or a negative error. */
int gb_report_reads_data(const struct gb_bench_report *report,
                         const struct gb_gnuplot_legend *legend, struct goblin_error *error);

/* Returns whether the engine is one of the baselines, `null` and `control`. */
bool gb_report_is_baseline(const char *engine);

#endif
