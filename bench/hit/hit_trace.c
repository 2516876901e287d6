/*
 * Reads the *trace* of `goblin-bench hit-ratio`, the list of requests that the benchmark replays
 * through each cache. A trace is text with one request on each line, as KEY [SIZE [put]]:
 *
 *     /logo.png 5120         # a get; after a miss, the benchmark puts 5,120 bytes
 *     /index.html            # a get of an object with the default size
 *     "build 7",90000,put    # an upload: a put that no get precedes
 *
 * Users export traces from logs and spreadsheets, so the parser accepts spaces, tabs or commas
 * between fields, quoted fields, a byte order mark, and any kind of line end. A first line such as
 * "sep=;" declares another separator.
 *
 * Each distinct key becomes a numbered *object*, and a request holds only that number. The *corpus*
 * is the table of the objects, with their sizes and totals. The sizes can be scaled afterwards, so
 * that the store holds a chosen share of their total. hit_trace.h describes each function.
 */
#include "bench/hit/hit_trace.h"

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "bench/workload/source.h"

#include <ctype.h>
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define BYTE_ORDER_MARK "\xef\xbb\xbf"

/* The positions of the fields in a line, and their number. */
enum { KEY, SIZE, OPERATION, FIELDS };

void gb_hit_trace_fini(struct gb_hit_trace *trace)
{
    gb_corpus_build_fini(&trace->objects);
    free(trace->requests);
    *trace = (struct gb_hit_trace){};
}

/* Sets an object's size, and updates the totals of the corpus. */
static void set_size(struct gb_corpus *corpus, uint64_t object, uint64_t size_bytes)
{
    corpus->total_bytes += size_bytes - corpus->sizes[object];
    corpus->max_bytes = gb_max(corpus->max_bytes, size_bytes);
    corpus->sizes[object] = size_bytes;
}

int gb_hit_trace_add(struct gb_hit_trace *trace, const char *key, uint64_t size_bytes,
                     bool is_upload)
{
    uint32_t object = 0;
    int rc = gb_corpus_build_intern(&trace->objects, key, strlen(key), &object);
    if (rc < 0) {
        return rc;
    }
    if (trace->objects.corpus.sizes[object] == 0) {
        set_size(&trace->objects.corpus, object, gb_max(size_bytes, 1));
    }
    if (trace->count == trace->capacity) {
        const uint64_t capacity = 2 * trace->capacity + 1024;
        struct gb_hit_request *requests = realloc(trace->requests, capacity * sizeof(*requests));
        if (requests == NULL) {
            return -ENOMEM;
        }
        trace->requests = requests;
        trace->capacity = capacity;
    }
    trace->requests[trace->count++] = (struct gb_hit_request){object, is_upload};
    if (!is_upload) {
        trace->gets++;
    }
    return 0;
}

/* Reads a line without its LF, CRLF or CR. At the end of the file the line is empty. */
static int read_line(FILE *file, char line[GB_HIT_LINE_MAX_BYTES + 1], struct goblin_error *error)
{
    size_t len = 0;
    int c = getc_unlocked(file);
    for (; c != EOF && c != '\n' && c != '\r'; c = getc_unlocked(file)) {
        if (c == '\0') {
            return gb_explain_fail(error, -EINVAL, "the line has a NUL byte: give text in UTF-8");
        }
        if (len == GB_HIT_LINE_MAX_BYTES) {
            return gb_explain_fail(error, -EINVAL, "the line is longer than %zu bytes", len);
        }
        line[len++] = (char)c;
    }
    line[len] = '\0';
    if (c == '\r') {
        c = getc_unlocked(file);
        if (c != '\n') {
            (void)ungetc(c, file);
        }
    }
    return ferror(file) ? gb_explain_fail(error, -EIO, "%s", strerror(errno)) : 0;
}

/* Removes the quotes of the field at *at in place, as in RFC 4180, and advances *at past it.
 * Returns false if the field is not closed, or text follows its closing quote. */
static bool unquote(char **at, const char *separators)
{
    char *to = *at;
    char *from = to + 1;
    for (; from[0] != '"' || from[1] == '"'; from++) {
        if (*from == '\0') {
            return false;
        }
        from += *from == '"' ? 1 : 0;
        *to++ = *from;
    }
    *to = '\0';
    *at = from + 1;
    return strchr(separators, **at) != NULL;
}

/* The characters that separate fields. By default `all` is space, tab and comma, and each of them
 * ends a field. After "sep=;" the semicolon replaces the comma and is the only one in `ends`, so a
 * key may then contain blanks. */
struct separators {
    char all[4];      /* space, tab, and at index 2 the comma or the declared separator */
    const char *ends; /* those of them that end a field without quotes */
};

/* Splits a line in place. Returns the number of fields, FIELDS + 1 if there are too many, or
 * -EINVAL for a misplaced quote. */
static int split_line(char *at, const struct separators *by, const char *fields[FIELDS + 1])
{
    const char *separators = by->all;
    int count = 0;
    for (at += strspn(at, separators); count <= FIELDS && *at != '\0' && *at != '#';
         at += strspn(at, separators)) {
        fields[count] = at;
        if (*at != '"') {
            at += strcspn(at, by->ends);
            while (isblank((unsigned char)at[-1])) {
                at--;
            }
        } else if (!unquote(&at, separators)) {
            return -EINVAL;
        }
        if (*at != '\0') {
            *at++ = '\0';
        }
        /* A spreadsheet may quote empty cells. */
        count += fields[count][0] != '\0' ? 1 : 0;
    }
    return count;
}

/* Returns the separator that a line such as "sep=;" declares, as spreadsheets write it, or NUL. */
static char find_declared_separator(const char *line)
{
    const bool is_quoted = line[0] == '"';
    line += is_quoted ? 1 : 0;
    if (strncasecmp(line, "sep=", 4) != 0 || line[4] == '"' ||
        (line[4] != '\t' && !ispunct((unsigned char)line[4]))) {
        return '\0';
    }
    const char padding[] = {line[4], ' ', is_quoted ? '"' : ' ', '\0'};
    if (line[4 + strspn(line + 4, padding)] != '\0') {
        return '\0';
    }
    return line[4];
}

/* Adds the request of one line to the trace. A line without fields is ignored. split_line skips
 * empty fields, so a missing key, as in ",100", is detected before the split. A line such as
 * "a;100" is refused, because it would otherwise silently count as one key without a size. */
static int parse_line(struct gb_hit_trace *trace, char *line, const struct separators *by,
                      struct goblin_error *error)
{
    const char *separators = by->all;
    const char *first = line + strspn(line, " \t");
    const bool is_quoted = *first == '"';
    const bool lacks_key = *first == separators[2] ||
                           (gb_has_prefix(first, "\"\"") && strchr(separators, first[2]) != NULL);
    const char *fields[FIELDS + 1] = {"", "", "", ""};
    const int count = split_line(line, by, fields);
    if (count < 0) {
        return gb_explain_fail(error, count, "a quoted field must end with its closing quote");
    }
    if (count == 0) {
        return 0;
    }
    if (lacks_key || strlen(fields[KEY]) > GB_CORPUS_KEY_MAX) {
        return gb_explain_fail(error, -EINVAL, "a key must have 1 to %d bytes", GB_CORPUS_KEY_MAX);
    }
    const char *semicolon = is_quoted ? NULL : strchr(fields[KEY], ';');
    if (count == 1 && semicolon != NULL && strspn(semicolon + 1, "0123456789") > 0) {
        return gb_explain_fail(
            error, -EINVAL,
            "a semicolon does not separate fields: use spaces or commas, or add a size");
    }
    const char *size = fields[SIZE];
    const uint64_t bytes = count > SIZE ? strtoull(size, NULL, 10) : GB_HIT_VALUE_DEFAULT_BYTES;
    if (size[strspn(size, "0123456789")] != '\0' || bytes > GB_HIT_VALUE_MAX_BYTES) {
        return gb_explain_fail(error, -EINVAL, "\"%.32s\" is not a size: give 0 to %d bytes", size,
                               GB_HIT_VALUE_MAX_BYTES);
    }
    if (count > FIELDS || (count == FIELDS && strcasecmp(fields[OPERATION], "put") != 0)) {
        return gb_explain_fail(error, -EINVAL, "unexpected \"%.32s\": a line is KEY [SIZE [put]]",
                               fields[count - 1]);
    }
    if (trace->count == GB_HIT_REQUESTS_MAX) {
        return gb_explain_fail(error, -EINVAL, "more than %d requests", GB_HIT_REQUESTS_MAX);
    }
    int rc = gb_hit_trace_add(trace, fields[KEY], bytes, count == FIELDS);
    return rc < 0 ? gb_explain_fail(error, rc, "%s", strerror(-rc)) : 0;
}

int gb_hit_trace_read(struct gb_hit_trace *trace, FILE *file, const char *name,
                      struct goblin_error *error)
{
    char line[GB_HIT_LINE_MAX_BYTES + 1] = "";
    struct separators separators = {" \t,", separators.all};
    for (uint64_t number = 1; !feof(file); number++) {
        int rc = read_line(file, line, error);
        char *text = line + (gb_has_prefix(line, BYTE_ORDER_MARK) ? strlen(BYTE_ORDER_MARK) : 0);
        if (rc == 0 && number == 1 && find_declared_separator(text) != '\0') {
            separators.all[2] = find_declared_separator(text);
            separators.ends = separators.all + 2;
        } else if (rc == 0) {
            rc = parse_line(trace, text, &separators, error);
        }
        if (rc < 0) {
            gb_explain_wrap(error, "%s:%" PRIu64, name, number);
            gb_explain_scrub(error);
            return rc;
        }
    }
    return trace->gets > 0 ? 0 : gb_explain_fail(error, -EINVAL, "%s: the trace has no gets", name);
}

int gb_hit_trace_load(struct gb_hit_trace *trace, const char *path, struct goblin_error *error)
{
    if (strcmp(path, "-") == 0) {
        return gb_hit_trace_read(trace, stdin, "standard input", error);
    }
    struct gb_workload_source source;
    int rc = gb_source_open(&source, path, error);
    if (rc < 0) {
        return rc;
    }
    rc = gb_hit_trace_read(trace, source.file, path, error);
    int closed = gb_source_close(&source, path, feof(source.file), error);
    return closed < 0 ? closed : rc;
}

/* Multiplies all sizes by one factor, so that the store holds `percent` of their total. For
 * example, 256 MiB and 10 percent make the total 2,560 MiB. Each size is then limited to between 16
 * bytes and just under a sixteenth of the store. */
void gb_hit_trace_scale(struct gb_hit_trace *trace, uint64_t store_bytes, double percent)
{
    struct gb_corpus *corpus = &trace->objects.corpus;
    const double factor = (double)store_bytes * 100 / percent / (double)corpus->total_bytes;
    /* The 4 KiB leave space for memcached's header, which would otherwise double its page size. */
    const uint64_t max_bytes = gb_min(store_bytes / 16, GB_HIT_VALUE_MAX_BYTES) - 4 * GB_KIB;
    corpus->max_bytes = 0;
    for (uint64_t i = 0; i < corpus->count; i++) {
        const double bytes = (double)corpus->sizes[i] * factor;
        set_size(corpus, i, bytes < (double)max_bytes ? gb_max((uint64_t)bytes, 16) : max_bytes);
    }
}
