/*
 * The command `goblin-bench relative`: parses the flags, reads the input files and prints the
 * comparison. See relative.h.
 */
#include "bench/relative/relative.h"

#include "base/explain.h"
#include "bench/util/flags.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

enum { EXIT_REGRESSION = 3, DEFAULT_THRESHOLD = 5, PERCENT = 100 };

struct relative_options {
    const char *base;
    const char *engine;
    const char *out;
    double threshold; /* per cent */
    bool markdown;
};

static const struct gb_option relative_flags[] = {
    GB_OPTION_ROW(NAME, "base", relative_options, base, "TEXT",
                  "baseline column, by name prefix (default: the first column of the first file)"),
    GB_OPTION_ROW(NAME, "engine", relative_options, engine, "NAME", "only columns of this engine"),
    GB_OPTION_LIMITED(REAL, "threshold", relative_options, threshold, 0, 100, "PERCENT",
                      "slowdown in percent that counts as a regression (default: 5)"),
    GB_OPTION_ROW(FLAG, "markdown", relative_options, markdown, NULL, "print tables as Markdown"),
    GB_OPTION_ROW(NAME, "out", relative_options, out, "RESULTS",
                  "also write relative.md and the plots to this directory"),
    {.name = NULL},
};

static void print_help(void)
{
    printf("Usage: goblin-bench relative BASE[,MORE...] [NEW[,MORE...]...] [flags]\n\n"
           "Prints the throughput of each step relative to a baseline. Inputs are JSON files\n"
           "from goblin-bench kv, db_bench output, or RocksDB's report.tsv and summary.tsv.\n"
           "Within one argument (a file, or comma-separated files), measurements of the same\n"
           "engine, version, build, step and thread count are repetitions: their median, minimum\n"
           "and maximum are shown.\n\n"
           "Flags:\n");
    gb_flags_help(relative_flags, stdout);
    printf("\n"
           "Exit codes: 0 success, 1 error, 2 usage error, 3 regression.\n");
}

/* Reads the comma-separated files of one argument, which it modifies. */
static int read_source(char *argument, unsigned source, struct gb_relative_rows *rows,
                       struct goblin_error *error)
{
    char *rest = NULL;
    int rc = 0;
    for (char *path = strtok_r(argument, ",", &rest); path && rc == 0;
         path = strtok_r(NULL, ",", &rest)) {
        rc = gb_relative_read_file(path, source, rows, error);
    }
    return rc;
}

static int read_sources(int argc, char **argv, const char **names, struct gb_relative_rows *rows,
                        struct goblin_error *error)
{
    int rc = 0;
    for (int i = 0; i < argc && rc == 0; i++) {
        char *argument = strdup(argv[i]);
        if (!argument) {
            gb_explain_set(error, "out of memory");
            return -ENOMEM;
        }
        names[i] = argv[i];
        rc = read_source(argument, (unsigned)i, rows, error);
        free(argument);
    }
    return rc;
}

/* Builds and prints the table. Returns 0, EXIT_REGRESSION if any step regressed, or a negative
 * errno. */
static int compare_versions(const struct relative_options *options,
                            const struct gb_relative_rows *rows, const char *const *names,
                            struct goblin_error *error)
{
    struct gb_relative_table *table = calloc(1, sizeof(*table));
    if (!table) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    table->threshold = options->threshold / PERCENT;
    int rc = gb_relative_table(table, rows, options->base, options->engine, names, error);
    if (rc == 0) {
        if (options->markdown) {
            gb_relative_print_markdown(table, stdout);
        } else {
            gb_relative_print_text(table, stdout);
        }
        rc = options->out ? gb_relative_write(table, options->out, error) : 0;
        rc = rc < 0 ? rc : 0;
    }
    if (rc == 0 && gb_relative_regressions(table) > 0) {
        rc = EXIT_REGRESSION;
    }
    free(table);
    return rc;
}

static int read_and_compare(const struct relative_options *options, int argc, char **argv,
                            struct goblin_error *error)
{
    const char *names[GB_RELATIVE_SOURCES_MAX] = {NULL};
    struct gb_relative_rows rows = {};
    int rc = read_sources(argc, argv, names, &rows, error);
    if (rc >= 0) {
        rc = compare_versions(options, &rows, names, error);
    }
    gb_relative_rows_fini(&rows);
    return rc;
}

int gb_cmd_relative(int argc, char **argv)
{
    struct relative_options options = {.threshold = DEFAULT_THRESHOLD};
    struct goblin_error error = {};
    int first = argc;
    int status = 2;
    int rc = gb_flags_parse_bare(relative_flags, &options, argc, argv, &first, &error);
    if (rc == 1) {
        print_help();
        return 0;
    }
    if (rc == 0 && (first == argc || argc - first > GB_RELATIVE_SOURCES_MAX)) {
        gb_explain_set(&error, "name 1 to %d files; see relative --help", GB_RELATIVE_SOURCES_MAX);
        rc = -EINVAL;
    }
    if (rc == 0) {
        status = 1;
        rc = read_and_compare(&options, argc - first, argv + first, &error);
    }
    if (rc < 0) {
        fprintf(stderr, "goblin-bench relative: %s\n",
                error.text[0] ? error.text : goblin_strerror(rc));
        return status;
    }
    return rc;
}
