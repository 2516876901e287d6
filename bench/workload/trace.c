/*
 * Turns the entries of a binary or text trace into objects and requests. See trace.h for the
 * formats; trace_columns.c parses the text formats.
 */
#include "bench/workload/trace.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/workload/source.h"
#include "bench/workload/trace_columns.h"

enum { RECORD_BYTES = 24 };

struct trace_reader {
    struct gb_corpus_build *build;
    const struct gb_corpus_options *options;
    struct gb_schedule *schedule;
    /* Requests that schedule->objects can hold. */
    uint64_t capacity;
    uint64_t max_hash; /* objects whose key hash exceeds this are skipped */
    FILE *file;
    const char *name;
    uint64_t number; /* the current line or record, for messages */
    struct goblin_error *error;
};

static int fail(const struct trace_reader *trace_reader, int code, const char *message)
{
    return gb_explain_fail(trace_reader->error, code, "%s:%llu: %s", trace_reader->name,
                           (unsigned long long)trace_reader->number, message);
}

static int add_request(struct trace_reader *trace_reader, uint32_t object)
{
    struct gb_schedule *schedule = trace_reader->schedule;
    if (schedule->count == UINT32_MAX) {
        return fail(trace_reader, -E2BIG, "more than 4294967295 requests");
    }
    if (schedule->count == trace_reader->capacity) {
        uint64_t capacity = trace_reader->capacity == 0 ? 4096 : 2 * trace_reader->capacity;
        uint32_t *objects = realloc(schedule->objects, capacity * sizeof(*objects));
        if (objects == NULL) {
            return fail(trace_reader, -ENOMEM, "not enough memory");
        }
        schedule->objects = objects;
        trace_reader->capacity = capacity;
    }
    schedule->objects[schedule->count++] = object;
    return 0;
}

/* Returns the message for an error of gb_corpus_build_intern. */
static const char *intern_error_message(int code)
{
    if (code == -EINVAL) {
        return "the object's name is empty or too long";
    }
    return code == -E2BIG ? "more than 4294967295 objects" : "not enough memory";
}

/* Adds an entry's object to the corpus and, for a read, its requests to the schedule. Returns 0 to
 * continue, 1 once options->requests is reached, or an error. */
static int add_entry(struct trace_reader *trace_reader, const struct gb_trace_entry *entry)
{
    if (entry->operation == GB_TRACE_DELETE) {
        return 0;
    }
    if (gb_corpus_build_hash(entry->key, entry->key_len, trace_reader->options->seed) >
        trace_reader->max_hash) {
        return 0;
    }
    uint32_t object;
    int result = gb_corpus_build_intern(trace_reader->build, entry->key, entry->key_len, &object);
    if (result < 0) {
        return fail(trace_reader, result, intern_error_message(result));
    }
    uint64_t *size = &trace_reader->build->corpus.sizes[object];
    *size = gb_max(*size, entry->size);
    if (entry->operation == GB_TRACE_WRITE) {
        return 0;
    }
    for (uint64_t i = 0; i < entry->repeats && result == 0; i++) {
        result = add_request(trace_reader, object);
        if (result == 0 && trace_reader->schedule->count == trace_reader->options->requests) {
            return 1;
        }
    }
    return result;
}

/* Reads a binary trace in the oracle format. Returns like add_entry. */
static int read_records(struct trace_reader *trace_reader)
{
    unsigned char record[RECORD_BYTES];
    size_t len;
    while ((len = fread(record, 1, sizeof(record), trace_reader->file)) == sizeof(record)) {
        char key[17];
        trace_reader->number++;
        uint64_t id = gb_load_le64(record + 4);
        (void)snprintf(key, sizeof(key), "%016llx", (unsigned long long)id);
        struct gb_trace_entry entry = {
            .key = key, .key_len = 16, .repeats = 1, .size = gb_load_le32(record + 12)};
        int result = add_entry(trace_reader, &entry);
        if (result != 0) {
            return result;
        }
    }
    if (len != 0) {
        trace_reader->number++;
        return fail(trace_reader, -EINVAL, "the last record is cut short (a record has 24 bytes)");
    }
    return 0;
}

/* Reads a trace in one of the text formats. Returns like add_entry. */
static int read_lines(struct trace_reader *trace_reader, enum gb_trace_format format)
{
    struct gb_trace_columns columns;
    struct gb_trace_entry entry;
    int result = 0;
    gb_trace_columns_init(&columns, format, trace_reader->file, trace_reader->name);
    while (result == 0) {
        result = gb_trace_columns_next(&columns, &entry, trace_reader->error);
        if (result <= 0) {
            break;
        }
        trace_reader->number = columns.csv.line;
        result = add_entry(trace_reader, &entry);
    }
    gb_trace_columns_fini(&columns);
    return result;
}

static bool parse_format_name(const char *name, enum gb_trace_format *format)
{
    static const char *const names[] = {"oracle", "csv", "twitter", "wiki"};
    for (size_t i = 0; i < GB_ARRAY_LEN(names); i++) {
        if (strcmp(names[i], name) == 0) {
            *format = (enum gb_trace_format)i;
            return true;
        }
    }
    return false;
}

/* Guesses from the file's name whether it is binary, because its first bytes cannot show that
 * reliably. GB_TRACE_CSV stands for any text format, which the first row then determines. */
static enum gb_trace_format guess_format(const char *name)
{
    const char *slash = strrchr(name, '/');
    const char *file = slash != NULL ? slash : name;
    bool is_text = strcasestr(file, ".csv") || strcasestr(file, ".tsv") || strcasestr(file, ".txt");
    bool is_binary = !is_text && (strcasestr(name, "oraclegeneral") || strstr(file, ".bin"));
    return is_binary ? GB_TRACE_ORACLE : GB_TRACE_CSV;
}

int gb_trace_read_stream(struct gb_corpus_build *build, const struct gb_corpus_options *options,
                         FILE *file, const char *name, struct gb_schedule *schedule,
                         struct goblin_error *error)
{
    *schedule = (struct gb_schedule){};
    /* Keep the objects whose hashes are in the lowest fraction `scale` of the 64-bit range. */
    double keep = options->scale * 0x1p64;
    struct trace_reader trace_reader = {.build = build,
                                        .options = options,
                                        .schedule = schedule,
                                        .max_hash = keep >= 0x1p64 ? UINT64_MAX : (uint64_t)keep,
                                        .file = file,
                                        .name = name,
                                        .error = error};
    enum gb_trace_format format = guess_format(name);
    if (options->trace_format != NULL && !parse_format_name(options->trace_format, &format)) {
        return gb_explain_fail(error, -EINVAL,
                               "\"%s\" is not a trace format (oracle, csv, twitter, wiki)",
                               options->trace_format);
    }
    int result;
    if (format == GB_TRACE_ORACLE) {
        result = read_records(&trace_reader);
    } else {
        result = read_lines(&trace_reader, format);
    }
    if (result >= 0 && ferror(file)) {
        return fail(&trace_reader, -EIO, "cannot be read");
    }
    if (result >= 0 && schedule->count == 0) {
        return gb_explain_fail(error, -EINVAL, "%s: no requests found", name);
    }
    return result;
}

int gb_trace_read(struct gb_corpus_build *build, const struct gb_corpus_options *options,
                  struct gb_schedule *schedule, struct goblin_error *error)
{
    struct gb_workload_source source;
    *schedule = (struct gb_schedule){};
    int result = gb_source_open(&source, options->path, error);
    if (result < 0) {
        return result;
    }
    result = gb_trace_read_stream(build, options, source.file, options->path, schedule, error);
    int closed = gb_source_close(&source, options->path, result == 0, result < 0 ? NULL : error);
    return result < 0 ? result : closed;
}
