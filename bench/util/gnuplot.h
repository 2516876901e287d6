/*
 * Draws the plots of the benchmark reports as SVG files, with the gnuplot program. If gnuplot is
 * not installed, a report simply has no plots.
 *
 * The caller writes the gnuplot commands, and this module gives all plots the same colours and form
 * of title. For that, the caller describes the plot in a *legend*. The legend has one *series* for
 * each engine or server, with one number, its *figure*, such as a throughput. A series is one of
 * three kinds:
 * - Goblin, in one of its configurations;
 * - a *peer*: another product, measured with the same resources;
 * - a *limit*: a reference that is no fair competitor, such as the raw drive, another build of
 *   Goblin, or a product that was given more resources. Limits are grey.
 *
 * For example, with the figures 900 for "goblin" and 600 for the best peer "nginx", the title is
 * 'get: goblin 900 MiB/s, 1.50 times that of nginx'.
 */
#ifndef GB_BENCH_GNUPLOT_H
#define GB_BENCH_GNUPLOT_H

#include <stdio.h>

#include "bench/util/histogram.h"
#include "goblin/error.h"

/* GB_GNUPLOT_TEXT is the size of the buffers in which the functions below return text. */
enum { GB_GNUPLOT_SERIES_MAX = 16, GB_GNUPLOT_TEXT = 2048 };

/* The engines or servers in a plot, each with the figure by which the title compares them. */
struct gb_gnuplot_legend {
    const char *subject; /* begins the title, as in "Replay" */
    const char *unit;    /* of the figures */
    bool is_cost;        /* a lower figure is better */
    size_t count;
    struct gb_gnuplot_series {
        const char *name; /* a name that begins with "goblin" marks a series of Goblin */
        double figure;    /* 0: not measured */
        bool is_limit;    /* the series is a limit, not a peer */
    } series[GB_GNUPLOT_SERIES_MAX];
};

/* Returns `text`, with commands that give linetype i + 1 the colour of series i. Goblin is green in
 * every plot, its other configurations have shades of green, and nothing else does. */
const char *gb_gnuplot_colours(char text[GB_GNUPLOT_TEXT], const struct gb_gnuplot_legend *legend);

/* Returns Goblin's figure over that of the best peer, or of the best limit if there is no peer.
 * Returns 0 if either side has no figure. */
double gb_gnuplot_ratio(const struct gb_gnuplot_legend *legend);

/* Returns `text`, with a quoted title: the subject, and that ratio unless it is 0. */
const char *gb_gnuplot_title(char text[GB_GNUPLOT_TEXT], const struct gb_gnuplot_legend *legend);

/*
 * Writes the script <directory>/<name>.gp and runs it in that directory. The script selects SVG
 * output to <name>.svg and continues with the commands, formatted as by printf. It is kept so that
 * the plot can be redrawn. Returns 1 if the plot was drawn, or 0 if gnuplot is not installed.
 *
 * Errors: the errno of writing the script; -EIO if gnuplot rejects the commands.
 */
[[gnu::format(printf, 4, 5)]] int gb_gnuplot_draw(const char *directory, const char *name,
                                                  struct goblin_error *error, const char *format,
                                                  ...);

/* Writes the complementary cumulative distribution of the histogram as the rows of a gnuplot data
 * block, and ends the block. Each row has a latency in microseconds and the fraction of `times_ns`
 * that is longer. */
void gb_gnuplot_write_ccdf(FILE *file, const struct gb_histogram *times_ns);

/* Returns whether <directory>/<name>.svg exists. */
bool gb_gnuplot_is_drawn(const char *directory, const char *name);

/* Writes a Markdown link to the plot `name`, if it was drawn. */
void gb_gnuplot_write_link(FILE *file, const char *directory, const char *name, const char *title);

#endif
