/*
 * Draws the plots for the report of a benchmark study, which replays the same reads through several
 * storage *engines*: Goblin, its competitors, and *baselines* that keep no values and only measure
 * the harness or the device.
 *
 * Each plot has a data file NAME.dat, with gnuplot data blocks for each engine, and becomes
 * NAME.svg:
 * - rss shows the memory of the process over time.
 * - latency_cdf, first_last and throughput show the times to the first and last byte of a value,
 *   and the rate of the replay. Their data comes from reads.csv, the record of every read.
 * - link shows the throughput that those reads would reach over ideal network links of various
 *   rates.
 *
 * The title of a plot compares Goblin with its best competitor by one figure, such as the mean
 * latency. The drawing functions return 1 if they drew the plot, 0 if gnuplot or the data is
 * missing, or a negative error.
 */
#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/report/report_parts.h"
#include "bench/report/simulate.h"
#include "bench/util/gnuplot.h"

enum { SETTINGS_MAX = 512 };

/* A plot of <name>.dat, whose title compares the engines by `figure`. */
struct report_plot {
    const char *name;
    const char *subject; /* begins the title */
    const char *unit;    /* of the figure */
    bool is_cost;        /* a lower figure is better */
    double (*figure)(const struct gb_engine_result *engine);
    const char *settings; /* gnuplot commands for the axes */
    const char *curves;   /* the arguments of `plot`; draw() defines `data` and `last` for them */
};

/* One curve for each engine. `data` is the name of the data file, and `last` is the number of the
 * last engine. */
#define EACH_ENGINE(style)                                                                         \
    "for [i=0:last] data index i using 1:2 with " style " title columnheader(1)"

/* The baseline `null` moves no data, so its rate would flatten every other curve. */
static bool is_plotted(const struct gb_engine_result *engine)
{
    return strcmp(engine->name, "null") != 0;
}

/* Returns the plotted engines, each with its figure for the plot's title. */
static struct gb_gnuplot_legend make_legend(const struct gb_bench_report *report,
                                            const struct report_plot *plot)
{
    struct gb_gnuplot_legend legend = {
        .subject = plot->subject, .unit = plot->unit, .is_cost = plot->is_cost};
    for (size_t i = 0; i < report->engine_count && legend.count < GB_GNUPLOT_SERIES_MAX; i++) {
        const struct gb_engine_result *engine = &report->engines[i];
        if (is_plotted(engine)) {
            legend.series[legend.count++] = (struct gb_gnuplot_series){
                engine->name, plot->figure(engine), gb_report_is_baseline(engine->name)};
        }
    }
    return legend;
}

static int draw(const struct gb_bench_report *report, const struct report_plot *plot,
                struct goblin_error *error)
{
    char colours[GB_GNUPLOT_TEXT];
    char title[GB_GNUPLOT_TEXT];
    const struct gb_gnuplot_legend legend = make_legend(report, plot);
    return gb_gnuplot_draw(report->directory, plot->name, error,
                           "%sset title %s\n%sdata = '%s.dat'\nlast = %zu\nplot %s\n",
                           gb_gnuplot_colours(colours, &legend), gb_gnuplot_title(title, &legend),
                           plot->settings, plot->name, legend.count - 1, plot->curves);
}

static double first_byte_us(const struct gb_engine_result *engine)
{
    return engine->ttfb.mean_us;
}

static double last_byte_us(const struct gb_engine_result *engine)
{
    return engine->ttlb.mean_us;
}

static double replay_mib_s(const struct gb_engine_result *engine)
{
    return gb_report_mib_s(engine->replay_bytes, engine->replay_seconds);
}

static double peak_mib(const struct gb_engine_result *engine)
{
    return (double)engine->rss_peak_bytes / (double)GB_MIB;
}

/* In latency_cdf.dat an engine has two data blocks, for the first byte and for the last. */
static const struct report_plot reads_plots[] = {
    {"latency_cdf", "Mean time to the last byte", "µs", true, last_byte_us,
     "set logscale x\nset xlabel 'microseconds to the first byte (dashed) and to the last'\n"
     "set ylabel 'share of requests'\nset yrange [0:1]\n",
     "for [i=0:last] data index 2*i using 1:2 with lines linewidth 2 dashtype 2 linecolor i+1 "
     "notitle, for [i=0:last] data index 2*i+1 using 1:2 with lines linewidth 2 linecolor i+1 "
     "title columnheader(1)"},
    {"first_last", "Mean time to the first byte", "µs", true, first_byte_us,
     "set logscale xy\nset xlabel 'first byte of a sample of requests, microseconds'\n"
     "set ylabel 'last byte, microseconds'\n",
     EACH_ENGINE("points pointtype 7 pointsize 0.4")},
    {"throughput", "Replay", "MiB/s", false, replay_mib_s,
     "set xlabel 'seconds of storage time'\nset ylabel 'MiB/s'\nset yrange [0:*]\n",
     EACH_ENGINE("lines linewidth 2")},
};

/* Writes rss.dat, with one block of samples per engine, and draws it with the memory budget as a
 * dashed line. Returns 0 without drawing if there are no samples. */
static int plot_rss(const struct gb_bench_report *report, struct goblin_error *error)
{
    FILE *file = gb_report_create(report->directory, "rss.dat", error);
    if (file == NULL) {
        return -EIO;
    }
    size_t samples = 0;
    double budget_mib = 0;
    (void)fprintf(file, "# seconds since population began, resident MiB\n");
    for (size_t i = 0; i < report->engine_count; i++) {
        const struct gb_engine_result *engine = &report->engines[i];
        budget_mib = fmax(budget_mib, (double)engine->memory_budget_bytes / (double)GB_MIB);
        if (!is_plotted(engine)) {
            continue;
        }
        samples += engine->rss_count;
        (void)fprintf(file, "\"%s\"\n", engine->name);
        for (size_t n = 0; n < engine->rss_count; n++) {
            (void)fprintf(file, "%.3f %.3f\n", engine->rss[n].at_s,
                          (double)engine->rss[n].rss_bytes / (double)GB_MIB);
        }
        (void)fprintf(file, "\n\n");
    }
    int result = gb_report_finish(report->directory, file, "rss.dat", error);
    if (result < 0 || samples == 0) {
        return result;
    }
    char settings[SETTINGS_MAX];
    (void)snprintf(settings, sizeof(settings),
                   "set xlabel 'seconds'\nset ylabel 'MiB, and the budget of %.0f (dashed)'\n"
                   "set yrange [0:*]\n"
                   "set arrow from graph 0, first %.3f to graph 1, first %.3f nohead dashtype 2\n",
                   budget_mib, budget_mib, budget_mib);
    const struct report_plot plot = {
        "rss", "Peak RSS", "MiB", true, peak_mib, settings, EACH_ENGINE("lines linewidth 2")};
    return draw(report, &plot, error);
}

/* Simulates the ideal link over reads.csv, and plots throughput against the link's rate. */
static int plot_link(const struct gb_bench_report *report, struct goblin_error *error)
{
    struct gb_simulation *simulation = calloc(1, sizeof(*simulation));
    if (simulation == NULL) {
        return -ENOMEM;
    }
    /* The first rate is only in the title (see gb_simulate_plot), and must not be 0. */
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

int gb_report_write_plots(const struct gb_bench_report *report, struct goblin_error *error)
{
    const struct gb_gnuplot_legend legend = make_legend(report, &reads_plots[0]);
    int drawn = plot_rss(report, error);
    if (drawn < 0 || report->reads_path == NULL || legend.count == 0) {
        return drawn;
    }
    int result = gb_report_reads_data(report, &legend, error);
    if (result <= 0) {
        return result;
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(reads_plots) && result > 0; i++) {
        result = draw(report, &reads_plots[i], error);
    }
    if (result < 0) {
        return result;
    }
    int link_result = plot_link(report, error);
    return link_result < 0 ? link_result : result;
}
