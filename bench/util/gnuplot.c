/*
 * Draws the plots of all benchmarks with the gnuplot program, in one style. gb_gnuplot_draw writes
 * a common preamble and the caller's commands to NAME.gp, and runs that script to get NAME.svg. It
 * is not an error if gnuplot is not installed.
 *
 * The colours and the title come from a *legend*, which lists the *series* of a plot. A series is
 * one measured system with one *figure*, such as its throughput; 0 means that it was not measured.
 * There are three kinds:
 * - Goblin's series have names that begin with "goblin", and are green.
 * - A *peer* is a competitor, and gets another colour.
 * - A *limit* is only a reference, such as the bare device or a system with more resources. It is
 *   grey.
 *
 * The title compares Goblin with the best peer, as in "Replay: goblin 900 MiB/s, 1.50 times that of
 * rocksdb". gnuplot.h describes the calls.
 */
#include "bench/util/gnuplot.h"

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/process.h"

static const char preamble[] =
    "set terminal svg size 900,540 font 'sans,13' background 'white' noenhanced\n"
    "set output '%s.svg'\n"
    "set grid linecolor rgb '#dddddd'\n"
    "set key below Left reverse height 1\n"
    "set border 3\n"
    "set tics nomirror\n";

static bool is_goblin(const struct gb_gnuplot_series *series)
{
    return gb_has_prefix(series->name, "goblin");
}

/* Returns the series "goblin", or else the first of Goblin's, or NULL. */
static const struct gb_gnuplot_series *find_goblin(const struct gb_gnuplot_legend *legend)
{
    const struct gb_gnuplot_series *found = NULL;
    for (const struct gb_gnuplot_series *at = legend->series; at < legend->series + legend->count;
         at++) {
        if (is_goblin(at) && (found == NULL || strcmp(at->name, "goblin") == 0)) {
            found = at;
        }
    }
    return found;
}

const char *gb_gnuplot_colours(char text[GB_GNUPLOT_TEXT], const struct gb_gnuplot_legend *legend)
{
    static const char *const shades[] = {"8fd175", "00472f", "b5cc18"};
    static const char *const others[] = {"d55e00", "0072b2", "cc79a7", "e69f00", "56b4e9",
                                         "7b3294", "8c510a", "b2182b", "000080"};
    static const char *const greys[] = {"999999", "444444", "c4c4c4", "6e6e6e"};
    const struct gb_gnuplot_series *goblin = find_goblin(legend);
    size_t shade = 0;
    size_t other = 0;
    size_t grey = 0;
    size_t len = 0;
    text[0] = '\0';
    for (size_t i = 0; i < legend->count; i++) {
        const struct gb_gnuplot_series *series = &legend->series[i];
        const char *colour = "009e73"; /* the green of Goblin's main series */
        if (!is_goblin(series)) {
            colour = series->is_limit ? greys[grey++ % GB_ARRAY_LEN(greys)]
                                      : others[other++ % GB_ARRAY_LEN(others)];
        } else if (series != goblin) {
            colour = shades[shade++ % GB_ARRAY_LEN(shades)];
        }
        len += (size_t)snprintf(text + len, GB_GNUPLOT_TEXT - len,
                                "set linetype %zu linecolor rgb '#%s'\n", i + 1, colour);
    }
    return text;
}

/* Returns the best peer, or else the best limit, or NULL if none has a figure. The best figure is
 * the lowest if the legend `is_cost`, and otherwise the highest. */
static const struct gb_gnuplot_series *find_peer(const struct gb_gnuplot_legend *legend)
{
    const struct gb_gnuplot_series *best[2] = {NULL, NULL}; /* indexed by is_limit */
    for (const struct gb_gnuplot_series *at = legend->series; at < legend->series + legend->count;
         at++) {
        const struct gb_gnuplot_series *other = best[at->is_limit];
        if (!is_goblin(at) && at->figure > 0 &&
            (other == NULL || (at->figure < other->figure) == legend->is_cost)) {
            best[at->is_limit] = at;
        }
    }
    return best[false] != NULL ? best[false] : best[true];
}

double gb_gnuplot_ratio(const struct gb_gnuplot_legend *legend)
{
    const struct gb_gnuplot_series *goblin = find_goblin(legend);
    const struct gb_gnuplot_series *peer = find_peer(legend);
    return goblin != NULL && peer != NULL ? goblin->figure / peer->figure : 0;
}

/* Returns the decimals for three significant digits, but at most nine. */
static int decimals(double figure)
{
    int count = 0;
    for (; count < 9 && figure < 100; count++) {
        figure *= 10;
    }
    return count;
}

const char *gb_gnuplot_title(char text[GB_GNUPLOT_TEXT], const struct gb_gnuplot_legend *legend)
{
    const struct gb_gnuplot_series *goblin = find_goblin(legend);
    const struct gb_gnuplot_series *peer = find_peer(legend);
    if (goblin == NULL || goblin->figure <= 0 || peer == NULL) {
        (void)snprintf(text, GB_GNUPLOT_TEXT, "'%s'", legend->subject);
    } else {
        double ratio = goblin->figure / peer->figure;
        (void)snprintf(text, GB_GNUPLOT_TEXT, "'%s: %s %.*f %s, %.*f times that of %s'",
                       legend->subject, goblin->name, decimals(goblin->figure), goblin->figure,
                       legend->unit, ratio < 0.1 ? decimals(ratio) - 1 : 2, ratio, peer->name);
    }
    /* Names may come from a file. Remove quotes and newlines between the outer quotes, because they
     * would end the gnuplot string or its line. */
    for (char *at = text + 1; at[0] != '\0' && at[1] != '\0'; at++) {
        if (*at == '\'' || *at == '\n') {
            *at = ' ';
        }
    }
    return text;
}

[[gnu::format(printf, 3, 0)]] static int write_script(const char *directory, const char *name,
                                                      const char *format, va_list arguments)
{
    char path[PATH_MAX];
    int len = snprintf(path, sizeof(path), "%s/%s.gp", directory, name);
    if (len < 0 || (size_t)len >= sizeof(path)) {
        return -ENAMETOOLONG;
    }
    FILE *file = fopen(path, "we");
    if (file == NULL) {
        return -errno;
    }
    (void)fprintf(file, preamble, name);
    (void)vfprintf(file, format, arguments);
    bool is_bad = ferror(file) != 0;
    return fclose(file) != 0 || is_bad ? -EIO : 0;
}

/* Runs <name>.gp in `directory`. Returns 1 on success, 0 if gnuplot is not installed, or a negative
 * errno. */
static int run_script(const char *directory, const char *name)
{
    char program[] = "gnuplot";
    char script[NAME_MAX];
    (void)snprintf(script, sizeof(script), "%s.gp", name);
    char *arguments[] = {program, script, NULL};
    int rc = gb_process_run(
        &(struct gb_process){.arguments = arguments, .dir = directory, .in = GB_PROCESS_DEV_NULL});
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    return rc == 0 ? 1 : -EIO;
}

int gb_gnuplot_draw(const char *directory, const char *name, struct goblin_error *error,
                    const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    int result = write_script(directory, name, format, arguments);
    va_end(arguments);
    if (result == 0) {
        result = run_script(directory, name);
    }
    if (result < 0) {
        gb_explain_set(error, "plot %s/%s: %s", directory, name, strerror(-result));
    }
    return result;
}

void gb_gnuplot_write_ccdf(FILE *file, const struct gb_histogram *times_ns)
{
    uint32_t cursor = 0;
    double value = 0;
    double share = 0;
    while (gb_histogram_next(times_ns, &cursor, &value, &share)) {
        (void)fprintf(file, "%.3f %.8f\n", value / 1e3, 1 - share);
    }
    (void)fprintf(file, "\n\n");
}

bool gb_gnuplot_is_drawn(const char *directory, const char *name)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s.svg", directory, name);
    return access(path, R_OK) == 0;
}

void gb_gnuplot_write_link(FILE *file, const char *directory, const char *name, const char *title)
{
    if (gb_gnuplot_is_drawn(directory, name)) {
        (void)fprintf(file, "\n![%s](%s.svg)\n", title, name);
    }
}
