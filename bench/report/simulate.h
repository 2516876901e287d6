/*
 * Replays recorded requests through the ideal link of link.h, as in
 *
 *     goblin-bench simulate reads.csv --rate 937mbit
 *
 * The command prints a table of the engines, and plots throughput for rates from 100 Mbit/s to 100
 * Gbit/s. The `error` arguments must not be NULL.
 */
#ifndef GB_BENCH_SIMULATE_H
#define GB_BENCH_SIMULATE_H

#include <stddef.h>
#include <stdint.h>

#include "bench/report/link.h"
#include "bench/report/reads_csv.h"
#include "goblin/error.h"

enum {
    GB_SIMULATE_ENGINES_MAX = 16,
    GB_SIMULATE_RATES_MAX = 64,
};

struct gb_simulate_engine {
    char name[GB_READ_ENGINE_MAX];
    struct gb_link_model
        links[GB_SIMULATE_RATES_MAX]; /* one for each rate, in the order of rates_bps */
};

struct gb_simulation {
    size_t rate_count;
    uint64_t rates_bps[GB_SIMULATE_RATES_MAX];
    bool assumes_chunks; /* see gb_reads_reader_assumes_chunks */
    size_t engine_count;
    /* In order of first appearance in the file. */
    struct gb_simulate_engine engines[GB_SIMULATE_ENGINES_MAX];
};

/* Reads the file once, and adds every request to its engine's link at each rate. The caller has set
 * the rates and zeroed engine_count. The struct is large, so keep it off the stack. Errors: those
 * of reads_csv.h, or -E2BIG for too many engines. */
[[nodiscard]] int gb_simulate_run(struct gb_simulation *simulation, const char *reads_path,
                                  struct goblin_error *error);

/* Fills `rates_bps` with the rates of the plot in ascending order: 100 Mbit/s to 100 Gbit/s, in ten
 * steps per decade. Returns their number, which is at most `capacity`. */
size_t gb_simulate_plot_rates(uint64_t *rates_bps, size_t capacity);

/* Writes <directory>/link.dat and draws link.svg. The first rate, which the user requested, is only
 * in the title. Returns 1 if the plot was drawn, 0 if gnuplot is missing and only the data was
 * written, or a negative error. */
int gb_simulate_plot(const struct gb_simulation *simulation, const char *directory,
                     struct goblin_error *error);

/* Runs the command; argv[0] is "simulate". Returns an exit code. */
int gb_cmd_simulate(int argc, char **argv);

#endif
