/*
 * Draws the plots of `goblin-bench net`, which compares Goblin with other servers under one load
 * generator. A *case* is one scenario, a *workload* is a pattern of requests within a case, and a
 * *peer* is a kind of server, such as goblin or nginx. A *row* holds the results of one workload on
 * one peer.
 *
 * Each case gets two plots, for which this file writes the data and the gnuplot commands:
 * - net_CASE.svg is a bar chart of throughput by workload and peer.
 * - net_CASE_latency.svg is the complementary cumulative distribution (CCDF) of latency, which is
 *   the fraction of requests slower than a given time.
 *
 * *Setup* workloads, which only prepare or check, are left out unless a case has no others. The
 * functions that draw return a negative error, or else 0 or 1; a missing gnuplot is not an error.
 */
#include "bench/net/net.h"

#include "base/assert.h"
#include "bench/report/report_parts.h"
#include "bench/util/gnuplot.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { NAMES_MAX = GB_GNUPLOT_SERIES_MAX, COMMANDS_MAX = 16384, HEADING_MAX = 4 * GB_GNUPLOT_TEXT };

/* A list of distinct workload or peer names, in order of first appearance. */
struct net_plot_names {
    const char *items[NAMES_MAX];
    size_t count;
};

static void names_add(struct net_plot_names *names, const char *name)
{
    for (size_t i = 0; i < names->count; i++) {
        if (strcmp(names->items[i], name) == 0) {
            return;
        }
    }
    if (names->count < NAMES_MAX) {
        names->items[names->count++] = name;
    }
}

/* The rows of one case that are plotted. */
struct net_plot {
    const struct gb_net *net;
    const char *case_name;
    struct net_plot_names workloads;
    struct net_plot_names peers;
};

/* Lists the workloads and peers of the plot's case. A second pass includes the setup workloads, if
 * the first has found no other. */
static void collect_names(struct net_plot *plot)
{
    for (int include_setup = 0; include_setup < 2 && plot->workloads.count == 0; include_setup++) {
        for (size_t i = 0; i < plot->net->row_count; i++) {
            const struct gb_net_row *row = plot->net->rows[i];
            if (strcmp(row->case_name, plot->case_name) == 0 && (include_setup || !row->is_setup)) {
                names_add(&plot->workloads, row->workload);
                names_add(&plot->peers, row->peer);
            }
        }
    }
}

/* Returns whether the peer is a reference rather than a competitor. A reference is drawn in grey,
 * and the title compares Goblin with it only if there is no competitor. "null" is a minimal server,
 * "fio" measures the drive alone, "limit" is the computed maximum for Goblin, and "baseline" is
 * another build of Goblin. A server that had more resources than Goblin (`is_unequal`) is a
 * reference too. */
static bool is_limit(const struct net_plot *plot, const char *peer)
{
    bool found = strcmp(peer, "null") == 0 || strcmp(peer, "fio") == 0 ||
                 strcmp(peer, "limit") == 0 || strcmp(peer, "baseline") == 0;
    for (size_t i = 0; i < plot->workloads.count && !found; i++) {
        const struct gb_net_row *row =
            gb_net_row_find(plot->net, plot->case_name, plot->workloads.items[i], peer);
        found = row && row->is_unequal;
    }
    return found;
}

/* Returns the figures that a title compares: the throughput of each peer in one workload or, with
 * `is_latency`, its p99 latency. */
static struct gb_gnuplot_legend make_legend(const struct net_plot *plot, const char *workload,
                                            bool is_latency)
{
    struct gb_gnuplot_legend legend = {.subject = workload,
                                       .unit = is_latency ? "µs at p99" : "MiB/s",
                                       .is_cost = is_latency,
                                       .count = plot->peers.count};
    for (size_t i = 0; i < legend.count; i++) {
        const char *peer = plot->peers.items[i];
        const struct gb_net_row *row = gb_net_row_find(plot->net, plot->case_name, workload, peer);
        legend.series[i] = (struct gb_gnuplot_series){peer, 0, is_limit(plot, peer)};
        if (row && is_latency) {
            legend.series[i].figure =
                gb_histogram_quantile(gb_net_counters_latencies(&row->counters), 0.99) / 1e3;
        } else if (row) {
            legend.series[i].figure = gb_net_row_mib_s(row);
        }
    }
    return legend;
}

/* Writes the gnuplot commands for the colours and the title to `text`, and returns it. A workload's
 * *ratio* is Goblin's figure divided by that of the best other peer, or 0 if either is missing. The
 * title has one line for the workload with the highest ratio, and one for that with the lowest. */
static const char *format_heading(char text[HEADING_MAX], const struct net_plot *plot,
                                  bool is_latency)
{
    char colours[GB_GNUPLOT_TEXT];
    char titles[2][GB_GNUPLOT_TEXT];
    struct gb_gnuplot_legend highest = make_legend(plot, plot->workloads.items[0], is_latency);
    struct gb_gnuplot_legend lowest = highest;
    for (size_t i = 1; i < plot->workloads.count; i++) {
        struct gb_gnuplot_legend legend = make_legend(plot, plot->workloads.items[i], is_latency);
        double ratio = gb_gnuplot_ratio(&legend);
        if (ratio > gb_gnuplot_ratio(&highest)) {
            highest = legend;
        }
        if (ratio > 0 && (ratio < gb_gnuplot_ratio(&lowest) || gb_gnuplot_ratio(&lowest) <= 0)) {
            lowest = legend;
        }
    }
    bool differ = highest.subject != lowest.subject;
    snprintf(text, HEADING_MAX, "%sset title '%s, ' . %s%s%s\n",
             gb_gnuplot_colours(colours, &highest), plot->case_name,
             gb_gnuplot_title(titles[0], &highest), differ ? " . \"\\n\" . " : "",
             differ ? gb_gnuplot_title(titles[1], &lowest) : "");
    return text;
}

/* Writes the data of the bar chart: one line per workload, and one column of MiB/s per peer. */
static int write_bars_data(const struct gb_net *net, const char *case_name,
                           const struct net_plot_names *workloads,
                           const struct net_plot_names *peers, struct goblin_error *error)
{
    char name[64];
    snprintf(name, sizeof(name), "net_%s.dat", case_name);
    FILE *file = gb_report_create(net->options.out, name, error);
    if (!file) {
        return -EIO;
    }
    fprintf(file, "work");
    for (size_t p = 0; p < peers->count; p++) {
        fprintf(file, " %s", peers->items[p]);
    }
    fputc('\n', file);
    for (size_t w = 0; w < workloads->count; w++) {
        fprintf(file, "\"%s\"", workloads->items[w]);
        for (size_t p = 0; p < peers->count; p++) {
            const struct gb_net_row *row =
                gb_net_row_find(net, case_name, workloads->items[w], peers->items[p]);
            if (row) {
                fprintf(file, " %.2f", gb_net_row_mib_s(row));
            } else {
                fprintf(file, " -");
            }
        }
        fputc('\n', file);
    }
    return gb_report_finish(net->options.out, file, name, error);
}

/* Writes one row's latency distribution as a gnuplot data block: that of its gets or, if it has
 * none, of its sets. */
static void write_ccdf_block(FILE *file, const struct gb_net_row *row)
{
    fprintf(file, "\"%s, %s\"\n", row->workload, row->peer);
    gb_gnuplot_write_ccdf(file, gb_net_counters_latencies(&row->counters));
}

/* Selects the rows for the latency plot and returns their number. Rows of setup workloads are
 * included only if the case has no others with latencies. */
static size_t choose_rows(const struct gb_net *net, const char *case_name,
                          const struct gb_net_row *rows[GB_NET_ROWS_MAX])
{
    size_t count = 0;
    for (int include_setup = 0; include_setup < 2 && count == 0; include_setup++) {
        for (size_t i = 0; i < net->row_count; i++) {
            const struct gb_net_row *row = net->rows[i];
            bool is_measured = row->counters.get_ns.count + row->counters.set_ns.count > 0;
            if (strcmp(row->case_name, case_name) == 0 && is_measured &&
                (include_setup || !row->is_setup)) {
                rows[count++] = row;
            }
        }
    }
    return count;
}

static int write_ccdf_data(const struct gb_net *net, const char *case_name,
                           const struct gb_net_row *const *rows, size_t count,
                           struct goblin_error *error)
{
    char name[64];
    snprintf(name, sizeof(name), "net_%s_latency.dat", case_name);
    FILE *file = gb_report_create(net->options.out, name, error);
    if (!file) {
        return -EIO;
    }
    fprintf(file, "# a block per row: microseconds, and the share of requests that took longer\n");
    for (size_t i = 0; i < count; i++) {
        write_ccdf_block(file, rows[i]);
    }
    return gb_report_finish(net->options.out, file, name, error);
}

static int draw_bars(const struct net_plot *plot, struct goblin_error *error)
{
    char name[64];
    char heading[HEADING_MAX];
    snprintf(name, sizeof(name), "net_%s", plot->case_name);
    return gb_gnuplot_draw(
        plot->net->options.out, name, error,
        "%sset style data histogram\n"
        "set style fill solid 0.8 border -1\nset boxwidth 0.9\nset datafile missing '-'\n"
        "set ylabel 'values moved, MiB/s'\nset yrange [0:*]\nset xtics rotate by -20\n"
        "plot for [i=2:%zu] '%s.dat' using i:xtic(1) title columnheader(i)\n",
        format_heading(heading, plot, false), plot->peers.count + 1, name);
}

static size_t index_of(const struct net_plot_names *names, const char *name)
{
    size_t at = 0;
    while (at < names->count && strcmp(names->items[at], name) != 0) {
        at++;
    }
    return at;
}

/* Draws the latency plot, with one colour per peer and one dash type per workload. */
static int draw_ccdf(const struct net_plot *plot, struct goblin_error *error)
{
    const struct gb_net *net = plot->net;
    const char *case_name = plot->case_name;
    char heading[HEADING_MAX];
    const struct gb_net_row *rows[GB_NET_ROWS_MAX];
    struct net_plot_names workloads = {.count = 0};
    char commands[COMMANDS_MAX];
    char name[64];
    size_t count = choose_rows(net, case_name, rows);
    int rc = count > 0 ? write_ccdf_data(net, case_name, rows, count, error) : 0;
    if (rc < 0 || count == 0) {
        return rc;
    }
    snprintf(name, sizeof(name), "net_%s_latency", case_name);
    int len = snprintf(commands, sizeof(commands),
                       "%sset logscale xy\n"
                       "set format xy '%%g'\nset xlabel 'microseconds to the last byte'\n"
                       "set ylabel 'share of requests that took longer'\nset yrange [1e-5:1]\n"
                       "plot ",
                       format_heading(heading, plot, true));
    for (size_t i = 0; i < count && len < COMMANDS_MAX; i++) {
        names_add(&workloads, rows[i]->workload);
        len += snprintf(commands + len, sizeof(commands) - (size_t)len,
                        "'%s.dat' index %zu with lines linewidth 2 linecolor %zu dashtype %zu "
                        "title columnheader(1)%s",
                        name, i, index_of(&plot->peers, rows[i]->peer) + 1,
                        index_of(&workloads, rows[i]->workload) + 1, i + 1 < count ? ", " : "\n");
    }
    GB_ASSERT(len < COMMANDS_MAX);
    return gb_gnuplot_draw(net->options.out, name, error, "%s", commands);
}

static int plot_case(const struct gb_net *net, const char *case_name, struct goblin_error *error)
{
    struct net_plot plot = {.net = net, .case_name = case_name};
    collect_names(&plot);
    if (plot.workloads.count == 0) {
        return 0;
    }
    int rc = write_bars_data(net, case_name, &plot.workloads, &plot.peers, error);
    if (rc >= 0) {
        rc = draw_bars(&plot, error);
    }
    if (rc < 0) {
        return rc;
    }
    return draw_ccdf(&plot, error);
}

int gb_net_plots(const struct gb_net *net, struct goblin_error *error)
{
    int rc = 1;
    for (size_t i = 0; i < net->options.case_count && rc >= 0; i++) {
        rc = plot_case(net, net->options.cases[i]->name, error);
    }
    return rc;
}
