/* Writer and reader of reads.csv: see reads_csv.h. */
#include "bench/report/reads_csv.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/explain.h"
#include "base/fd.h"
#include "base/macros.h"
#include "bench/util/csv.h"

static const char header[] = "engine,slice,index,object,bytes,first_ns,last_ns,source,chunks";
static const char *const source_names[] = {"ram", "disk", "miss"};

enum {
    BUFFER_BYTES = 1 << 20,
    NUMBER_MAX = 21, /* 64 bits in decimal and one separator */
    ORIGINAL_HEAD_BYTES = 16 << 10,
};

struct gb_reads_writer {
    int fd;
    int first_error; /* the first write error; 0: none */
    size_t used;
    char buffer[BUFFER_BYTES];
};

int gb_reads_writer_flush(struct gb_reads_writer *writer)
{
    if (writer->first_error == 0) {
        writer->first_error = gb_write_all(writer->fd, writer->buffer, writer->used);
    }
    writer->used = 0;
    return writer->first_error;
}

/* Flushes the buffer unless it has space for `len` more bytes. `len` is far smaller than the
 * buffer. */
static void reserve(struct gb_reads_writer *writer, size_t len)
{
    if (writer->used + len > sizeof(writer->buffer)) {
        (void)gb_reads_writer_flush(writer);
    }
}

static void put_text(struct gb_reads_writer *writer, const char *text, char after)
{
    size_t len = strlen(text);
    reserve(writer, len + 1);
    memcpy(writer->buffer + writer->used, text, len);
    writer->used += len;
    writer->buffer[writer->used++] = after;
}

static void put_number(struct gb_reads_writer *writer, uint64_t value, char after)
{
    char digits[NUMBER_MAX];
    size_t at = sizeof(digits);
    digits[--at] = after;
    do {
        digits[--at] = (char)('0' + value % 10);
        value /= 10;
    } while (value != 0);
    reserve(writer, NUMBER_MAX);
    memcpy(writer->buffer + writer->used, digits + at, sizeof(digits) - at);
    writer->used += sizeof(digits) - at;
}

int gb_reads_writer_open(const char *path, int append, struct gb_reads_writer **out)
{
    struct gb_reads_writer *writer = malloc(sizeof(*writer));
    if (writer == NULL) {
        return -ENOMEM;
    }
    writer->first_error = 0;
    writer->used = 0;
    int mode = append ? O_APPEND : O_TRUNC;
    writer->fd = open(path, O_WRONLY | O_CREAT | O_CLOEXEC | mode, 0666);
    struct stat status;
    if (writer->fd < 0 || fstat(writer->fd, &status) != 0) {
        int result = -errno;
        if (writer->fd >= 0) {
            (void)close(writer->fd);
        }
        free(writer);
        return result;
    }
    if (status.st_size == 0) {
        put_text(writer, header, '\n');
    }
    *out = writer;
    return 0;
}

static bool is_engine_name(const char *name)
{
    size_t len = strlen(name);
    for (size_t i = 0; i < len; i++) {
        if (!isalnum((unsigned char)name[i]) && strchr(".-_", name[i]) == NULL) {
            return false;
        }
    }
    return len > 0 && len < GB_READ_ENGINE_MAX;
}

int gb_reads_writer_add(struct gb_reads_writer *writer, const struct gb_read *read)
{
    GB_ASSERT(is_engine_name(read->engine));
    put_text(writer, read->engine, ',');
    put_number(writer, read->slice, ',');
    put_number(writer, read->index, ',');
    put_number(writer, read->object, ',');
    put_number(writer, read->bytes, ',');
    put_number(writer, read->first_ns, ',');
    put_number(writer, read->last_ns, ',');
    put_text(writer, source_names[read->source], ',');
    for (size_t i = 0; i < read->chunk_count; i++) {
        put_number(writer, read->chunks[i].bytes, ':');
        put_number(writer, read->chunks[i].ready_ns, i + 1 < read->chunk_count ? ' ' : '\n');
    }
    if (read->chunk_count == 0) {
        put_text(writer, "", '\n');
    }
    return writer->first_error;
}

int gb_reads_writer_close(struct gb_reads_writer *writer)
{
    if (writer == NULL) {
        return 0;
    }
    int result = gb_reads_writer_flush(writer);
    if (close(writer->fd) != 0 && result == 0) {
        result = -errno;
    }
    free(writer);
    return result;
}

enum reads_column {
    ENGINE,
    INDEX,
    BYTES,
    FIRST_NS,
    LAST_NS,
    SOURCE,
    SLICE,
    OBJECT,
    CHUNKS,
    IO_MODE,
    COLUMNS
};

/* The file formats: that of goblin-bench, and that of the original study. */
enum reads_layout { OWN, ORIGINAL, LAYOUTS };

/* Column names in each layout; NULL if the layout has no such column. */
static const char *const column_names[LAYOUTS][COLUMNS] = {
    [OWN] = {"engine", "index", "bytes", "first_ns", "last_ns", "source", "slice", "object",
             "chunks"},
    [ORIGINAL] = {"engine", "sequence", "returned_bytes", "time_to_first_byte_ns", "time_to_end_ns",
                  "status", [IO_MODE] = "io_mode"},
};

struct gb_reads_reader {
    FILE *file;
    char *path;
    struct gb_csv csv;
    enum reads_layout layout;
    /* Number of columns in the header. */
    int width;
    int positions[COLUMNS]; /* position of each column in a row, or GB_CSV_ABSENT */
    char engine[GB_READ_ENGINE_MAX + 1];
    struct gb_chunk *chunks;
    size_t chunk_capacity;
};

/* Returns true if the current row is the header of either layout, and then adopts that layout and
 * its column positions. */
static bool parse_header(struct gb_reads_reader *reader)
{
    for (enum reads_layout layout = OWN; layout < LAYOUTS; layout++) {
        int positions[COLUMNS];
        bool has_all_columns = true;
        for (int i = 0; i < COLUMNS && has_all_columns; i++) {
            const char *name = column_names[layout][i];
            positions[i] = name != NULL ? gb_csv_column(&reader->csv, name) : GB_CSV_ABSENT;
            has_all_columns = name == NULL || positions[i] >= 0;
        }
        if (has_all_columns) {
            memcpy(reader->positions, positions, sizeof(positions));
            reader->layout = layout;
            reader->width = reader->csv.used;
            gb_csv_begin_table(&reader->csv);
            return true;
        }
    }
    return false;
}

/* Reads rows until it finds a header, skipping comments and up to GB_CSV_TITLES_MAX title rows.
 * Returns 0, -EINVAL if there is no header, or a read error. */
static int find_header(struct gb_reads_reader *reader, struct goblin_error *error)
{
    struct gb_csv *csv = &reader->csv;
    uint64_t error_line = 1;
    int widest = 0;
    int result = 0;
    for (int titles = 0; titles < GB_CSV_TITLES_MAX;) {
        result = gb_csv_next(csv, error);
        if (result <= 0) {
            break;
        }
        if (parse_header(reader)) {
            return 0;
        }
        /* For the error message, remember the row that most resembles a header: the widest one that
         * is not separated by spaces. */
        if (csv->separator != ' ' && csv->filled > widest) {
            widest = csv->filled;
            error_line = csv->line;
        }
        if (!csv->is_comment) {
            titles++;
        }
    }
    csv->line = error_line;
    if (result < 0) {
        return result;
    }
    return gb_csv_fail(csv, error, "expected the header \"%s\" or that of the original study",
                       header);
}

int gb_reads_reader_open(const char *path, struct gb_reads_reader **out, struct goblin_error *error)
{
    struct gb_reads_reader *reader = calloc(1, sizeof(*reader));
    char *name = strdup(path);
    if (reader == NULL || name == NULL) {
        free(reader);
        free(name);
        return -ENOMEM;
    }
    reader->path = name;
    int result;
    reader->file = fopen(path, "re");
    if (reader->file == NULL) {
        result = -errno;
        gb_explain_set(error, "%s: %s", path, strerror(errno));
        goto close_reader;
    }
    (void)setvbuf(reader->file, NULL, _IOFBF, BUFFER_BYTES);
    gb_csv_init(&reader->csv, reader->file, name);
    result = find_header(reader, error);
    if (result < 0) {
        goto close_reader;
    }
    *out = reader;
    return 0;

close_reader:
    gb_reads_reader_close(reader);
    return result;
}

void gb_reads_reader_close(struct gb_reads_reader *reader)
{
    if (reader == NULL) {
        return;
    }
    if (reader->file != NULL) {
        (void)fclose(reader->file);
    }
    free(reader->chunks);
    gb_csv_fini(&reader->csv);
    free(reader->path);
    free(reader);
}

/* Parses an unsigned decimal number that must be followed by `end_mark`, and advances *cursor past
 * the mark, unless the mark is the terminating NUL. Returns false on bad syntax or overflow. */
static bool parse_number(const char **cursor, char end_mark, uint64_t *out)
{
    const char *at = *cursor;
    uint64_t value = 0;
    if (!isdigit((unsigned char)*at)) {
        return false;
    }
    for (; isdigit((unsigned char)*at); at++) {
        if (ckd_mul(&value, value, 10) || ckd_add(&value, value, (uint64_t)(*at - '0'))) {
            return false;
        }
    }
    if (*at != end_mark) {
        return false;
    }
    *cursor = end_mark != '\0' ? at + 1 : at;
    *out = value;
    return true;
}

/* Stores `chunk` at index `count` of reader->chunks, growing the array if needed. Returns 0 or
 * -ENOMEM. */
static int add_chunk(struct gb_reads_reader *reader, size_t count, struct gb_chunk chunk)
{
    if (count == reader->chunk_capacity) {
        size_t capacity = reader->chunk_capacity == 0 ? 64 : 2 * reader->chunk_capacity;
        struct gb_chunk *grown = realloc(reader->chunks, capacity * sizeof(*grown));
        if (grown == NULL) {
            return -ENOMEM;
        }
        reader->chunks = grown;
        reader->chunk_capacity = capacity;
    }
    reader->chunks[count] = chunk;
    return 0;
}

/* Parses the `chunks` column into `out`. The times must not decrease, and the sizes must add up to
 * out->bytes. Returns 0, -EINVAL or -ENOMEM. */
static int parse_chunks(struct gb_reads_reader *reader, const char *text, struct gb_read *out,
                        struct goblin_error *error)
{
    out->chunk_count = 0;
    uint64_t total = 0;
    uint64_t ready_ns = 0;
    while (*text != '\0') {
        struct gb_chunk chunk;
        const char *space = strchr(text, ' ');
        char mark = space == NULL ? '\0' : ' ';
        if (!parse_number(&text, ':', &chunk.bytes) ||
            !parse_number(&text, mark, &chunk.ready_ns) || (mark == ' ' && *text == '\0')) {
            return gb_csv_fail(&reader->csv, error, "chunk %zu is not bytes:ready_ns",
                               out->chunk_count + 1);
        }
        if (ckd_add(&total, total, chunk.bytes) || chunk.ready_ns < ready_ns) {
            return gb_csv_fail(&reader->csv, error, "chunk %zu is out of order",
                               out->chunk_count + 1);
        }
        ready_ns = chunk.ready_ns;
        int result = add_chunk(reader, out->chunk_count, chunk);
        if (result < 0) {
            return result;
        }
        out->chunk_count++;
    }
    if (total != out->bytes) {
        return gb_csv_fail(&reader->csv, error,
                           "the chunks are %llu bytes together, the row says %llu",
                           (unsigned long long)total, (unsigned long long)out->bytes);
    }
    out->chunks = reader->chunks;
    return 0;
}

/* Derives chunks for a row of the original study, which recorded none. Assumes that the head
 * arrives with the first byte and the rest with the last. */
static int assume_chunks(struct gb_reads_reader *reader, struct gb_read *out,
                         struct goblin_error *error)
{
    if (out->first_ns > out->last_ns) {
        return gb_csv_fail(&reader->csv, error, "the first byte comes after the last");
    }
    int result = 0;
    uint64_t left = out->bytes;
    if (left > ORIGINAL_HEAD_BYTES && out->first_ns < out->last_ns) {
        result = add_chunk(reader, out->chunk_count++,
                           (struct gb_chunk){ORIGINAL_HEAD_BYTES, out->first_ns});
        left -= ORIGINAL_HEAD_BYTES;
    }
    if (result == 0 && left > 0) {
        result = add_chunk(reader, out->chunk_count++, (struct gb_chunk){left, out->last_ns});
    }
    out->chunks = reader->chunks;
    return result;
}

static const char *field(const struct gb_reads_reader *reader, enum reads_column column)
{
    return reader->csv.fields[reader->positions[column]];
}

static int parse_source(struct gb_reads_reader *reader, struct gb_read *out,
                        struct goblin_error *error)
{
    const char *text = field(reader, SOURCE);
    if (reader->layout == ORIGINAL) {
        bool is_missing = strcasecmp(text, "missing") == 0;
        out->source = is_missing ? GB_READ_MISS : GB_READ_DISK;
        return is_missing || strcasecmp(text, "ok") == 0
                   ? 0
                   : gb_csv_fail(&reader->csv, error, "status is not ok or missing");
    }
    for (unsigned i = 0; i < GB_ARRAY_LEN(source_names); i++) {
        if (strcasecmp(text, source_names[i]) == 0) {
            out->source = (enum gb_read_source)i;
            return 0;
        }
    }
    return gb_csv_fail(&reader->csv, error, "source is not ram, disk or miss");
}

static int parse_engine(struct gb_reads_reader *reader, struct gb_read *out,
                        struct goblin_error *error)
{
    const char *name = field(reader, ENGINE);
    out->engine = name;
    if (reader->layout == ORIGINAL && name[0] != '\0') {
        (void)snprintf(reader->engine, sizeof(reader->engine), "%s-%s", name,
                       field(reader, IO_MODE));
        out->engine = reader->engine;
    }
    return is_engine_name(out->engine)
               ? 0
               : gb_csv_fail(&reader->csv, error, "\"%.48s\" is not the name of an engine",
                             out->engine);
}

/* Parses the current row into `out`. Returns 0, -EINVAL or -ENOMEM. */
static int parse_row(struct gb_reads_reader *reader, struct gb_read *out,
                     struct goblin_error *error)
{
    const struct gb_csv *csv = &reader->csv;
    uint64_t *const numbers[COLUMNS] = {
        [SLICE] = &out->slice, [INDEX] = &out->index,       [OBJECT] = &out->object,
        [BYTES] = &out->bytes, [FIRST_NS] = &out->first_ns, [LAST_NS] = &out->last_ns};
    *out = (struct gb_read){};
    int result = gb_csv_check_width(csv, reader->width, error);
    if (result >= 0) {
        result = parse_engine(reader, out, error);
    }
    for (int i = 0; i < COLUMNS && result == 0; i++) {
        if (numbers[i] != NULL && reader->positions[i] >= 0) {
            result = gb_csv_parse_uint(csv, reader->positions[i], column_names[reader->layout][i],
                                       numbers[i], error);
        }
    }
    if (result >= 0) {
        result = parse_source(reader, out, error);
    }
    if (result < 0 || reader->layout == ORIGINAL) {
        if (result < 0) {
            return result;
        }
        return assume_chunks(reader, out, error);
    }
    result = parse_chunks(reader, field(reader, CHUNKS), out, error);
    GB_ASSERT(result != 0 || out->chunk_count == 0 || out->chunks != NULL);
    /* A final row without a newline may be truncated inside its last number. Accept it only if the
     * last chunk's time equals last_ns. */
    if (result == 0 && !csv->has_newline && out->chunk_count > 0 &&
        out->chunks[out->chunk_count - 1].ready_ns != out->last_ns) {
        return gb_csv_fail(csv, error, "the last row is cut short");
    }
    return result;
}

int gb_reads_reader_next(struct gb_reads_reader *reader, struct gb_read *out,
                         struct goblin_error *error)
{
    int result;
    while ((result = gb_csv_next(&reader->csv, error)) > 0) {
        /* Concatenated files repeat the header. */
        if (!parse_header(reader) && !reader->csv.is_comment) {
            result = parse_row(reader, out, error);
            return result < 0 ? result : 1;
        }
    }
    return result;
}

bool gb_reads_reader_assumes_chunks(const struct gb_reads_reader *reader)
{
    return reader->layout == ORIGINAL;
}
