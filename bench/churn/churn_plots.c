/*
 * Draws the plots of the churn benchmark: read latency and write rate over time, and the
 * distribution of read latency when idle and during overwrites.
 */
#include "bench/churn/churn.h"

#include "base/bits.h"
#include "bench/report/report_parts.h"
#include "bench/util/gnuplot.h"

#include <errno.h>
#include <stdio.h>

/* Writes the measurements of `second` as a row for the time `x`. */
static void write_time_row(FILE *file, const struct gb_churn_store *store, uint64_t x,
                           uint64_t second)
{
    const struct gb_churn_second *reads = &store->read_timeline.seconds[second];
    fprintf(file, "%llu %u %.4f %.4f %.3f\n", (unsigned long long)x, store->phases[second],
            (double)reads->p99_ns / 1e6, (double)reads->most_ns / 1e6,
            (double)store->write_timeline.seconds[second].bytes / (double)GB_MIB);
}

/* Writes churn_time.dat, with one gnuplot data block per engine. The columns are the second, the
 * phase, the p99 and maximum read latency in ms, and the MiB written. */
static int write_time_data(const struct gb_churn_report *report, struct goblin_error *error)
{
    FILE *file = gb_report_create(report->options->out, "churn_time.dat", error);
    if (!file) {
        return -EIO;
    }
    fprintf(file, "# second, phase, read p99 ms, read max ms, written MiB\n");
    for (size_t i = 0; i < report->count; i++) {
        const struct gb_churn_store *store = report->results[i].store;
        fprintf(file, "\"%s\"\n", report->results[i].name);
        for (uint64_t second = 0; second < store->seconds; second++) {
            write_time_row(file, store, second, second);
        }
        if (store->seconds > 0) { /* repeat the last second, to draw the right edge of its step */
            write_time_row(file, store, store->seconds, store->seconds - 1);
        }
        fprintf(file, "\n\n");
    }
    return gb_report_finish(report->options->out, file, "churn_time.dat", error);
}

static void write_cdf_block(FILE *file, const struct gb_churn_result *result, int phase,
                            const char *suffix)
{
    fprintf(file, "\"%s%s\"\n", result->name, suffix);
    gb_gnuplot_write_ccdf(file, &result->store->reads[phase].disk);
}

/* Writes churn_cdf.dat. Data blocks 2i and 2i + 1 belong to engine i, when idle and during
 * overwrites. The columns are a latency in microseconds and the fraction of reads from disk that
 * took longer. */
static int write_cdf_data(const struct gb_churn_report *report, struct goblin_error *error)
{
    FILE *file = gb_report_create(report->options->out, "churn_cdf.dat", error);
    if (!file) {
        return -EIO;
    }
    for (size_t i = 0; i < report->count; i++) {
        write_cdf_block(file, &report->results[i], GB_CHURN_IDLE, ", idle");
        write_cdf_block(file, &report->results[i], GB_CHURN_BUSY, "");
    }
    return gb_report_finish(report->options->out, file, "churn_cdf.dat", error);
}

/* The colours and the title of both plots, as gnuplot text. */
struct heading {
    char colours[GB_GNUPLOT_TEXT];
    char title[GB_GNUPLOT_TEXT];
};

static void make_heading(const struct gb_churn_report *report, struct heading *heading)
{
    struct gb_gnuplot_legend legend = {.subject = "p99 of disk reads during overwrites",
                                       .unit = "ms",
                                       .is_cost = true,
                                       .count = gb_min(report->count, GB_GNUPLOT_SERIES_MAX)};
    for (size_t i = 0; i < legend.count; i++) {
        legend.series[i].name = report->results[i].name;
        legend.series[i].figure = report->results[i].reads[GB_CHURN_BUSY].p99_us / 1e3;
    }
    (void)gb_gnuplot_colours(heading->colours, &legend);
    (void)gb_gnuplot_title(heading->title, &legend);
}

/* Draws read latency above write rate, on the same time axis. The phases need no marks, because the
 * write rate shows them. */
static int draw_time(const struct gb_churn_report *report, const struct heading *heading,
                     struct goblin_error *error)
{
    unsigned last = (unsigned)report->count - 1;
    return gb_gnuplot_draw(
        report->options->out, "churn_time", error,
        "%sset multiplot layout 2,1 title %s\nset lmargin 12\n"
        "set key above height 0\n"
        "set logscale y\nset format y '%%g'\nset ylabel 'read p99, ms'\n"
        "plot for [i=0:%u] 'churn_time.dat' index i using 1:($3 > 0 ? $3 : NaN) with steps "
        "linewidth 2 title columnheader(1)\n"
        "unset logscale y\nunset key\nset yrange [0:*]\n"
        "set xlabel 'seconds measured, each with its own p99'\nset ylabel 'overwritten, MiB/s'\n"
        "plot for [i=0:%u] 'churn_time.dat' index i using 1:5 with steps linewidth 2 "
        "title columnheader(1)\n"
        "unset multiplot\n",
        heading->colours, heading->title, last, last);
}

static int draw_cdf(const struct gb_churn_report *report, const struct heading *heading,
                    struct goblin_error *error)
{
    unsigned last = (unsigned)report->count - 1;
    return gb_gnuplot_draw(
        report->options->out, "churn_cdf", error,
        "%sset title %s\n"
        "set logscale xy\nset format xy '%%g'\nset xlabel 'microseconds, idle (dashed) and during "
        "overwrites'\n"
        "set ylabel 'share of reads that took longer'\nset yrange [1e-5:1]\n"
        "plot for [i=0:%u] 'churn_cdf.dat' index 2*i using 1:2 with lines linewidth 2 "
        "dashtype 2 linecolor i+1 title columnheader(1), "
        "for [i=0:%u] 'churn_cdf.dat' index 2*i+1 using 1:2 with lines linewidth 2 "
        "linecolor i+1 title columnheader(1)\n",
        heading->colours, heading->title, last, last);
}

int gb_churn_plots(const struct gb_churn_report *report, struct goblin_error *error)
{
    struct heading heading;
    make_heading(report, &heading);
    int rc = write_time_data(report, error);
    if (rc >= 0) {
        rc = write_cdf_data(report, error);
    }
    if (rc >= 0) {
        rc = draw_time(report, &heading, error);
    }
    return rc <= 0 ? rc : draw_cdf(report, &heading, error);
}
