/*
 * Draws the plots of `goblin-bench cluster`, which measures a Goblin cluster and an etcd cluster
 * under the same load. Each plot shows throughput and latency against the number of clients.
 *
 * The input is a list of *rows*, one for each measurement. A row names its *system* (Goblin or
 * etcd), its *topology* (all nodes in one data centre, or spread over several), its *case* (such as
 * writes, or reads at a follower) and its *read mode*. In mode `quorum` a majority confirms each
 * read, in mode `lease` the leader relies on a recent confirmation, and in mode `stale` a node
 * serves its own data without any. Writes have mode 0.
 *
 * Each topology gets one plot for the write-only case and one for the read-only cases, such as
 * cluster_same-dc_reads.svg. A *series* is the curve of one system in one read mode. This file
 * builds the commands for a plot as text, and bench/util/gnuplot.h runs them.
 */
#include <errno.h>
#include <math.h>
#include <stdlib.h>

#include "base/explain.h"
#include "bench/cluster/cluster.h"
#include "bench/util/gnuplot.h"

#define MODES  (GB_CBENCH_STALE + 1u)
#define SERIES (GB_CBENCH_SYSTEMS * MODES)

struct cluster_plot {
    const struct gb_cbench_rows *rows;
    enum gb_cbench_topology topology;
    bool reads;
    /* Mask of the series with points; a series is numbered system * MODES + read mode. */
    unsigned series;
};

/* Returns whether the row belongs to this series of the plot. */
static bool is_point(const struct cluster_plot *plot, const struct gb_cbench_row *row,
                     unsigned series)
{
    bool only_reads =
        row->case_id == GB_CBENCH_LEADER_READ || row->case_id == GB_CBENCH_FOLLOWER_READ;
    return row->topology == plot->topology && row->system * MODES + row->mode == series &&
           (plot->reads ? only_reads : row->case_id == GB_CBENCH_WRITE);
}

/* Writes one gnuplot data block per series, with the columns clients, qps, p50 and p99. Sets
 * plot->series. */
static void write_data(FILE *out, struct cluster_plot *plot)
{
    for (unsigned series = 0; series < SERIES; series++) {
        fprintf(out, "$s%u << END\n", series);
        for (size_t i = 0; i < plot->rows->count; i++) {
            const struct gb_cbench_row *row = &plot->rows->list[i];
            if (is_point(plot, row, series)) {
                fprintf(out, "%u %.0f %.4f %.4f\n", row->clients, row->qps, row->p50_ms,
                        row->p99_ms);
                plot->series |= 1u << series;
            }
        }
        fprintf(out, "END\n");
    }
}

/* Writes a curve of data column `column` (2: qps, 3: p50, 4: p99) for each series that has points.
 * The colour shows the system, and the shape of the points shows the read mode. The p99 curves are
 * dashed, and are left out of the legend. */
static void write_curves(FILE *out, const struct cluster_plot *plot, unsigned column)
{
    static const unsigned points[MODES] = {7, 9, 7, 4}; /* circle, triangle, circle, square */
    for (unsigned series = 0; series < SERIES; series++) {
        if (gb_cbench_has(plot->series, series)) {
            fprintf(out, " $s%u using 1:%u with linespoints lc %u lw 2 pt %u ps 0.7 dt %u", series,
                    column, series / MODES + 1, points[series % MODES], column == 4 ? 2 : 1);
            fprintf(out, column == 4 ? " notitle," : " title '%s %s',",
                    gb_cbench_system_names[series / MODES], gb_cbench_mode_names[series % MODES]);
        }
    }
}

/* Writes the colours and the title, which compares the highest rates of the two systems. For reads
 * it compares only the mode `quorum`, because etcd has no mode `lease`. */
static void write_heading(FILE *out, const struct cluster_plot *plot)
{
    char subject[64];
    char text[GB_GNUPLOT_TEXT];
    struct gb_gnuplot_legend legend = {
        .subject = subject, .unit = "a second", .count = GB_CBENCH_SYSTEMS};
    for (unsigned system = 0; system < GB_CBENCH_SYSTEMS; system++) {
        struct gb_gnuplot_series *series = &legend.series[system];
        series->name = gb_cbench_system_names[system];
        for (size_t i = 0; i < plot->rows->count; i++) {
            const struct gb_cbench_row *row = &plot->rows->list[i];
            if (is_point(plot, row, system * MODES + (plot->reads ? GB_CBENCH_QUORUM : 0))) {
                series->figure = fmax(series->figure, row->qps);
            }
        }
    }
    bool compares = gb_gnuplot_ratio(&legend) > 0;
    const char *reads = compares ? "Peak quorum reads" : "Reads";
    const char *writes = compares ? "Peak writes" : "Writes";
    (void)snprintf(subject, sizeof(subject), "%s, %s", plot->reads ? reads : writes,
                   gb_cbench_topology_names[plot->topology]);
    fputs(gb_gnuplot_colours(text, &legend), out);
    fprintf(out, "set multiplot layout 1,2 title %s\n", gb_gnuplot_title(text, &legend));
}

/* Draws one plot, with throughput on the left and latency on the right. Skips a plot without
 * points. */
static int draw_plot(const char *directory, struct cluster_plot *plot, struct goblin_error *error)
{
    const char *topology = gb_cbench_topology_names[plot->topology];
    const char *label = plot->reads ? "reads" : "writes";
    char name[48];
    char *commands = NULL;
    size_t len = 0;
    FILE *out = open_memstream(&commands, &len);
    if (out == NULL) {
        return gb_explain_fail(error, -ENOMEM, "out of memory");
    }
    write_data(out, plot);
    write_heading(out, plot);
    fprintf(out, "set key font ',11'\nset logscale x 4\nset xrange [0.8:1280]\n"
                 "set xlabel 'clients'\nset ylabel 'requests per second'\nset yrange [0:*]\nplot");
    write_curves(out, plot, 2);
    fprintf(out, "\nset ylabel 'p50 and p99 (dashed), ms'\nset yrange [*:*]\nset logscale y\nplot");
    write_curves(out, plot, 3);
    write_curves(out, plot, 4);
    fprintf(out, "\nunset multiplot\n");
    int rc = fclose(out) == 0 ? 0 : gb_explain_fail(error, -ENOMEM, "out of memory");
    (void)snprintf(name, sizeof(name), "cluster_%s_%s", topology, label);
    if (rc >= 0 && plot->series != 0) {
        rc = gb_gnuplot_draw(directory, name, error, "%s", commands);
        if (rc == 0) {
            fprintf(stderr, "gnuplot is not installed: %s.svg is not drawn\n", name);
        }
    }
    free(commands);
    return rc;
}

int gb_cbench_draw_plots(const char *directory, const struct gb_cbench_rows *rows,
                         struct goblin_error *error)
{
    int rc = 0;
    for (unsigned i = 0; rc >= 0 && i < 2 * GB_CBENCH_TOPOLOGIES; i++) {
        rc = draw_plot(directory,
                       &(struct cluster_plot){.rows = rows, .topology = i / 2, .reads = i % 2 == 1},
                       error);
    }
    return rc;
}
