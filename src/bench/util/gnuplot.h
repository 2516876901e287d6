/* Draws plots with the gnuplot program, if it is installed. */
#ifndef GB_BENCH_GNUPLOT_H
#define GB_BENCH_GNUPLOT_H

#include <stdbool.h>
#include <stdio.h>

#include "bench/util/histogram.h"
#include "goblin/error.h"

/*
 * Writes the script <directory>/<name>.gp and runs it in that directory. The script selects SVG
 * output to <name>.svg and continues with the commands, formatted as by printf. It is kept so that
 * the plot can be redrawn. Returns 1 if the plot was drawn, or 0 if gnuplot is not installed.
 *
 * Errors: the errno of writing the script; -EIO if gnuplot rejects the commands.
 */
__attribute__((format(printf, 4, 5))) int gb_gnuplot_draw(const char *directory, const char *name,
                                                          struct goblin_error *error,
                                                          const char *format, ...);

/* Writes the rows of a data block and ends it. Each row has a latency in microseconds and the
 * fraction of `times_ns` that is longer. */
void gb_gnuplot_write_ccdf(FILE *file, const struct gb_histogram *times_ns);

/* Returns whether <directory>/<name>.svg exists. */
bool gb_gnuplot_is_drawn(const char *directory, const char *name);

/* Writes a Markdown link to the plot `name`, if it was drawn. */
void gb_gnuplot_write_link(FILE *file, const char *directory, const char *name, const char *title);

#endif
