/* Replays recorded requests through the ideal link, and plots the result: see simulate.h. */
#include "bench/report/simulate.h"

#include <errno.h>
#include <math.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/explain.h"
#include "bench/report/report_parts.h"
#include "bench/util/gnuplot.h"

size_t gb_simulate_plot_rates(uint64_t *rates_bps, size_t capacity)
{
    size_t count = 0;
    for (int step = 0; step <= 30 && count < capacity; step++) {
        rates_bps[count++] = (uint64_t)llround(pow(10, 8 + step / 10.0));
    }
    return count;
}

/* Returns the engine with this name, ignoring case, and adds it if it is new. Returns NULL if the
 * table is full. */
static struct gb_simulate_engine *find_or_add_engine(struct gb_simulation *simulation,
                                                     const char *name)
{
    for (size_t i = 0; i < simulation->engine_count; i++) {
        if (strcasecmp(simulation->engines[i].name, name) == 0) {
            return &simulation->engines[i];
        }
    }
    if (simulation->engine_count == GB_SIMULATE_ENGINES_MAX) {
        return NULL;
    }
    struct gb_simulate_engine *engine = &simulation->engines[simulation->engine_count++];
    (void)snprintf(engine->name, sizeof(engine->name), "%s", name);
    for (size_t i = 0; i < simulation->rate_count; i++) {
        gb_link_init(&engine->links[i], simulation->rates_bps[i]);
    }
    return engine;
}

int gb_simulate_run(struct gb_simulation *simulation, const char *reads_path,
                    struct goblin_error *error)
{
    struct gb_reads_reader *reader;
    int result = gb_reads_reader_open(reads_path, &reader, error);
    if (result < 0) {
        return result;
    }
    struct gb_read read;
    struct gb_simulate_engine *engine = NULL;
    while ((result = gb_reads_reader_next(reader, &read, error)) > 0) {
        if (engine == NULL || strcasecmp(engine->name, read.engine) != 0) {
            engine = find_or_add_engine(simulation, read.engine);
        }
        if (engine == NULL) {
            result = -E2BIG;
            gb_explain_set(error, "%s: more than %d engines", reads_path, GB_SIMULATE_ENGINES_MAX);
            break;
        }
        for (size_t i = 0; i < simulation->rate_count; i++) {
            gb_link_add(&engine->links[i], read.chunks, read.chunk_count, read.last_ns);
        }
    }
    simulation->assumes_chunks = gb_reads_reader_assumes_chunks(reader);
    gb_reads_reader_close(reader);
    return result;
}

/* Writes link.dat: a block of throughput against rate for each engine, then a block for the link's
 * own limit. */
static int write_data(const struct gb_simulation *simulation, const char *directory,
                      struct goblin_error *error)
{
    FILE *file = gb_report_create(directory, "link.dat", error);
    if (file == NULL) {
        return -EIO;
    }
    (void)fprintf(file, "# Mbit/s and MiB/s; one block per engine, then the wire itself\n");
    for (size_t e = 0; e <= simulation->engine_count; e++) {
        bool is_wire = e == simulation->engine_count;
        (void)fprintf(file, "\"%s\"\n", is_wire ? "wire" : simulation->engines[e].name);
        for (size_t i = 1; i < simulation->rate_count; i++) {
            const struct gb_link_model *link = &simulation->engines[is_wire ? 0 : e].links[i];
            (void)fprintf(file, "%.3f %.3f\n", (double)link->rate_bps / 1e6,
                          is_wire ? gb_link_wire_mib_s(link) : gb_link_mib_s(link));
        }
        (void)fprintf(file, "\n\n");
    }
    return gb_report_finish(directory, file, "link.dat", error);
}

int gb_simulate_plot(const struct gb_simulation *simulation, const char *directory,
                     struct goblin_error *error)
{
    if (simulation->engine_count == 0) {
        gb_explain_set(error, "nothing to plot: no requests");
        return -EINVAL;
    }
    int result = write_data(simulation, directory, error);
    if (result < 0) {
        return result;
    }
    char subject[64];
    char colours[GB_GNUPLOT_TEXT];
    char title[GB_GNUPLOT_TEXT];
    struct gb_gnuplot_legend legend = {
        .subject = subject, .unit = "MiB/s", .count = simulation->engine_count};
    static_assert((size_t)GB_SIMULATE_ENGINES_MAX <= (size_t)GB_GNUPLOT_SERIES_MAX,
                  "every engine is in the legend");
    (void)snprintf(subject, sizeof(subject), "Ideal link of %g Mbit/s",
                   (double)simulation->rates_bps[0] / 1e6);
    for (size_t i = 0; i < legend.count; i++) {
        const struct gb_simulate_engine *engine = &simulation->engines[i];
        legend.series[i] = (struct gb_gnuplot_series){
            engine->name, gb_link_mib_s(&engine->links[0]), gb_report_is_baseline(engine->name)};
    }
    return gb_gnuplot_draw(
        directory, "link", error,
        "%sset title %s\n"
        "set logscale xy\n"
        "set xlabel 'link rate, Mbit/s'\n"
        "set ylabel 'delivered, MiB/s'\n"
        "plot for [i=0:%zu] 'link.dat' index i using 1:2 with lines linewidth 2 "
        "title columnheader(1), 'link.dat' index %zu using 1:2 with lines dashtype 2 "
        "linecolor rgb '#888888' title 'the wire'\n",
        gb_gnuplot_colours(colours, &legend), gb_gnuplot_title(title, &legend),
        simulation->engine_count - 1, simulation->engine_count);
}
