/*
 * Draws the plots of a report: writes a data file for each and runs gnuplot on it. The drawing
 * functions return 1 if they drew the plot, 0 if gnuplot is missing, or a negative error.
 */
#include <errno.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/report/report_parts.h"
#include "bench/report/simulate.h"
#include "bench/util/gnuplot.h"

enum { SETTINGS_MAX = 512 };

/* A plot with one curve for each of the data blocks 0 to `last` of <name>.dat. */
struct plot {
    const char *name;
    const char *settings;
    const char *style;
    size_t last;
};

static int draw(const struct gb_report *report, const struct plot *plot, struct goblin_error *error)
{
    return gb_gnuplot_draw(report->directory, plot->name, error,
                           "%splot for [i=0:%zu] '%s.dat' index i using 1:2 with %s title "
                           "columnheader(1)\n",
                           plot->settings, plot->last, plot->name, plot->style);
}

/* Draws the latency distributions. Each engine has two data blocks: the even one holds the times to
 * first byte, drawn dashed, and the odd one the times to last byte. */
static int draw_latencies(const struct gb_report *report, size_t engines,
                          struct goblin_error *error)
{
    return gb_gnuplot_draw(report->directory, "latency_cdf", error,
                           "set title 'Time to first byte (dashed) and to last byte'\n"
                           "set logscale x\nset xlabel 'microseconds'\n"
                           "set ylabel 'share of requests'\nset yrange [0:1]\n"
                           "plot for [i=0:%zu:2] 'latency_cdf.dat' index i using 1:2 with lines "
                           "linewidth 2 dashtype 2 linecolor i/2+1 title columnheader(1), "
                           "for [i=1:%zu:2] 'latency_cdf.dat' index i using 1:2 with lines "
                           "linewidth 2 linecolor i/2+1 title columnheader(1)\n",
                           2 * engines - 1, 2 * engines - 1);
}

static int draw_reads(const struct gb_report *report, size_t engines, struct goblin_error *error)
{
    const struct plot plots[] = {
        {"first_last",
         "set title 'First byte against last byte (a sample)'\nset logscale xy\n"
         "set xlabel 'first byte, microseconds'\nset ylabel 'last byte, microseconds'\n",
         "points pointtype 7 pointsize 0.4", engines - 1},
        {"throughput",
         "set title 'Replay throughput over time'\nset xlabel 'seconds of storage time'\n"
         "set ylabel 'MiB/s'\nset yrange [0:*]\n",
         "lines linewidth 1.5", engines - 1},
    };
    int result = draw_latencies(report, engines, error);
    for (size_t i = 0; i < GB_ARRAY_LEN(plots) && result > 0; i++) {
        result = draw(report, &plots[i], error);
    }
    return result;
}

/* Writes rss.dat, with one block of samples per engine, and draws it with the memory budget as a
 * dashed line. Returns 0 without drawing if there are no samples. */
static int plot_rss(const struct gb_report *report, struct goblin_error *error)
{
    FILE *file = gb_report_create(report->directory, "rss.dat", error);
    if (file == NULL) {
        return -EIO;
    }
    size_t blocks = 0;
    uint64_t budget = 0;
    (void)fprintf(file, "# seconds since population began, resident MiB\n");
    for (size_t i = 0; i < report->engine_count; i++) {
        const struct gb_engine_result *engine = &report->engines[i];
        budget = gb_max(budget, engine->memory_budget_bytes);
        if (engine->rss_count == 0) {
            continue;
        }
        blocks++;
        (void)fprintf(file, "\"%s\"\n", engine->name);
        for (size_t n = 0; n < engine->rss_count; n++) {
            (void)fprintf(file, "%.3f %.3f\n", engine->rss[n].at_s,
                          (double)engine->rss[n].rss_bytes / (double)GB_MIB);
        }
        (void)fprintf(file, "\n\n");
    }
    int result = gb_report_finish(report->directory, file, "rss.dat", error);
    if (result < 0 || blocks == 0) {
        return result;
    }
    char settings[SETTINGS_MAX];
    (void)snprintf(settings, sizeof(settings),
                   "set title 'Resident memory against the budget (%.0f MiB, dashed)'\n"
                   "set xlabel 'seconds'\nset ylabel 'MiB'\nset yrange [0:*]\n"
                   "set arrow from graph 0, first %.3f to graph 1, first %.3f nohead dashtype 2\n",
                   (double)budget / (double)GB_MIB, (double)budget / (double)GB_MIB,
                   (double)budget / (double)GB_MIB);
    struct plot plot = {"rss", settings, "lines linewidth 2", blocks - 1};
    return draw(report, &plot, error);
}

/* Simulates the ideal link over reads.csv, and plots throughput against the link's rate. */
static int plot_link(const struct gb_report *report, struct goblin_error *error)
{
    struct gb_simulation *simulation = calloc(1, sizeof(*simulation));
    if (simulation == NULL) {
        return -ENOMEM;
    }
    /* The first rate is not plotted (see gb_simulate_plot), but must not be 0. */
    uint64_t requested_bps = report->engine_count > 0 ? report->engines[0].link.rate_bps : 0;
    simulation->rates_bps[0] = requested_bps != 0 ? requested_bps : 1;
    simulation->rate_count =
        1 + gb_simulate_plot_rates(simulation->rates_bps + 1, GB_SIMULATE_RATES_MAX - 1);
    int result = gb_simulate_run(simulation, report->reads_path, error);
    if (result == 0) {
        result = gb_simulate_plot(simulation, report->directory, error);
    }
    free(simulation);
    return result;
}

int gb_report_write_plots(const struct gb_report *report, struct goblin_error *error)
{
    int drawn = plot_rss(report, error);
    if (drawn < 0 || report->reads_path == NULL) {
        return drawn;
    }
    int engines = gb_report_reads_data(report, error);
    if (engines <= 0) {
        return engines;
    }
    int result = draw_reads(report, (size_t)engines, error);
    if (result < 0) {
        return result;
    }
    int link_result = plot_link(report, error);
    return link_result < 0 ? link_result : result;
}
