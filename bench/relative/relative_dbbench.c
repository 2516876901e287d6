/*
 * Parses the output of RocksDB's or LevelDB's db_bench, which has lines such as:
 *
 *     RocksDB:    version 7.8.3
 *     fillseq      :   2.5 micros/op 399999 ops/sec 0.05 seconds 20000 operations;  160.2 MB/s
 *
 * Each result line becomes a row. Its step gets the name that goblin-bench kv uses for that test.
 */
#include "bench/relative/relative.h"

#include "base/explain.h"
#include "base/macros.h"

#include <errno.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum { LINE_MAX_BYTES = 4096 };

static const double us_per_s = 1e6;

/* The parser's state. The settings come from the file's name and from earlier lines, and apply to
 * the results that follow. */
struct dbbench_parser {
    struct gb_relative_rows *rows;
    unsigned source;
    bool reverse; /* range scans ran backwards */
    char engine[GB_RELATIVE_NAME];
    char version[GB_RELATIVE_NAME];
    unsigned long threads;
};

static void copy_word(char *to, const char *from, size_t len)
{
    len = len < GB_RELATIVE_NAME ? len : GB_RELATIVE_NAME - 1;
    memcpy(to, from, len);
    to[len] = '\0';
}

/* Writes to `step` the name that goblin-bench kv uses for a db_bench test. A test that is not
 * listed keeps its name. */
static void translate_test_name(char *step, const char *name, size_t len, bool reverse)
{
    static const struct {
        const char *name;
        const char *step;
        const char *reverse;
    } known[] = {
        {"seekrandomwhilewriting", "fwdrangeww", "revrangeww"},
        {"fwdrangewhilewriting", "fwdrangeww", NULL},
        {"revrangewhilewriting", "revrangeww", NULL},
        {"readwhilewriting", "readww", NULL},
        {"seekrandom", "fwdrange", "revrange"},
        {"multireadrandom", "multiread", NULL},
        {"overwriteandwait", "overwrite", NULL},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(known); i++) {
        if (strlen(known[i].name) == len && memcmp(known[i].name, name, len) == 0) {
            const char *kv_name = reverse && known[i].reverse ? known[i].reverse : known[i].step;
            copy_word(step, kv_name, strlen(kv_name));
            return;
        }
    }
    copy_word(step, name, len);
}

/* Returns true if a parameter of a test name, such as ".t1", equals kv's default. */
static bool is_default(const char *parameter, size_t len)
{
    static const char *const defaults[] = {".t1", ".s0", ".v400", ".wal_disabled"};
    for (size_t i = 0; i < GB_ARRAY_LEN(defaults); i++) {
        if (strlen(defaults[i]) == len && memcmp(defaults[i], parameter, len) == 0) {
            return true;
        }
    }
    return false;
}

void gb_relative_step_name(char step[GB_RELATIVE_NAME], const char *test, bool reverse)
{
    size_t len = strcspn(test, ".");
    translate_test_name(step, test, len, reverse);
    for (test += len; *test != '\0'; test += len) {
        size_t used = strlen(step);
        len = 1 + strcspn(test + 1, ".");
        if (!is_default(test, len)) {
            snprintf(step + used, GB_RELATIVE_NAME - used, "%.*s", (int)len, test);
        }
    }
}

/* Parses the number that precedes `unit` in the line. Returns false unless there is one and it is
 * positive. */
static bool parse_number_before(const char *line, const char *unit, double *number)
{
    const char *at = strstr(line, unit);
    while (at && at > line && at[-1] == ' ') {
        at--;
    }
    const char *begin = at;
    while (begin && begin > line && begin[-1] != ' ') {
        begin--;
    }
    char *end = NULL;
    *number = begin ? strtod(begin, &end) : 0;
    return begin && end == at && end > begin && isfinite(*number) && *number > 0;
}

/* Appends a row for the test `name`, with the current engine, version and thread count. */
static int add_row(struct dbbench_parser *parser, const char *name, size_t len, double qps,
                   struct goblin_error *error)
{
    struct gb_relative_row row = {
        .workload = GB_RELATIVE_DBBENCH, .qps = qps, .source = parser->source};
    memcpy(row.engine, parser->engine, sizeof(row.engine));
    memcpy(row.version, parser->version, sizeof(row.version));
    char test[2 * GB_RELATIVE_NAME];
    snprintf(test, sizeof(test), "%.*s.t%lu", (int)len, name, parser->threads);
    gb_relative_step_name(row.step, test, parser->reverse);
    return gb_relative_rows_add(parser->rows, &row, error);
}

/* ---- version and result lines --------------------------------------------------------------- */

static void parse_version(struct dbbench_parser *parser, const char *line)
{
    static const struct {
        const char *label;
        const char *engine;
    } labels[] = {{"RocksDB:", "rocksdb"}, {"LevelDB:", "leveldb"}};
    static const char word[] = "version";
    for (size_t i = 0; i < GB_ARRAY_LEN(labels); i++) {
        const char *at = strstr(line, word);
        if (strncmp(line, labels[i].label, strlen(labels[i].label)) == 0 && at) {
            at += strlen(word);
            at += strspn(at, " ");
            copy_word(parser->engine, labels[i].engine, strlen(labels[i].engine));
            copy_word(parser->version, at, strcspn(at, " \r"));
        }
    }
}

/* Adds a row if the line is a result ("name : ..."), and ignores other lines. Without a rate in
 * ops/sec, the rate is computed from micros/op. */
static int parse_result(struct dbbench_parser *parser, const char *line, struct goblin_error *error)
{
    size_t len = strcspn(line, " :");
    const char *colon = line + len + strspn(line + len, " ");
    double number = 0;
    if (len == 0 || line[0] == '.' || *colon != ':') {
        return 0;
    }
    if (parse_number_before(line, "ops/sec", &number)) {
        return add_row(parser, line, len, number, error);
    }
    return parse_number_before(line, "micros/op", &number)
               ? add_row(parser, line, len, us_per_s / number, error)
               : 0;
}

/* ---- splitting the text into lines ---------------------------------------------------------- */

/* Sets the thread count to the last positive number that directly follows `label` in `text`, if
 * there is one. */
static void parse_threads(struct dbbench_parser *parser, const char *text, const char *label)
{
    while ((text = strstr(text, label)) != NULL) {
        text += strlen(label);
        parser->threads = *text >= '1' && *text <= '9' ? strtoul(text, NULL, 10) : parser->threads;
    }
}

static int parse_line(struct dbbench_parser *parser, const char *line, struct goblin_error *error)
{
    /* Skip progress output, which is overwritten after each CR. */
    const char *last = strrchr(line, '\r');
    const char *rest = last && last[1] ? last + 1 : line;
    parser->reverse = parser->reverse || strstr(line, "--reverse_iterator=true") ||
                      strstr(line, "--reverse_iterator=1");
    parse_threads(parser, line, "--threads=");
    parse_version(parser, rest);
    return parse_result(parser, rest, error);
}

int gb_relative_dbbench(const char *text, size_t len, const char *name, unsigned source,
                        struct gb_relative_rows *rows, struct goblin_error *error)
{
    struct dbbench_parser parser = {
        .rows = rows, .source = source, .engine = "rocksdb", .threads = 1};
    const char *end = text + len;
    size_t before = rows->count;
    int rc = 0;
    parser.reverse = strstr(name, "revrange") != NULL;
    parse_threads(&parser, name, ".t");
    while (text < end && rc == 0) {
        char line[LINE_MAX_BYTES];
        const char *newline = memchr(text, '\n', (size_t)(end - text));
        size_t line_len = (size_t)((newline ? newline : end) - text);
        size_t kept = line_len < sizeof(line) ? line_len : sizeof(line) - 1;
        memcpy(line, text + line_len - kept, kept); /* keep only the end of an overlong line */
        line[kept] = '\0';
        rc = parse_line(&parser, line, error);
        text += line_len;
        if (newline != NULL) {
            text++;
        }
    }
    if (rc == 0 && rows->count == before) {
        gb_explain_set(error, "it is neither from goblin-bench kv nor from db_bench");
        rc = -EBADMSG;
    }
    return rc;
}
