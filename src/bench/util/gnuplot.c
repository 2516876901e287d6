/* Writes gnuplot scripts and runs them: see gnuplot.h. */
#include "bench/util/gnuplot.h"

#include <errno.h>
#include <limits.h>
#include <stdarg.h>
#include <string.h>
#include <unistd.h>

#include "base/explain.h"
#include "bench/util/process.h"

static const char preamble[] = "set terminal svg size 900,540 font 'sans,13' background 'white'\n"
                               "set output '%s.svg'\n"
                               "set grid linecolor rgb '#dddddd'\n"
                               "set key below\n"
                               "set border 3\n"
                               "set tics nomirror\n";

__attribute__((format(printf, 3, 0))) static int write_script(const char *directory,
                                                              const char *name, const char *format,
                                                              va_list arguments)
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
