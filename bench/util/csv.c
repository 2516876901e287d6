/* Reads text tables: see csv.h. A row is read into `raw`, then split and unquoted into `text`. */
#include "bench/util/csv.h"

#include "base/explain.h"
#include "base/macros.h"

#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdckdint.h>
#include <stdlib.h>
#include <string.h>

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

enum { INITIAL_CAPACITY_BYTES = 256 };

void gb_csv_init(struct gb_csv *csv, FILE *file, const char *name)
{
    *csv = (struct gb_csv){.file = file, .name = name};
}

void gb_csv_fini(struct gb_csv *csv)
{
    free(csv->raw);
    free(csv->text);
    csv->raw = NULL;
    csv->text = NULL;
}

void gb_csv_begin_table(struct gb_csv *csv)
{
    csv->in_table = true;
}

int gb_csv_fail(const struct gb_csv *csv, struct goblin_error *error, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    gb_explain_vset(error, format, arguments);
    va_end(arguments);
    gb_explain_wrap(error, "%s:%llu", csv->name, (unsigned long long)csv->line);
    gb_explain_scrub(error);
    return -EINVAL;
}

/* ---- lines --------------------------------------------------------------------------------- */

/* Doubles the capacity of both row buffers, up to GB_CSV_ROW_MAX_BYTES. */
static int grow_buffers(struct gb_csv *csv, struct goblin_error *error)
{
    size_t capacity = csv->capacity == 0 ? INITIAL_CAPACITY_BYTES : 2 * csv->capacity;
    if (capacity > GB_CSV_ROW_MAX_BYTES) {
        return gb_csv_fail(csv, error, "the row is longer than 64 MiB");
    }
    char *raw = realloc(csv->raw, capacity);
    csv->raw = raw != NULL ? raw : csv->raw;
    char *text = realloc(csv->text, capacity);
    csv->text = text != NULL ? text : csv->text;
    if (raw == NULL || text == NULL) {
        (void)gb_csv_fail(csv, error, "not enough memory");
        return -ENOMEM;
    }
    csv->capacity = capacity;
    return 0;
}

/* Reports a NUL byte in the input, with a hint if the row begins with a UTF-16 byte-order mark. */
static int reject_binary(struct gb_csv *csv, struct goblin_error *error)
{
    bool is_utf16 = csv->raw_len >= 2 &&
                    (memcmp(csv->raw, "\xff\xfe", 2) == 0 || memcmp(csv->raw, "\xfe\xff", 2) == 0);
    return gb_csv_fail(csv, error, "%s",
                       is_utf16 ? "the file is in UTF-16; save it as UTF-8"
                                : "not a line of text: it holds a NUL byte");
}

/* Appends the next line to `raw`, without its line end, and leaves space for one more byte. Returns
 * 1, 0 at the end of the file, or a negative errno. */
static int read_line(struct gb_csv *csv, struct goblin_error *error)
{
    size_t before = csv->raw_len;
    int c;
    for (;;) {
        int rc = csv->raw_len + 2 > csv->capacity ? grow_buffers(csv, error) : 0;
        if (rc < 0) {
            return rc;
        }
        c = getc_unlocked(csv->file);
        if (c == EOF || c == '\n' || c == '\r') {
            break;
        }
        if (c == '\0') {
            return reject_binary(csv, error);
        }
        csv->raw[csv->raw_len++] = (char)c;
    }
    csv->raw[csv->raw_len] = '\0';
    csv->has_newline = c != EOF;
    csv->lines_read++;
    /* Treat CRLF as one line end. */
    if (c == '\r') {
        c = getc_unlocked(csv->file);
        if (c != '\n') {
            (void)ungetc(c, csv->file);
        }
    }
    if (c == EOF && ferror(csv->file)) {
        (void)gb_csv_fail(csv, error, "cannot be read");
        return -EIO;
    }
    return csv->has_newline || csv->raw_len > before;
}

/* Continues a quoted field that spans lines: appends lines to `raw`, up to and including the first
 * that contains a quote. */
static int read_continuation_lines(struct gb_csv *csv, struct goblin_error *error)
{
    for (;;) {
        size_t from = csv->raw_len;
        csv->raw[csv->raw_len++] = '\n';
        int rc = read_line(csv, error);
        if (rc <= 0) {
            if (rc < 0) {
                return rc;
            }
            return gb_csv_fail(csv, error, "a quote is never closed");
        }
        if (strchr(csv->raw + from, '"') != NULL) {
            return 0;
        }
    }
}

/* ---- fields -------------------------------------------------------------------------------- */

/* Returns the most frequent separator outside quotes, or a space if the line has no other. */
static char find_separator(const char *line)
{
    static const char candidates[] = "\t;,|";
    size_t counts[sizeof(candidates)] = {};
    bool is_quoted = false;
    for (; *line != '\0'; line++) {
        const char *candidate = strchr(candidates, *line);
        is_quoted = is_quoted != (*line == '"');
        if (candidate != NULL && !is_quoted) {
            counts[candidate - candidates]++;
        }
    }
    size_t best = 0;
    for (size_t i = 1; candidates[i] != '\0'; i++) {
        best = counts[i] > counts[best] ? i : best;
    }
    if (counts[best] == 0) {
        return ' ';
    }
    return candidates[best];
}

static size_t skip_blanks(const struct gb_csv *csv, size_t at)
{
    while (csv->raw[at] == ' ' || (csv->raw[at] == '\t' && csv->separator != '\t')) {
        at++;
    }
    return at;
}

/* The progress of splitting a row: `from` indexes `raw`, and `to` indexes `text`. These are offsets
 * because the buffers move when they grow. */
struct csv_cursor {
    size_t from;
    size_t to;
};

/* Copies an unquoted field to `text`, without its trailing blanks. */
static void copy_plain_field(struct gb_csv *csv, struct csv_cursor *at)
{
    size_t start = at->to;
    while (csv->raw[at->from] != '\0' && csv->raw[at->from] != csv->separator) {
        csv->text[at->to++] = csv->raw[at->from++];
    }
    while (at->to > start && isblank((unsigned char)csv->text[at->to - 1])) {
        at->to--;
    }
}

/* Copies the quoted field at `cursor` to `text` and returns 1. If the quotes are misplaced in a
 * comment or a possible title row, returns 0 and leaves `cursor` unchanged, so that the caller can
 * copy the field as plain text. In a table row, misplaced quotes are an error. */
static int copy_quoted_field(struct gb_csv *csv, struct csv_cursor *cursor,
                             struct goblin_error *error)
{
    bool is_strict = csv->in_table && !csv->is_comment;
    struct csv_cursor at = {cursor->from + 1, cursor->to};
    /* Copy up to the closing quote. A doubled quote stands for one quote. */
    while (csv->raw[at.from] != '"' || csv->raw[at.from + 1] == '"') {
        if (csv->raw[at.from] == '\0') {
            int rc = is_strict ? read_continuation_lines(csv, error) : 0;
            if (rc < 0 || !is_strict) {
                return rc;
            }
        }
        if (csv->raw[at.from] == '"') {
            at.from++;
        }
        csv->text[at.to++] = csv->raw[at.from++];
    }
    at.from++;
    if (csv->separator != ' ') {
        at.from = skip_blanks(csv, at.from);
    }
    if (csv->raw[at.from] != '\0' && csv->raw[at.from] != csv->separator) {
        return is_strict
                   ? gb_csv_fail(csv, error,
                                 "text follows a closing quote; double the quotes inside a field")
                   : 0;
    }
    *cursor = at;
    return 1;
}

/* Splits `raw`, from offset `from` on, into the fields of the current row. */
static int split_row(struct gb_csv *csv, size_t from, struct goblin_error *error)
{
    size_t starts[GB_CSV_COLUMNS_MAX];
    struct csv_cursor at = {from, 0};
    int count = 0;
    do {
        if (count == GB_CSV_COLUMNS_MAX) {
            if (csv->is_comment || (csv->separator == ' ' && !csv->in_table)) {
                break; /* probably prose: ignore the rest of the line */
            }
            return gb_csv_fail(csv, error, "more than %d columns", GB_CSV_COLUMNS_MAX);
        }
        starts[count++] = at.to;
        at.from = skip_blanks(csv, at.from);
        int rc = csv->raw[at.from] == '"' ? copy_quoted_field(csv, &at, error) : 0;
        if (rc < 0) {
            return rc;
        }
        if (rc == 0) {
            copy_plain_field(csv, &at);
        }
        csv->text[at.to++] = '\0';
    } while (csv->raw[at.from++] != '\0');
    csv->count = count;
    for (int i = 0; i < count; i++) {
        csv->fields[i] = csv->text + starts[i];
        if (csv->fields[i][0] != '\0') {
            csv->used = i + 1;
            csv->filled++;
        }
    }
    return 0;
}

/* Returns true if the line begins with '#'. A spreadsheet's error value in the first cell does not
 * count, because the row would then be skipped unnoticed. */
static bool is_comment(const char *line)
{
    static const char *const errors[] = {"#DIV/0!", "#N/A", "#NAME?", "#NUM!", "#REF!", "#VALUE!"};
    for (size_t i = 0; line[0] == '#' && i < GB_ARRAY_LEN(errors); i++) {
        if (strncmp(line, errors[i], strlen(errors[i])) == 0) {
            return false;
        }
    }
    return line[0] == '#';
}

int gb_csv_next(struct gb_csv *csv, struct goblin_error *error)
{
    do {
        csv->count = 0;
        csv->used = 0;
        csv->filled = 0;
        csv->raw_len = 0;
        csv->line = csv->lines_read + 1;
        int rc = read_line(csv, error);
        if (rc <= 0) {
            return rc;
        }
        size_t from = strlen(BYTE_ORDER_MARK);
        from = strncmp(csv->raw, BYTE_ORDER_MARK, from) == 0 ? from : 0;
        csv->is_comment = is_comment(csv->raw + from);
        if (csv->is_comment) {
            from++;
        }
        if (!csv->in_table) {
            csv->separator = find_separator(csv->raw + from);
        }
        rc = split_row(csv, from, error);
        if (rc < 0) {
            return rc;
        }
    } while (csv->filled == 0);
    return 1;
}

/* ---- interpreting fields -------------------------------------------------------------------- */

int gb_csv_check_width(const struct gb_csv *csv, int width, struct goblin_error *error)
{
    if (csv->count >= width && csv->used <= width) {
        return 0;
    }
    return gb_csv_fail(csv, error, "%d columns where %d are expected",
                       csv->count < width ? csv->count : csv->used, width);
}

static bool matches_name(const char *field, const char *name)
{
    for (; *name != '\0'; field++, name++) {
        int c = *field == ' ' || *field == '-' ? '_' : tolower((unsigned char)*field);
        if (c != *name) {
            return false;
        }
    }
    return *field == '\0';
}

int gb_csv_column(const struct gb_csv *csv, const char *name)
{
    int found = GB_CSV_ABSENT;
    for (int i = 0; i < csv->used; i++) {
        if (matches_name(csv->fields[i], name)) {
            found = found == GB_CSV_ABSENT ? i : GB_CSV_REPEATED;
        }
    }
    return found;
}

int gb_csv_parse_uint(const struct gb_csv *csv, int column, const char *what, uint64_t *value,
                      struct goblin_error *error)
{
    const char *text = csv->fields[column];
    const char *at = text;
    bool overflows = false;
    for (*value = 0; isdigit((unsigned char)*at) && !overflows; at++) {
        overflows = ckd_mul(value, *value, 10) || ckd_add(value, *value, (uint64_t)(*at - '0'));
    }
    if (at > text && !overflows &&
        (*at == '\0' || strcmp(at, ".0") == 0 || strcmp(at, ".00") == 0)) {
        return 0;
    }
    return gb_csv_fail(csv, error, "%s \"%.32s\" is not a whole number in plain digits", what,
                       text);
}
