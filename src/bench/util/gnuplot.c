/* Writes gnuplot scripts and runs them: see gnuplot.h. */
#include "bench/util/gnuplot.h"

#include <errno.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "base/explain.h"
#include "bench/util/process.h"

static const char preamble[] = "set terminal svg size 900,540 font 'sans,13' background 'white'\n"
                               "set output '%s.svg'\n"
                               "set grid linecolor rgb '#dddddd'\n"
                               "set key below\n"
                               "set border 3\n"
                               "set tics nomirror\n";

static int write_script(const char *directory, const char *name, const char *commands)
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
    (void)fputs(commands, file);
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

int gb_gnuplot_draw(const char *directory, const char *name, const char *commands,
                    struct goblin_error *error)
{
    int result = write_script(directory, name, commands);
    if (result == 0) {
        result = run_script(directory, name);
    }
    if (result < 0) {
        gb_explain_set(error, "plot %s/%s: %s", directory, name, strerror(-result));
    }
    return result;
}
