/*
 * Reads input files into rows, choosing the parser by content. Then groups the rows into a table,
 * and computes each cell's median and its ratio to the base column.
 */
#include "bench/relative/relative.h"

#include "base/explain.h"
#include "base/macros.h"
#include "bench/util/median.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { ROWS_INITIAL_CAPACITY = 64, FILE_MAX_BYTES = 64 << 20 };

/* ---- rows ----------------------------------------------------------------------------------- */

void gb_relative_rows_fini(struct gb_relative_rows *rows)
{
    free(rows->items);
    *rows = (struct gb_relative_rows){};
}

int gb_relative_rows_add(struct gb_relative_rows *rows, const struct gb_relative_row *row,
                         struct goblin_error *error)
{
    if (rows->count == GB_RELATIVE_ROWS_MAX) {
        gb_explain_set(error, "more than %d measurements", GB_RELATIVE_ROWS_MAX);
        return -E2BIG;
    }
    if (rows->count == rows->capacity) {
        size_t capacity = rows->capacity ? 2 * rows->capacity : ROWS_INITIAL_CAPACITY;
        struct gb_relative_row *items = realloc(rows->items, capacity * sizeof(*items));
        if (!items) {
            gb_explain_set(error, "out of memory");
            return -ENOMEM;
        }
        rows->items = items;
        rows->capacity = capacity;
    }
    rows->items[rows->count++] = *row;
    return 0;
}

/* Reads a whole file into a new buffer, which the caller frees, also after an error. Returns -EFBIG
 * if the file reaches FILE_MAX_BYTES. */
static int read_whole_file(FILE *file, char **text, size_t *len)
{
    size_t capacity = 0;
    *text = NULL;
    *len = 0;
    do {
        if (*len == capacity) {
            capacity = capacity ? 2 * capacity : BUFSIZ;
            char *grown = capacity <= FILE_MAX_BYTES ? realloc(*text, capacity) : NULL;
            if (!grown) {
                return capacity <= FILE_MAX_BYTES ? -ENOMEM : -EFBIG;
            }
            *text = grown;
        }
        *len += fread(*text + *len, 1, capacity - *len, file);
    } while (!feof(file) && !ferror(file));
    return ferror(file) ? -EIO : 0;
}

/* Returns true if the text contains the column name "ops_sec", which marks a TSV report. Like the
 * CSV reader, it ignores case and accepts a space for the underscore. */
static bool mentions_ops_sec(const char *text, size_t len)
{
    const size_t name_len = strlen("ops_sec");
    for (size_t i = 0; i + name_len <= len; i++) {
        if (strncasecmp(text + i, "ops_sec", name_len) == 0 ||
            strncasecmp(text + i, "ops sec", name_len) == 0) {
            return true;
        }
    }
    return false;
}

/* Skips a UTF-8 byte-order mark and picks the parser: JSON if the text begins with '[', TSV if it
 * contains "ops_sec", and db_bench otherwise. */
static int parse_any_format(const char *text, size_t len, const char *path, unsigned source,
                            struct gb_relative_rows *rows, struct goblin_error *error)
{
    if (len >= 2 && (memcmp(text, "\xff\xfe", 2) == 0 || memcmp(text, "\xfe\xff", 2) == 0)) {
        return gb_explain_fail(error, -EBADMSG, "%s:1: the file is in UTF-16; save it as UTF-8",
                               path);
    }
    if (len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0) {
        text += 3;
        len -= 3;
    }
    size_t blank = 0;
    while (blank < len && strchr(" \t\r\n", text[blank]) && text[blank]) {
        blank++;
    }
    bool is_json = blank < len && text[blank] == '[';
    if (!is_json && mentions_ops_sec(text, len)) {
        return gb_relative_tsv(text, len, path, source, rows, error);
    }
    const char *slash = strrchr(path, '/');
    const char *name = slash ? slash + 1 : path;
    int rc;
    if (is_json) {
        rc = gb_relative_json(text, len, source, rows, error);
    } else {
        rc = gb_relative_dbbench(text, len, name, source, rows, error);
    }
    if (rc < 0) {
        gb_explain_wrap(error, "%s", path);
    }
    return rc;
}

int gb_relative_read_file(const char *path, unsigned source, struct gb_relative_rows *rows,
                          struct goblin_error *error)
{
    char *text = NULL;
    size_t len = 0;
    FILE *file = fopen(path, "re");
    int rc = file ? read_whole_file(file, &text, &len) : -errno;
    if (file) {
        fclose(file);
    }
    if (rc < 0) {
        gb_explain_set(error, "%s: %s", path, strerror(-rc));
        free(text);
        return rc;
    }
    rc = parse_any_format(text, len, path, source, rows, error);
    free(text);
    return rc;
}

/* ---- columns and lines ---------------------------------------------------------------------- */

/* Returns the index of the row's column, adding the column if it is new. Returns
 * GB_RELATIVE_COLUMNS_MAX if the table is full. */
static size_t find_or_add_column(struct gb_relative_table *table, const struct gb_relative_row *row)
{
    size_t i = 0;
    while (i < table->column_count && (table->columns[i].source != row->source ||
                                       strcmp(table->columns[i].engine, row->engine) != 0 ||
                                       strcmp(table->columns[i].version, row->version) != 0 ||
                                       strcmp(table->columns[i].build, row->build) != 0)) {
        i++;
    }
    if (i == table->column_count && i < GB_RELATIVE_COLUMNS_MAX) {
        table->columns[table->column_count++] = (struct gb_relative_column){.engine = row->engine,
                                                                            .version = row->version,
                                                                            .build = row->build,
                                                                            .source = row->source};
    }
    return i;
}

/* Returns the index of the row's line, adding the line if it is new. Returns GB_RELATIVE_LINES_MAX
 * if the table is full. */
static size_t find_or_add_line(struct gb_relative_table *table, const struct gb_relative_row *row)
{
    size_t i = 0;
    while (i < table->line_count && (strcmp(table->lines[i].workload, row->workload) != 0 ||
                                     strcmp(table->lines[i].step, row->step) != 0)) {
        i++;
    }
    if (i == table->line_count && i < GB_RELATIVE_LINES_MAX) {
        table->lines[table->line_count++] =
            (struct gb_relative_line){.workload = row->workload, .step = row->step};
    }
    return i;
}

/* Groups the lines by workload, by moving each line up to just after the last earlier line of its
 * workload. Workloads and steps stay in order of first appearance. */
static void group_lines(struct gb_relative_table *table)
{
    for (size_t i = 1; i < table->line_count; i++) {
        struct gb_relative_line line = table->lines[i];
        size_t to = i;
        for (size_t k = 0; k < i; k++) {
            to = strcmp(table->lines[k].workload, line.workload) == 0 ? k + 1 : to;
        }
        memmove(&table->lines[to + 1], &table->lines[to], (i - to) * sizeof(line));
        table->lines[to] = line;
    }
}

/* Labels each column with its engine and version. If another column has the same ones, the label
 * also gets the build (if they share a source) or the source's name (if they do not). */
static void label_columns(struct gb_relative_table *table, const char *const *sources)
{
    for (size_t i = 0; i < table->column_count; i++) {
        struct gb_relative_column *column = &table->columns[i];
        bool needs_build = false;
        bool needs_source = false;
        for (size_t k = 0; k < table->column_count; k++) {
            const struct gb_relative_column *other = &table->columns[k];
            if (k != i && strcmp(other->engine, column->engine) == 0 &&
                strcmp(other->version, column->version) == 0) {
                needs_build = needs_build || (other->source == column->source && column->build[0]);
                needs_source = needs_source || other->source != column->source;
            }
        }
        snprintf(column->label, sizeof(column->label), "%s%s%s%s%s%s%s%s", column->engine,
                 column->version[0] ? " " : "", column->version, needs_build ? " " : "",
                 needs_build ? column->build : "", needs_source ? " (" : "",
                 needs_source ? sources[column->source] : "", needs_source ? ")" : "");
    }
}

static int choose_base(struct gb_relative_table *table, const char *base,
                       struct goblin_error *error)
{
    for (size_t i = 0; i < table->column_count; i++) {
        if (base ? gb_has_prefix(table->columns[i].label, base) : table->columns[i].source == 0) {
            table->base = i;
            return 0;
        }
    }
    gb_explain_set(error, base ? "no column begins with \"%s\"" : "the base file holds nothing%s",
                   base ? base : " that is to be compared");
    return -ENOENT;
}

/* ---- medians -------------------------------------------------------------------------------- */

/* Computes a cell's median, minimum and maximum from the rows that belong to it. `numbers` is
 * scratch space for rows->count values. */
static void fill_cell(struct gb_relative_table *table, const struct gb_relative_rows *rows,
                      const char *engine, size_t line, size_t column, double *numbers)
{
    struct gb_relative_cell *cell = &table->cells[line][column];
    size_t count = 0;
    for (size_t i = 0; i < rows->count; i++) {
        const struct gb_relative_row *row = &rows->items[i];
        if ((!engine || strcmp(row->engine, engine) == 0) && find_or_add_line(table, row) == line &&
            find_or_add_column(table, row) == column) {
            numbers[count++] = row->qps;
        }
    }
    *cell = (struct gb_relative_cell){.count = (unsigned)count};
    if (count > 0) {
        cell->median = gb_median_sort(numbers, count);
        cell->min = numbers[0];
        cell->max = numbers[count - 1];
    }
}

/* Returns true if some step has a result both in the base column and in another column. */
static bool is_comparable(const struct gb_relative_table *table)
{
    for (size_t line = 0; line < table->line_count; line++) {
        for (size_t column = 0; column < table->column_count; column++) {
            if (column != table->base && gb_relative_ratio(table, line, column).known) {
                return true;
            }
        }
    }
    return false;
}

int gb_relative_table(struct gb_relative_table *table, const struct gb_relative_rows *rows,
                      const char *base, const char *engine, const char *const *sources,
                      struct goblin_error *error)
{
    table->column_count = 0;
    table->line_count = 0;
    /* Create all columns and lines first. The cells are filled after the lines are sorted. */
    for (size_t i = 0; i < rows->count; i++) {
        const struct gb_relative_row *row = &rows->items[i];
        if (engine && strcmp(row->engine, engine) != 0) {
            continue;
        }
        if (find_or_add_column(table, row) == GB_RELATIVE_COLUMNS_MAX ||
            find_or_add_line(table, row) == GB_RELATIVE_LINES_MAX) {
            gb_explain_set(error, "more than %d versions or %d steps", GB_RELATIVE_COLUMNS_MAX,
                           GB_RELATIVE_LINES_MAX);
            return -E2BIG;
        }
    }
    group_lines(table);
    label_columns(table, sources);
    int rc = choose_base(table, base, error);
    double *numbers = rc < 0 ? NULL : calloc(rows->count, sizeof(*numbers));
    if (rc == 0 && !numbers) {
        gb_explain_set(error, "out of memory");
        return -ENOMEM;
    }
    for (size_t line = 0; line < table->line_count && rc == 0; line++) {
        for (size_t column = 0; column < table->column_count; column++) {
            fill_cell(table, rows, engine, line, column, numbers);
        }
    }
    free(numbers);
    if (rc == 0 && !is_comparable(table)) {
        gb_explain_set(error, "no step was measured with both %s and another",
                       table->columns[table->base].label);
        rc = -ENOENT;
    }
    return rc;
}

struct gb_relative_ratio gb_relative_ratio(const struct gb_relative_table *table, size_t line,
                                           size_t column)
{
    const struct gb_relative_cell *cell = &table->cells[line][column];
    const struct gb_relative_cell *base = &table->cells[line][table->base];
    struct gb_relative_ratio ratio = {};
    if (cell->count == 0 || base->count == 0 || base->median <= 0) {
        return ratio;
    }
    ratio.known = true;
    ratio.median = cell->median / base->median;
    ratio.least = cell->min / base->median;
    ratio.most = cell->max / base->median;
    ratio.regressed = column != table->base && ratio.median < 1 - table->threshold;
    ratio.unclear =
        cell->count < 2 || base->count < 2 || (cell->max >= base->min && cell->min <= base->max);
    return ratio;
}

size_t gb_relative_regressions(const struct gb_relative_table *table)
{
    size_t count = 0;
    for (size_t line = 0; line < table->line_count; line++) {
        for (size_t column = 0; column < table->column_count; column++) {
            if (gb_relative_ratio(table, line, column).regressed) {
                count++;
            }
        }
    }
    return count;
}
