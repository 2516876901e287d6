/*
 * goblin-bench relative: shows the throughput of each version of an engine as a multiple of a base
 * version's, in the style of the comparisons published for RocksDB releases. It runs no benchmark,
 * but reads the output of goblin-bench kv or db_bench.
 *
 * Each measurement in the input is a *row*. The rows are grouped into a table, with a *column* for
 * each version and a *line* for each step (such as fillseq) of a workload. A *source* is one
 * argument of the command: a file or a comma-separated list of files.
 *
 *     relative_json.c    parses the JSON of goblin-bench kv
 *     relative_dbbench.c parses the output of db_bench
 *     relative_tsv.c     parses the report.tsv and summary.tsv of RocksDB's scripts
 *     relative_table.c   detects a file's format, and builds the table from the rows
 *     relative_report.c  writes the table as text, Markdown and plots
 *     relative.c         the command
 */
#ifndef GB_BENCH_RELATIVE_H
#define GB_BENCH_RELATIVE_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "goblin/error.h"

enum {
    GB_RELATIVE_NAME = 64,
    GB_RELATIVE_COLUMNS_MAX = 32,
    GB_RELATIVE_LINES_MAX = 256,
    GB_RELATIVE_ROWS_MAX = 1 << 16,
    GB_RELATIVE_SOURCES_MAX = 32,
};

#define GB_RELATIVE_DBBENCH "db_bench" /* the workload name of all db_bench results */

/* One measurement of one step. */
struct gb_relative_row {
    char engine[GB_RELATIVE_NAME];
    char version[GB_RELATIVE_NAME];
    char build[GB_RELATIVE_NAME]; /* distinguishes builds of the same version; may be empty */
    char workload[GB_RELATIVE_NAME];
    char step[GB_RELATIVE_NAME];
    double qps;
    unsigned source; /* index of the argument that named its file */
};

/* A growing array of rows, which starts zeroed. Owns: free it with gb_relative_rows_fini. */
struct gb_relative_rows {
    struct gb_relative_row *items;
    size_t count;
    size_t capacity;
};

void gb_relative_rows_fini(struct gb_relative_rows *rows);

/* Appends a copy of `row`. Errors: -ENOMEM; -E2BIG beyond GB_RELATIVE_ROWS_MAX rows. */
int gb_relative_rows_add(struct gb_relative_rows *rows, const struct gb_relative_row *row,
                         struct goblin_error *error);

/* ---- parsers, which append to `rows`; `text` needs no terminating NUL ----------------------- */

/* Parses a JSON array of flat objects, each with at least engine, workload, step and qps. Unknown
 * members may hold any value. Errors: -EBADMSG, with the line number in the message. */
int gb_relative_json(const char *text, size_t len, unsigned source, struct gb_relative_rows *rows,
                     struct goblin_error *error);

/* Parses the output of RocksDB's or LevelDB's db_bench. `name` is the file's name: "revrange" in it
 * means that range scans ran backwards, and ".tN" gives the number of threads. Errors: -EBADMSG if
 * the text has no result. */
int gb_relative_dbbench(const char *text, size_t len, const char *name, unsigned source,
                        struct gb_relative_rows *rows, struct goblin_error *error);

/* Parses a report.tsv or summary.tsv. Errors: -EBADMSG with the message "path:line: cause". */
int gb_relative_tsv(const char *text, size_t len, const char *path, unsigned source,
                    struct gb_relative_rows *rows, struct goblin_error *error);

/* Converts the name of a db_bench test to a step name: the name that goblin-bench kv uses, followed
 * by the parameters that differ from kv's defaults. For example, "readwhilewriting.t32.s0" becomes
 * "readww.t32". `reverse` means that range scans ran backwards. */
void gb_relative_step_name(char step[GB_RELATIVE_NAME], const char *test, bool reverse);

/* Reads a file in any of the formats above, which it detects from the content. */
int gb_relative_read_file(const char *path, unsigned source, struct gb_relative_rows *rows,
                          struct goblin_error *error);

/* ---- the table ------------------------------------------------------------------------------ */

/* One build of one version of an engine, from one source. */
struct gb_relative_column {
    /* Engine and version, plus build and source if needed to make it unique. */
    char label[4 * GB_RELATIVE_NAME];
    const char *engine;
    const char *version;
    const char *build;
    unsigned source;
};

struct gb_relative_line {
    const char *workload;
    const char *step;
};

struct gb_relative_cell {
    unsigned count; /* number of measurements; 0: the cell is empty */
    double median;  /* in operations a second, as are `min` and `max` */
    double min;
    double max;
};

/* The table of results. Its strings point into the rows, which must outlive it. */
struct gb_relative_table {
    struct gb_relative_column columns[GB_RELATIVE_COLUMNS_MAX];
    size_t column_count;
    struct gb_relative_line lines[GB_RELATIVE_LINES_MAX];
    size_t line_count;
    struct gb_relative_cell cells[GB_RELATIVE_LINES_MAX][GB_RELATIVE_COLUMNS_MAX];
    size_t base;      /* the column that the others are divided by */
    double threshold; /* a fraction; a ratio below 1 - threshold is a regression */
};

/*
 * Builds the table from `rows`; the caller sets table->threshold. The base is the first column
 * whose label begins with `base` or, if that is NULL, the first column of source 0. If `engine` is
 * not NULL, rows of other engines are ignored. `sources` holds the names of the sources, for
 * labels.
 *
 * Errors, with a message: -ENOMEM; -E2BIG for too many columns or lines; -ENOENT if there is no
 * such base or nothing to compare with it.
 */
int gb_relative_table(struct gb_relative_table *table, const struct gb_relative_rows *rows,
                      const char *base, const char *engine, const char *const *sources,
                      struct goblin_error *error);

/* A cell's throughput relative to the base column's cell in the same line. `known` is false, and
 * all else 0, if either cell is empty or the base's median is 0. */
struct gb_relative_ratio {
    bool known;
    double median; /* the cell's median / the base's median */
    double least;  /* the cell's minimum / the base's median; `most` is the same for its maximum */
    double most;
    bool regressed; /* `median` is below 1 - threshold */
    bool unclear; /* may be noise: the two cells' ranges overlap, or one has a single measurement */
};

struct gb_relative_ratio gb_relative_ratio(const struct gb_relative_table *table, size_t line,
                                           size_t column);

/* Returns the number of cells that are regressions. */
size_t gb_relative_regressions(const struct gb_relative_table *table);

/* ---- reports -------------------------------------------------------------------------------- */

void gb_relative_print_text(const struct gb_relative_table *table, FILE *out);
void gb_relative_print_markdown(const struct gb_relative_table *table, FILE *out);

/* Writes relative.md to `directory`, and relative_<workload>.dat for each workload. If gnuplot is
 * installed, it also draws relative_<workload>.svg. */
int gb_relative_write(const struct gb_relative_table *table, const char *directory,
                      struct goblin_error *error);

/* Runs the command; argv[0] is "relative". Returns the exit code. */
int gb_cmd_relative(int argc, char **argv);

#endif
