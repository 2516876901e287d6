/*
 * The reader for all text tables in goblin-bench: traces, reads.csv and RocksDB's reports.
 *
 * It accepts files as people and spreadsheets write them: quotes as in RFC 4180; commas, tabs,
 * semicolons, bars or runs of spaces between fields; blanks around fields; byte-order marks; and
 * LF, CRLF or CR line ends. Empty rows are skipped.
 *
 * A file may have title rows above its table. The reader therefore detects the separator separately
 * for each row, until the caller has found the table and calls gb_csv_begin_table.
 *
 * The reader allocates two buffers, each large enough for the longest row.
 *
 * Threads: a reader belongs to one thread.
 *
 * Errors: explained as "name:line: cause".
 */
#ifndef GB_BENCH_CSV_H
#define GB_BENCH_CSV_H

#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "goblin/error.h"

enum {
    GB_CSV_COLUMNS_MAX = 64,
    GB_CSV_ROW_MAX_BYTES = 64 << 20,
    GB_CSV_TITLES_MAX = 32, /* callers give up after this many title rows, not counting comments */
    /* Results of gb_csv_column: no field has the name, or several do. */
    GB_CSV_ABSENT = -1,
    GB_CSV_REPEATED = -2,
};

struct gb_csv {
    /* The current row, valid until the next call of gb_csv_next. */
    const char *fields[GB_CSV_COLUMNS_MAX];
    int count;
    int used;      /* `count` without the empty fields at the end */
    int filled;    /* the number of non-empty fields */
    uint64_t line; /* the line on which the row begins, from 1 */
    char separator;
    bool is_comment;  /* the row begins with '#', which is not part of its first field */
    bool has_newline; /* false if the file ends without a line end after this row */

    /* The reader's internal state. `file` and `name` are borrowed. */
    FILE *file;
    const char *name;
    bool in_table; /* gb_csv_begin_table has been called */
    uint64_t lines_read;
    char *raw;  /* the row as it is in the file */
    char *text; /* the unquoted fields, each NUL-terminated */
    size_t raw_len;
    size_t capacity; /* the allocated size of `raw`, and of `text` */
};

void gb_csv_init(struct gb_csv *csv, FILE *file, const char *name);
void gb_csv_fini(struct gb_csv *csv);

/* Reads the next non-empty row. Returns 1, or 0 at the end of the file. Errors: -EINVAL, -EIO,
 * -ENOMEM. */
[[nodiscard]] int gb_csv_next(struct gb_csv *csv, struct goblin_error *error);

/* Declares that the current row belongs to the table, and keeps its separator for the rest of the
 * file. From then on a quoted field may span lines, and a misplaced quote is an error. */
void gb_csv_begin_table(struct gb_csv *csv);

/* Formats a message about the current row into `error` and returns -EINVAL. */
[[gnu::format(printf, 3, 4)]] int gb_csv_fail(const struct gb_csv *csv, struct goblin_error *error,
                                              const char *format, ...);

/* Returns 0 if the row has at least `width` fields and any further ones are empty; otherwise
 * -EINVAL. */
int gb_csv_check_width(const struct gb_csv *csv, int width, struct goblin_error *error);

/* Returns the index of the current row's field that equals `name`, or GB_CSV_ABSENT or
 * GB_CSV_REPEATED. `name` must be in lower case. The field's case is ignored, and a space or dash
 * in the field matches an underscore. */
int gb_csv_column(const struct gb_csv *csv, const char *name);

/* Parses a field as an unsigned integer, which may end in ".0" or ".00". Digit groups and exponents
 * are rejected with -EINVAL, because they are ambiguous or rounded. `what` names the field in the
 * error message. */
int gb_csv_parse_uint(const struct gb_csv *csv, int column, const char *what, uint64_t *value,
                      struct goblin_error *error);

#endif
