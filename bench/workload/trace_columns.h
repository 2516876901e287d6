/*
 * Parses a trace in text form. It finds the columns for the object, size and operation from the
 * header, or from the first row if there is no header, and then converts each row to an entry.
 */
#ifndef GB_BENCH_TRACE_COLUMNS_H
#define GB_BENCH_TRACE_COLUMNS_H

#include <stddef.h>
#include <stdint.h>

#include "bench/util/csv.h"
#include "bench/workload/corpus.h"

enum gb_trace_format { GB_TRACE_ORACLE, GB_TRACE_CSV, GB_TRACE_TWITTER, GB_TRACE_WIKI };

enum gb_trace_operation { GB_TRACE_READ, GB_TRACE_WRITE, GB_TRACE_DELETE };

/* The numeric codes that an operation column may hold, in addition to names such as "get". */
enum gb_trace_codes { GB_TRACE_CODES_NONE, GB_TRACE_CODES_SCSI, GB_TRACE_CODES_CDN };

struct gb_trace_entry {
    const char *key; /* valid until the next entry is read */
    size_t key_len;
    uint64_t size;
    /* How often the operation occurred: the op_count column, or 1. */
    uint64_t repeats;
    enum gb_trace_operation operation;
};

/* The columns of a trace, as indexes from 0. GB_CSV_ABSENT marks a column that the trace lacks. */
struct gb_trace_layout {
    int width; /* fields in a row; 0: not known yet */
    int object;
    int size;
    int response_size; /* used in rows whose `size` is -1 */
    int operation;     /* if absent, every row is a read */
    int repeats;
    enum gb_trace_codes codes;
    char separator;
    /* Keys may contain the separator, so the columns after `object` are counted from the right. */
    bool is_object_greedy;
};

struct gb_trace_columns {
    struct gb_csv csv;
    enum gb_trace_format format;
    struct gb_trace_layout layout;
    /* Line of the last entry if it looks like a spreadsheet's total row, else 0. */
    uint64_t total_line;
    /* Holds a key that was joined from several fields. */
    char key[GB_CORPUS_KEY_MAX + 2];
};

/* Prepares to parse `file`. `file` and `name` must stay valid until gb_trace_columns_fini. */
void gb_trace_columns_init(struct gb_trace_columns *columns, enum gb_trace_format format,
                           FILE *file, const char *name);
void gb_trace_columns_fini(struct gb_trace_columns *columns);

/* Reads the next entry. Returns 1 with *entry set, or 0 at the end of the file. Errors, with a
 * message: those of gb_csv_next, and -EINVAL for a header or row that cannot be understood. */
int gb_trace_columns_next(struct gb_trace_columns *columns, struct gb_trace_entry *entry,
                          struct goblin_error *error);

#endif
