/* Draws plots with the gnuplot program, if it is installed. */
#ifndef GB_BENCH_GNUPLOT_H
#define GB_BENCH_GNUPLOT_H

#include "goblin/error.h"

/*
 * Writes the script <directory>/<name>.gp and runs it in that directory. The script selects SVG
 * output to <name>.svg and continues with `commands`. It is kept so that the plot can be redrawn.
 * Returns 1 if the plot was drawn, or 0 if gnuplot is not installed.
 *
 * Errors: the errno of writing the script; -EIO if gnuplot rejects the commands.
 */
int gb_gnuplot_draw(const char *directory, const char *name, const char *commands,
                    struct goblin_error *error);

#endif
