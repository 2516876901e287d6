/*
 * Parses the tables that RocksDB's scripts write. benchmark.sh writes report.tsv, with comments, a
 * header and a row for each test. benchmark_compare.sh merges the reports of several builds into
 * summary.tsv. That file first lists the path of each build's report.tsv. Then, for each test, it
 * has a group: the header, and one row for each build in the order of the list.
 */
#include "bench/relative/relative.h"

#include "base/explain.h"
#include "bench/util/csv.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

struct tsv_report {
    struct gb_csv csv;
    struct gb_relative_rows *rows;
    unsigned source;
    int width; /* columns of the header; 0 before the first header */
    int ops;   /* column indexes of ops_sec and of the next three fields */
    int test;
    int version;
    int githash;
    bool is_summary;
    /* Names of the builds that a summary lists. */
    char builds[GB_RELATIVE_COLUMNS_MAX][GB_RELATIVE_NAME];
    size_t build_count;
    size_t position; /* rows since the last header */
};

/* Handles a line before the first header. If it is a path "DIR/BUILD/report.tsv", records BUILD as
 * the name of the next build. A repeated name is replaced by the build's number. */
static int parse_build_path(struct tsv_report *report, struct goblin_error *error)
{
    static const char ending[] = "/report.tsv";
    const char *path = report->csv.fields[report->csv.used - 1];
    size_t len = strlen(path);
    if (len < strlen(ending) || strcmp(path + len - strlen(ending), ending) != 0) {
        return 0;
    }
    if (report->build_count == GB_RELATIVE_COLUMNS_MAX) {
        return gb_csv_fail(&report->csv, error, "more than %d builds", GB_RELATIVE_COLUMNS_MAX);
    }
    len -= strlen(ending);
    const char *slash = memrchr(path, '/', len);
    const char *name = slash ? slash + 1 : path;
    char *build = report->builds[report->build_count];
    (void)snprintf(build, GB_RELATIVE_NAME, "%.*s", (int)(path + len - name), name);
    for (size_t i = 0; i < report->build_count; i++) {
        if (strcmp(report->builds[i], build) == 0) {
            (void)snprintf(build, GB_RELATIVE_NAME, "#%zu", report->build_count + 1);
        }
    }
    report->build_count++;
    report->is_summary = true;
    return 0;
}

/* Ends the group of rows under a header. In a summary only a row's position identifies its build,
 * so this fails unless the group has one row for each build. */
static int end_group(struct tsv_report *report, struct goblin_error *error)
{
    size_t rows = report->position;
    report->position = 0;
    if (report->build_count > 0 && report->width > 0 && rows != report->build_count) {
        return gb_csv_fail(
            &report->csv, error,
            "the test above has %zu rows for %zu builds; compare their report.tsv files instead",
            rows, report->build_count);
    }
    return 0;
}

static int parse_header(struct tsv_report *report, struct goblin_error *error)
{
    struct gb_csv *csv = &report->csv;
    int rc = end_group(report, error);
    report->width = csv->used;
    report->ops = gb_csv_column(csv, "ops_sec");
    report->test = gb_csv_column(csv, "test");
    report->version = gb_csv_column(csv, "version");
    report->githash = gb_csv_column(csv, "githash");
    gb_csv_begin_table(csv);
    if (rc == 0 && (report->ops < 0 || report->test < 0 || report->version < 0)) {
        return gb_csv_fail(csv, error,
                           "the header needs one column each of ops_sec, test and version");
    }
    return rc;
}

/* Parses the ops_sec field. Exactly three decimals are rejected, because "12.345" may mean twelve
 * thousand. */
static int read_rate(const struct tsv_report *report, double *rate, struct goblin_error *error)
{
    const char *text = report->csv.fields[report->ops];
    const char *point = strchr(text, '.');
    char *end = NULL;
    *rate = strtod(text, &end);
    if (!isdigit((unsigned char)text[0]) || *end != '\0' || !isfinite(*rate) ||
        (point && strlen(point + 1) == 3)) {
        return gb_csv_fail(&report->csv, error, "ops_sec \"%.32s\" is not a number in plain digits",
                           text);
    }
    return 0;
}

/* Adds the current row as a measurement. A failed test is skipped with a warning, but still
 * occupies its position in the group. */
static int parse_result_row(struct tsv_report *report, struct goblin_error *error)
{
    const struct gb_csv *csv = &report->csv;
    struct gb_relative_row row = {
        .engine = "rocksdb", .workload = GB_RELATIVE_DBBENCH, .source = report->source};
    size_t position = report->position++;
    if (gb_csv_column(csv, "failed") != GB_CSV_ABSENT) {
        (void)fprintf(stderr, "%s:%llu: a failed test is left out\n", csv->name,
                      (unsigned long long)csv->line);
        return 0;
    }
    int rc = gb_csv_check_width(csv, report->width, error);
    if (rc >= 0) {
        rc = read_rate(report, &row.qps, error);
    }
    if (rc < 0) {
        return rc;
    }
    const char *test = csv->fields[report->test];
    if (strcspn(test, ".") == 0) {
        return gb_csv_fail(csv, error, "the test has no name");
    }
    gb_relative_step_name(row.step, test, false);
    (void)snprintf(row.version, sizeof(row.version), "%s", csv->fields[report->version]);
    /* Name the build from the summary's list, or else by its position in a summary, or else by its
     * Git hash. */
    if (position < report->build_count) {
        memcpy(row.build, report->builds[position], sizeof(row.build));
    } else if (report->is_summary) {
        (void)snprintf(row.build, sizeof(row.build), "#%zu", position + 1);
    } else if (report->githash >= 0) {
        (void)snprintf(row.build, sizeof(row.build), "%s", csv->fields[report->githash]);
    }
    return gb_relative_rows_add(report->rows, &row, error);
}

/* Handles the current line as a comment, a header, the path of a build or a result. */
static int parse_line(struct tsv_report *report, struct goblin_error *error)
{
    const struct gb_csv *csv = &report->csv;
    if (csv->is_comment) {
        return 0;
    }
    if (csv->filled > 1 && gb_csv_column(csv, "ops_sec") != GB_CSV_ABSENT) {
        return parse_header(report, error);
    }
    if (report->width == 0) {
        return parse_build_path(report, error);
    }
    return parse_result_row(report, error);
}

int gb_relative_tsv(const char *text, size_t len, const char *path, unsigned source,
                    struct gb_relative_rows *rows, struct goblin_error *error)
{
    const char *slash = strrchr(path, '/');
    struct tsv_report report = {.rows = rows,
                                .source = source,
                                .is_summary = strcasestr(slash ? slash : path, "summary") != NULL};
    size_t before = rows->count;
    FILE *file = fmemopen((void *)(uintptr_t)text, len, "r");
    if (!file) {
        return gb_explain_fail(error, -ENOMEM, "%s: out of memory", path);
    }
    gb_csv_init(&report.csv, file, path);
    int rc = 0;
    while (rc == 0) {
        rc = gb_csv_next(&report.csv, error);
        if (rc <= 0) {
            break;
        }
        rc = parse_line(&report, error);
    }
    if (rc >= 0) {
        rc = end_group(&report, error);
    }
    if (rc == 0 && rows->count == before) {
        rc = gb_csv_fail(&report.csv, error,
                         "no results under a header with ops_sec, test and version");
    }
    gb_csv_fini(&report.csv);
    (void)fclose(file);
    return rc == -EINVAL ? -EBADMSG : rc;
}
