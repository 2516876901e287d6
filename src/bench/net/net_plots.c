/*
 * Draws two plots for each case: a bar chart of throughput by workload and peer, and the
 * complementary cumulative distribution (CCDF) of latency, which is the fraction of requests slower
 * than a given time.
 */
#include "bench/net/net.h"

#include "base/assert.h"
#include "bench/report/report_parts.h"
#include "bench/util/gnuplot.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { NAMES_MAX = 16, COMMANDS_MAX = 16384 };

/* A list of distinct workload or peer names, in order of first appearance. */
struct names {
    const char *items[NAMES_MAX];
    size_t count;
};

static void names_add(struct names *names, const char *name)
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

static void collect_names(const struct gb_net *net, const char *case_name, struct names *workloads,
                          struct names *peers)
{
    *workloads = (struct names){.count = 0};
    *peers = (struct names){.count = 0};
    for (size_t i = 0; i < net->row_count; i++) {
        if (strcmp(net->rows[i]->case_name, case_name) == 0) {
            names_add(workloads, net->rows[i]->workload);
            names_add(peers, net->rows[i]->peer);
        }
    }
}

/* Writes the data of the bar chart: one line per workload, and one column of MiB/s per peer. */
static int write_bars_data(const struct gb_net *net, const char *case_name,
                           const struct names *workloads, const struct names *peers,
                           struct goblin_error *error)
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
    gb_gnuplot_write_ccdf(file, gb_net_tally_latencies(&row->tally));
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
            bool is_measured = row->tally.get_ns.count + row->tally.set_ns.count > 0;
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

static int draw_bars(const struct gb_net *net, const char *case_name, size_t peers,
                     struct goblin_error *error)
{
    char name[64];
    snprintf(name, sizeof(name), "net_%s", case_name);
    return gb_gnuplot_draw(
        net->options.out, name, error,
        "set title '%s: values moved'\nset style data histogram\n"
        "set style fill solid 0.8 border -1\nset boxwidth 0.9\nset datafile missing '-'\n"
        "set ylabel 'MiB/s'\nset yrange [0:*]\nset xtics rotate by -20\n"
        "plot for [i=2:%zu] '%s.dat' using i:xtic(1) title columnheader(i)\n",
        case_name, peers + 1, name);
}

static size_t index_of(const struct names *names, const char *name)
{
    size_t at = 0;
    while (at < names->count && strcmp(names->items[at], name) != 0) {
        at++;
    }
    return at;
}

/* Draws the latency plot, with one colour per peer and one dash type per workload. */
static int draw_ccdf(const struct gb_net *net, const char *case_name, const struct names *peers,
                     struct goblin_error *error)
{
    const struct gb_net_row *rows[GB_NET_ROWS_MAX];
    struct names workloads = {.count = 0};
    char commands[COMMANDS_MAX];
    char name[64];
    size_t count = choose_rows(net, case_name, rows);
    int rc = count > 0 ? write_ccdf_data(net, case_name, rows, count, error) : 0;
    if (rc < 0 || count == 0) {
        return rc;
    }
    snprintf(name, sizeof(name), "net_%s_latency", case_name);
    int len = snprintf(commands, sizeof(commands),
                       "set title '%s: time to the last byte'\nset logscale xy\n"
                       "set format xy '%%g'\nset xlabel 'microseconds'\n"
                       "set ylabel 'share of requests that took longer'\nset yrange [1e-5:1]\n"
                       "plot ",
                       case_name);
    for (size_t i = 0; i < count && len < COMMANDS_MAX; i++) {
        names_add(&workloads, rows[i]->workload);
        len += snprintf(commands + len, sizeof(commands) - (size_t)len,
                        "'%s.dat' index %zu with lines linewidth 2 linecolor %zu dashtype %zu "
                        "title columnheader(1)%s",
                        name, i, index_of(peers, rows[i]->peer) + 1,
                        index_of(&workloads, rows[i]->workload) + 1, i + 1 < count ? ", " : "\n");
    }
    GB_ASSERT(len < COMMANDS_MAX);
    return gb_gnuplot_draw(net->options.out, name, error, "%s", commands);
}

static int plot_case(const struct gb_net *net, const char *case_name, struct goblin_error *error)
{
    struct names workloads;
    struct names peers;
    collect_names(net, case_name, &workloads, &peers);
    if (workloads.count == 0) {
        return 0;
    }
    int rc = write_bars_data(net, case_name, &workloads, &peers, error);
    rc = rc < 0 ? rc : draw_bars(net, case_name, peers.count, error);
    return rc < 0 ? rc : draw_ccdf(net, case_name, &peers, error);
}

int gb_net_plots(const struct gb_net *net, struct goblin_error *error)
{
    int rc = 1;
    for (size_t i = 0; i < net->options.case_count && rc >= 0; i++) {
        rc = plot_case(net, net->options.cases[i]->name, error);
    }
    return rc;
}
