/*
 * Parses traces in text form; see trace_columns.h.
 *
 * Problem: traces come from many tools and from spreadsheets. Their columns differ, the header may
 * be missing or commented out, and title lines may precede it. A wrong guess would silently change
 * the workload.
 *
 * Method: find_layout reads rows until one is a header or looks like data, and derives the layout
 * (the index of each column) from that row. read_row then converts the rows to entries.
 *
 * Invariants: the layout and the separator do not change once they are found. From then on only
 * comments and repeated headers are skipped; any other row that cannot be parsed is an error.
 */
#include "bench/workload/trace_columns.h"

#include "base/explain.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { PLAIN_COLUMNS = 3, TWITTER_COLUMNS = 7, REPEATS_MAX = 1000000 };

#define SIZE_MAX_BYTES (UINT64_C(1) << 40) /* a larger size is an error in the trace */

/* The header names accepted for each column, in order of preference. */
static const char *const object_names[] = {"obj_id",
                                           "object_id",
                                           "objectid",
                                           "cachekey",
                                           "cache_key",
                                           "anonymized_key",
                                           "key",
                                           "hashed_path_query",
                                           "hashed_host_path_query",
                                           "object",
                                           "obj",
                                           "hashed_host_and_path",
                                           "block_id",
                                           "id",
                                           "url",
                                           "uri",
                                           "path",
                                           "lba",
                                           "lbn",
                                           NULL};
static const char *const size_names[] = {
    "obj_size",      "object_size",  "objectsize", "value_size",     "val_size", "size",    "bytes",
    "response_size", "responsesize", "length",     "content_length", "op_size",  "io_size", NULL};
static const char *const operation_names[] = {"op",      "operation", "optype", "op_type",
                                              "op_name", "method",    NULL};
static const char *const repeats_names[] = {"op_count", "opcount", NULL};

/* The words for each operation, indexed by enum gb_trace_codes and enum gb_trace_operation. Each
 * word has a space before and after it. */
static const char *const operations[][3] = {
    [GB_TRACE_CODES_NONE] =
        {" get gets read head get_lease ",
         " set add replace cas append prepend incr decr put post write set_lease ",
         " delete purge "},
    /* The opcodes of the 6-, 10-, 12- and 16-byte READ and WRITE commands, in hexadecimal. */
    [GB_TRACE_CODES_SCSI] = {" 8 08 28 a8 88 ", " a 0a 2a aa 8a ", ""},
    [GB_TRACE_CODES_CDN] = {" 1 ", "", ""},
};

void gb_trace_columns_init(struct gb_trace_columns *columns, enum gb_trace_format format,
                           FILE *file, const char *name)
{
    *columns = (struct gb_trace_columns){.format = format};
    gb_csv_init(&columns->csv, file, name);
}

void gb_trace_columns_fini(struct gb_trace_columns *columns)
{
    gb_csv_fini(&columns->csv);
}

static bool is_number(const char *text)
{
    return text[0] != '\0' && text[strspn(text, "0123456789.,")] == '\0';
}

/* Returns true if `word` is in `list`, ignoring case. Each word of the list has a space before and
 * after it. */
static bool is_listed(const char *list, const char *word)
{
    size_t len = strlen(word);
    for (const char *at = strchr(list, ' '); at != NULL && at[1] != '\0';
         at = strchr(at + 1, ' ')) {
        if (strcspn(at + 1, " ") == len && strncasecmp(at + 1, word, len) == 0) {
            return true;
        }
    }
    return false;
}

/* Returns the enum gb_trace_operation for a name or numeric code, or -1 if it is unknown. */
static int find_operation(const char *name, enum gb_trace_codes codes)
{
    for (int i = GB_TRACE_READ; i <= GB_TRACE_DELETE; i++) {
        if (is_listed(operations[GB_TRACE_CODES_NONE][i], name) ||
            is_listed(operations[codes][i], name)) {
            return i;
        }
    }
    /* CacheLib's block traces have several operations with each of these prefixes. */
    if (strncasecmp(name, "getChunkData", strlen("getChunkData")) == 0) {
        return GB_TRACE_READ;
    }
    return strncasecmp(name, "putChunk", strlen("putChunk")) == 0 ? GB_TRACE_WRITE : -1;
}

/* ---- finding the layout -------------------------------------------------------------------- */

/* Returns gb_csv_column's result for the first of `names` that the current row contains, or
 * GB_CSV_ABSENT. */
static int find_column(const struct gb_csv *csv, const char *const *names)
{
    int found = GB_CSV_ABSENT;
    for (; *names != NULL && found == GB_CSV_ABSENT; names++) {
        found = gb_csv_column(csv, *names);
    }
    return found;
}

/* Parses the current row as a header and sets *out to its layout. Returns -EINVAL, and leaves *out
 * unchanged, if the row is not a usable header. */
static int read_header(const struct gb_csv *csv, struct gb_trace_layout *out,
                       struct goblin_error *error)
{
    struct gb_trace_layout layout = {
        .width = csv->used,
        .object = find_column(csv, object_names),
        .size = find_column(csv, size_names),
        .response_size = gb_csv_column(csv, "responsesize"),
        .operation = find_column(csv, operation_names),
        .repeats = find_column(csv, repeats_names),
        .separator = csv->separator,
    };
    if (layout.object == GB_CSV_ABSENT) {
        return gb_csv_fail(csv, error,
                           "no column of the header names an object (obj_id, key, url, ...); "
                           "without a header, rows begin with a time in plain digits");
    }
    if (layout.size == GB_CSV_ABSENT) {
        return gb_csv_fail(csv, error,
                           "no column of the header is a size (obj_size, size, bytes, ...)");
    }
    if (layout.object < 0 || layout.size < 0 || layout.operation == GB_CSV_REPEATED ||
        layout.repeats == GB_CSV_REPEATED) {
        return gb_csv_fail(csv, error, "two columns of the header have the same name");
    }
    /* The name of the object column identifies the traces that have numeric operation codes. */
    if (gb_csv_column(csv, "lbn") == layout.object) {
        layout.codes = GB_TRACE_CODES_SCSI;
    } else if (gb_csv_column(csv, "cachekey") == layout.object) {
        layout.codes = GB_TRACE_CODES_CDN;
    }
    *out = layout;
    return 0;
}

/* Returns true if the current row ends like a Twitter row: key size, value size, client, operation
 * and TTL. */
static bool looks_like_twitter(const struct gb_csv *csv)
{
    const char *const *end = csv->fields + csv->used;
    return csv->used >= TWITTER_COLUMNS && is_number(end[-5]) && is_number(end[-4]) &&
           find_operation(end[-2], GB_TRACE_CODES_NONE) >= 0 && is_number(end[-1]);
}

/* Infers the layout of a trace without a header from its first row: Twitter's, Wikimedia's, or the
 * plain columns time, object, size. */
static int infer_layout(struct gb_trace_columns *columns, struct goblin_error *error)
{
    const struct gb_csv *csv = &columns->csv;
    struct gb_trace_layout *layout = &columns->layout;
    const char *const *end = csv->fields + csv->used;
    bool has_wiki_width = csv->used == 4 || csv->used == 5;
    *layout = (struct gb_trace_layout){.width = PLAIN_COLUMNS,
                                       .object = 1,
                                       .size = 2,
                                       .response_size = GB_CSV_ABSENT,
                                       .operation = GB_CSV_ABSENT,
                                       .repeats = GB_CSV_ABSENT,
                                       .separator = csv->separator};
    if (columns->format == GB_TRACE_WIKI && !has_wiki_width) {
        return gb_csv_fail(csv, error, "%d columns where wiki has 4 or 5", csv->used);
    }
    if (columns->format == GB_TRACE_TWITTER || looks_like_twitter(csv)) {
        layout->width = TWITTER_COLUMNS;
        layout->size = 3;
        layout->operation = 5;
        layout->is_object_greedy = true;
    } else if (columns->format == GB_TRACE_WIKI || (csv->separator == '\t' && has_wiki_width &&
                                                    is_number(end[-2]) && is_number(end[-1]))) {
        layout->width = csv->used;
        layout->size = csv->used - 2;
    } else if (csv->count < PLAIN_COLUMNS || csv->used > PLAIN_COLUMNS) {
        return gb_csv_fail(csv, error,
                           "%d columns and no header; without one they are time, object, size",
                           csv->used);
    }
    return 0;
}

/* A skipped row above the table, with the error that parsing it as a header gave. */
struct title {
    int width;
    char separator;
    struct goblin_error header_error;
};

/* The rows that find_layout has passed so far. */
struct preamble {
    struct title titles[GB_CSV_TITLES_MAX];
    size_t count;
    /* From a header after '#', as libCacheSim writes it; width 0 if there was none. */
    struct gb_trace_layout commented;
};

/* Returns true if the current row has the given number of fields and separator. */
static bool has_shape(const struct gb_csv *csv, int width, char separator)
{
    return width > 0 && csv->separator == separator && gb_csv_check_width(csv, width, NULL) == 0;
}

/* Returns true if the current row looks like data: without a header, a row begins with a timestamp.
 * A space-separated row must also end with a number, because a title may begin with one. */
static bool looks_like_data(const struct gb_csv *csv)
{
    return csv->filled > 1 && is_number(csv->fields[0]) &&
           (csv->separator != ' ' || is_number(csv->fields[csv->used - 1]));
}

/* Fails if a skipped title has the same shape as the current data row. Such a title was really a
 * header or data row that could not be parsed, so its saved error is reported. */
static int reject_misread_title(const struct gb_csv *csv, const struct preamble *preamble,
                                struct goblin_error *error)
{
    for (size_t i = preamble->count; i-- > 0;) {
        const struct title *title = &preamble->titles[i];
        if (has_shape(csv, title->width, title->separator)) {
            return gb_explain_fail(error, -EINVAL, "%s", title->header_error.text);
        }
    }
    return 0;
}

/* Reports that no table was found. Returns -EINVAL with the saved error of the row that most
 * resembles a header: the widest whose separator is not a space, or else the first. */
static int report_no_table(const struct preamble *preamble, struct goblin_error *error)
{
    const struct title *best = &preamble->titles[0];
    for (size_t i = 1; i < preamble->count; i++) {
        const struct title *title = &preamble->titles[i];
        if (title->separator != ' ' && (best->separator == ' ' || title->width > best->width)) {
            best = title;
        }
    }
    return gb_explain_fail(error, -EINVAL, "%s", best->header_error.text);
}

/* Reads up to the header or the first data row, which stays the current row, and sets
 * columns->layout. Returns 1 on success, 0 if the file has no rows other than comments, or an
 * error. */
static int find_layout(struct gb_trace_columns *columns, struct goblin_error *error)
{
    struct gb_csv *csv = &columns->csv;
    struct preamble preamble = {.count = 0};
    int rc = 0;
    while (preamble.count < GB_CSV_TITLES_MAX) {
        rc = gb_csv_next(csv, error);
        if (rc <= 0) {
            break;
        }
        struct title *title = &preamble.titles[preamble.count];
        /* A comment may be the header. Keep its layout until a row confirms it. */
        if (csv->is_comment) {
            (void)read_header(csv, &preamble.commented, NULL);
            continue;
        }
        if (!looks_like_data(csv) &&
            read_header(csv, &columns->layout, &title->header_error) == 0) {
            return 1;
        }
        /* This row has the shape of the commented header, so it is the first data row. */
        if (has_shape(csv, preamble.commented.width, preamble.commented.separator) &&
            csv->filled > 1) {
            columns->layout = preamble.commented;
            return 1;
        }
        /* The data begins without a header. */
        if (looks_like_data(csv)) {
            rc = reject_misread_title(csv, &preamble, error);
            if (rc >= 0) {
                rc = infer_layout(columns, error);
            }
            return rc < 0 ? rc : 1;
        }
        /* The row is neither a header nor data: skip it as a title. */
        title->width = csv->used;
        title->separator = csv->separator;
        preamble.count++;
    }
    return rc < 0 || preamble.count == 0 ? rc : report_no_table(&preamble, error);
}

/* ---- rows ---------------------------------------------------------------------------------- */

/* Returns true for a key such as "1.23457E+18". A spreadsheet rounds 19-digit identifiers to that
 * form, which would merge distinct objects. */
static bool is_rounded_number(const char *key)
{
    const char *exponent = key + strspn(key, "0123456789.,");
    return exponent > key && strncasecmp(exponent, "e+", 2) == 0 && is_number(exponent + 2);
}

/* Sets the entry's key. If separators in the key split it into `extra` additional fields, they are
 * joined again. The buffer holds one byte more than the longest valid key, so a truncated key is
 * still rejected as too long. */
static void read_key(struct gb_trace_columns *columns, int extra, struct gb_trace_entry *entry)
{
    const char *const *parts = columns->csv.fields + columns->layout.object;
    entry->key = parts[0];
    if (extra > 0) {
        (void)snprintf(columns->key, sizeof(columns->key), "%s", parts[0]);
        for (int i = 1; i <= extra; i++) {
            size_t len = strlen(columns->key);
            (void)snprintf(columns->key + len, sizeof(columns->key) - len, "%c%s",
                           columns->csv.separator, parts[i]);
        }
        entry->key = columns->key;
    }
    entry->key_len = strlen(entry->key);
}

/* Parses the size and the repeat count. `extra` is the number of additional fields that the key
 * occupies. */
static int read_numbers(const struct gb_trace_columns *columns, int extra,
                        struct gb_trace_entry *entry, struct goblin_error *error)
{
    const struct gb_csv *csv = &columns->csv;
    const struct gb_trace_layout *layout = &columns->layout;
    int size = layout->size + extra;
    if (layout->response_size >= 0 && strcmp(csv->fields[size], "-1") == 0) {
        size = layout->response_size;
    }
    int rc = gb_csv_parse_uint(csv, size, "the size", &entry->size, error);
    if (rc == 0 && entry->size > SIZE_MAX_BYTES) {
        return gb_csv_fail(csv, error, "an object of more than 1 TiB");
    }
    if (rc == 0 && layout->repeats >= 0) {
        rc = gb_csv_parse_uint(csv, layout->repeats, "op_count", &entry->repeats, error);
    }
    if (rc == 0 && entry->repeats > REPEATS_MAX) {
        return gb_csv_fail(csv, error, "op_count is more than %d", REPEATS_MAX);
    }
    return rc;
}

/* Parses the current row as a data row. Returns 0 or -EINVAL; `error` may be NULL. */
static int read_entry(struct gb_trace_columns *columns, struct gb_trace_entry *entry,
                      struct goblin_error *error)
{
    const struct gb_csv *csv = &columns->csv;
    const struct gb_trace_layout *layout = &columns->layout;
    int extra =
        layout->is_object_greedy && csv->used > layout->width ? csv->used - layout->width : 0;
    *entry = (struct gb_trace_entry){.repeats = 1};
    int rc = gb_csv_check_width(csv, layout->width + extra, error);
    if (rc >= 0) {
        rc = read_numbers(columns, extra, entry, error);
    }
    if (rc < 0) {
        return rc;
    }
    read_key(columns, extra, entry);
    if (is_rounded_number(entry->key)) {
        return gb_csv_fail(csv, error,
                           "the object \"%.32s\" is a rounded number; export that column as text",
                           entry->key);
    }
    if (layout->operation >= 0) {
        const char *name = csv->fields[layout->operation + extra];
        int operation = find_operation(name, layout->codes);
        if (operation < 0) {
            return gb_csv_fail(csv, error, "the operation \"%.32s\" is not known", name);
        }
        entry->operation = (enum gb_trace_operation)operation;
    }
    return 0;
}

/* Converts the current row. Returns 1 with *entry set, 0 for a comment or header, or -EINVAL. */
static int read_row(struct gb_trace_columns *columns, struct gb_trace_entry *entry,
                    struct goblin_error *error)
{
    const struct gb_csv *csv = &columns->csv;
    /* Parse without reporting errors at first, because the row may be a comment or a header. */
    int rc = read_entry(columns, entry, NULL);
    if (csv->is_comment && rc == 0 && columns->layout.object == 0) {
        return gb_csv_fail(
            csv, error, "a comment, or a key that begins with #? Remove the line or quote the key");
    }
    if (csv->is_comment) {
        return 0;
    }
    if (rc < 0) {
        /* The row may be the header, which concatenated files also repeat. If it is not, parse it
         * again to report the error. */
        struct gb_trace_layout header = {};
        const struct gb_trace_layout *layout = &columns->layout;
        bool is_header = read_header(csv, &header, NULL) == 0 && header.width == layout->width &&
                         header.object == layout->object && header.size == layout->size &&
                         header.operation == layout->operation && header.repeats == layout->repeats;
        return is_header ? 0 : read_entry(columns, entry, error);
    }
    columns->total_line = is_listed(" total totals sum ", csv->fields[0]) ? csv->line : 0;
    return 1;
}

int gb_trace_columns_next(struct gb_trace_columns *columns, struct gb_trace_entry *entry,
                          struct goblin_error *error)
{
    struct gb_csv *csv = &columns->csv;
    int rc;
    /* The first call finds the layout, and fixes the separator for the rest of the file. */
    for (;;) {
        if (csv->in_table) {
            rc = gb_csv_next(csv, error);
        } else {
            rc = find_layout(columns, error);
        }
        if (rc <= 0) {
            break;
        }
        gb_csv_begin_table(csv);
        rc = read_row(columns, entry, error);
        if (rc != 0) {
            return rc;
        }
    }
    if (rc == 0 && columns->total_line != 0) {
        csv->line = columns->total_line;
        return gb_csv_fail(csv, error, "the last row looks like a total, not a request; remove it");
    }
    return rc;
}
