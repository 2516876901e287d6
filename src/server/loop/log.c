/* Formats log lines as text or JSON, and opens, writes and reopens the log files: see log.h. */
#include "server/loop/log.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/explain.h"
#include "base/json.h"
#include "server/loop/log_queue.h"
#include "server/loop/loop.h"

#define LINE_BYTES     32768u
#define VALUE_BYTES    8000u /* limit for one escaped value, so that later fields still fit */
#define BUFFER_BYTES   65536u
#define ACCESS_FIELDS  12u
#define DURATION_FIELD 8u /* index of the access field that is written even if it is 0 */

struct log_file {
    const char *name; /* NULL: standard output or error, or no file */
    int fd;           /* -1: this log is disabled */
    /* Lines that could not be written and have not been reported yet. */
    _Atomic uint64_t lost;
    struct gb_log_queue queue;
};

struct gb_log {
    struct gb_log_options options;
    char *names[3];
    struct log_file events;
    struct log_file access;
    struct log_file slow;
    pthread_mutex_t reopen_lock;
};

struct log_line_buffer {
    char bytes[LINE_BYTES];
    size_t len;
    bool json;
};

static const char *const level_names[] = {"error", "warning", "info"};

static thread_local bool never_waits;

/* ---- lines --------------------------------------------------------------------------------- */

/* Appends text to the line, truncating it so that space for the line's terminator remains. */
static void put(struct log_line_buffer *line, const char *text, size_t len)
{
    GB_DEV_ASSERT(line->len <= sizeof(line->bytes) - 16);
    size_t space = sizeof(line->bytes) - 16 - line->len;
    len = len < space ? len : space;
    memcpy(line->bytes + line->len, text, len);
    line->len += len;
}

static void put_text(struct log_line_buffer *line, const char *text)
{
    put(line, text, strlen(text));
}

/* Appends a quoted value. Backslash, quote and bytes that are not printable ASCII become \xNN, or
 * \u00NN in JSON, so that a request is one line whatever its key contains. */
static void put_quoted(struct log_line_buffer *line, const char *text, size_t len)
{
    put_text(line, "\"");
    size_t limit = line->len + VALUE_BYTES;
    for (size_t i = 0; i < len && line->len < limit; i++) {
        unsigned char c = (unsigned char)text[i];
        char code[GB_JSON_ESCAPE_BYTES];
        size_t n = gb_json_escape(code, c, GB_JSON_ESCAPE_NUMERIC);
        if (n > 1 && !line->json) {
            n = (size_t)snprintf(code, sizeof(code), "\\x%02x", c);
        }
        put(line, code, n);
    }
    put_text(line, "\"");
}

/* Returns whether the text format can show the value without quotes. */
static bool is_plain(const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)text[i];
        if (c <= 0x20 || c >= 0x7f || c == '"' || c == '\\' || c == '=') {
            return false;
        }
    }
    return len > 0;
}

static void put_name(struct log_line_buffer *line, const char *name)
{
    put_text(line, line->json ? ",\"" : " ");
    put_text(line, name);
    put_text(line, line->json ? "\":" : "=");
}

static void put_field(struct log_line_buffer *line, const struct gb_log_field *field)
{
    put_name(line, field->name);
    if (field->text == NULL) {
        char digits[24];
        int n = snprintf(digits, sizeof(digits), "%llu", (unsigned long long)field->number);
        put(line, digits, (size_t)n);
    } else if (!line->json && is_plain(field->text, field->len)) {
        put(line, field->text, gb_min(field->len, VALUE_BYTES));
    } else {
        put_quoted(line, field->text, field->len);
    }
}

/* Starts a line with the time, the level and the event's name. */
static void begin_line(struct log_line_buffer *line, bool json, const char *level,
                       const char *event)
{
    struct timespec now;
    struct tm parts;
    char stamp[64];
    (void)clock_gettime(CLOCK_REALTIME, &now);
    (void)gmtime_r(&now.tv_sec, &parts);
    size_t n = strftime(stamp, sizeof(stamp), "%Y-%m-%dT%H:%M:%S", &parts);
    n += (size_t)snprintf(stamp + n, sizeof(stamp) - n, ".%03ldZ", now.tv_nsec / 1000000);
    line->len = 0;
    line->json = json;
    put_text(line, json ? "{\"time\":\"" : "");
    put(line, stamp, n);
    put_text(line, json ? "\",\"level\":\"" : " ");
    put_text(line, level);
    put_text(line, json ? "\",\"event\":" : " ");
    if (json || !is_plain(event, strlen(event))) {
        put_quoted(line, event, strlen(event));
    } else {
        put_text(line, event);
    }
}

static void end_line(struct log_line_buffer *line)
{
    const char *text = line->json ? "}\n" : "\n";
    memcpy(line->bytes + line->len, text, strlen(text));
    line->len += strlen(text);
}

/* ---- files --------------------------------------------------------------------------------- */

/* Counts the unwritten lines in `bytes`. The `reported` lines that they were to report count
 * again. */
static void count_lost(struct log_file *file, const char *bytes, size_t len, uint64_t reported)
{
    uint64_t lines = len > 0 ? reported : 0;
    for (size_t i = 0; i < len; i++) {
        if (bytes[i] == '\n') {
            lines++;
        }
    }
    atomic_fetch_add_explicit(&file->lost, lines, memory_order_relaxed);
}

static void write_now(void *arg, const char *bytes, size_t len, uint64_t reported)
{
    struct log_file *file = arg;
    ssize_t n = 0;
    do {
        n = write(file->fd, bytes, len);
    } while (n < 0 && errno == EINTR);
    size_t written = n > 0 ? (size_t)n : 0;
    count_lost(file, bytes + written, len - written, reported);
}

void gb_log_never_wait(void)
{
    never_waits = true;
}

/* Writes whole lines, or queues them if the calling thread must not block. */
static void write_or_queue(struct log_file *file, const char *bytes, size_t len, uint64_t reported)
{
    if (file->fd < 0) {
        return;
    }
    if (!never_waits) {
        write_now(file, bytes, len, reported);
    } else if (!gb_log_queue_add(&file->queue, file, bytes, len, reported)) {
        count_lost(file, bytes, len, reported);
    }
}

static int open_name(const char *name)
{
    int fd = open(name, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0640);
    return fd < 0 ? -errno : fd;
}

/* Opens the log `name` and stores a copy of the name in `*copy`. NULL selects `default_fd`. "-"
 * does too, except that it selects standard output if default_fd is -1. */
static int open_file(struct log_file *file, char **copy, const char *name, int default_fd,
                     struct goblin_error *error)
{
    file->fd = default_fd;
    if (name == NULL || strcmp(name, "-") == 0) {
        file->fd = name == NULL || default_fd >= 0 ? default_fd : STDOUT_FILENO;
        return GOBLIN_OK;
    }
    *copy = strdup(name);
    if (*copy == NULL) {
        file->fd = -ENOMEM;
    } else {
        file->fd = open_name(name);
    }
    if (file->fd < 0) {
        int rc = file->fd;
        file->fd = -1;
        gb_explain_set(error, "log %s: %s", name, goblin_strerror(rc));
        return rc;
    }
    file->name = *copy;
    return GOBLIN_OK;
}

int gb_log_open(struct gb_log **out, const struct gb_log_options *options,
                struct goblin_error *error)
{
    struct gb_log *log = calloc(1, sizeof(*log));
    if (log == NULL) {
        return -ENOMEM;
    }
    log->options = *options;
    log->access.fd = log->slow.fd = -1;
    (void)pthread_mutex_init(&log->reopen_lock, NULL);
    gb_log_queue_init(&log->events.queue, write_now, options->limits);
    gb_log_queue_init(&log->access.queue, write_now, options->limits);
    gb_log_queue_init(&log->slow.queue, write_now, options->limits);
    int rc = open_file(&log->events, &log->names[0], options->file, STDERR_FILENO, error);
    if (rc == GOBLIN_OK) {
        rc = open_file(&log->access, &log->names[1], options->access_file, -1, error);
    }
    if (rc == GOBLIN_OK) {
        rc = open_file(&log->slow, &log->names[2], options->slow_file, -1, error);
    }
    if (rc != GOBLIN_OK) {
        gb_log_close(log);
        return rc;
    }
    *out = log;
    return GOBLIN_OK;
}

static void close_file(struct log_file *file)
{
    gb_log_queue_fini(&file->queue);
    if (file->name != NULL && file->fd >= 0) {
        (void)close(file->fd);
    }
}

void gb_log_close(struct gb_log *log)
{
    if (log == NULL) {
        return;
    }
    close_file(&log->events);
    close_file(&log->access);
    close_file(&log->slow);
    for (size_t i = 0; i < 3; i++) {
        free(log->names[i]);
    }
    (void)pthread_mutex_destroy(&log->reopen_lock);
    free(log);
}

/* Reopens one file under the same descriptor, so that concurrent writers are unaffected. */
static void reopen_file(struct gb_log *log, struct log_file *file)
{
    if (file->name == NULL) {
        return;
    }
    int fd = open_name(file->name);
    int rc = fd < 0 ? fd : 0;
    if (fd >= 0) {
        rc = dup3(fd, file->fd, O_CLOEXEC) < 0 ? -errno : 0;
        (void)close(fd);
    }
    if (rc < 0) {
        const struct gb_log_field fields[] = {
            GB_LOG_TEXT("file", file->name),
            GB_LOG_TEXT("error", goblin_strerror(rc)),
        };
        gb_log_event(log, GOBLIN_LOG_ERROR, "log not reopened", fields, 2);
    }
}

void gb_log_reopen(struct gb_log *log)
{
    (void)pthread_mutex_lock(&log->reopen_lock);
    reopen_file(log, &log->events);
    reopen_file(log, &log->access);
    reopen_file(log, &log->slow);
    (void)pthread_mutex_unlock(&log->reopen_lock);
}

/* ---- events -------------------------------------------------------------------------------- */

bool gb_log_wants(const struct gb_log *log, enum goblin_log_level level)
{
    return level <= log->options.level;
}

void gb_log_event(struct gb_log *log, enum goblin_log_level level, const char *event,
                  const struct gb_log_field *fields, size_t count)
{
    if (gb_log_wants(log, level)) {
        gb_log_always(log, level, event, fields, count);
    }
}

void gb_log_always(struct gb_log *log, enum goblin_log_level level, const char *event,
                   const struct gb_log_field *fields, size_t count)
{
    struct log_line_buffer line;
    begin_line(&line, log->options.format == GB_LOG_FORMAT_JSON, level_names[level], event);
    for (size_t i = 0; i < count; i++) {
        put_field(&line, &fields[i]);
    }
    uint64_t lost = atomic_exchange_explicit(&log->events.lost, 0, memory_order_relaxed) +
                    atomic_exchange_explicit(&log->access.lost, 0, memory_order_relaxed) +
                    atomic_exchange_explicit(&log->slow.lost, 0, memory_order_relaxed);
    if (lost > 0) {
        put_field(&line, &(struct gb_log_field)GB_LOG_NUMBER("lines_lost", lost));
    }
    end_line(&line);
    write_or_queue(&log->events, line.bytes, line.len, lost);
}

void gb_log_engine(void *arg, enum goblin_log_level level, const char *text)
{
    const struct gb_log_field field[] = {GB_LOG_TEXT("text", text)};
    gb_log_event(arg, level, "store", field, 1);
}

/* ---- accesses ------------------------------------------------------------------------------ */

static bool is_slow(const struct gb_log *log, uint64_t duration_ns)
{
    return log->options.slow_ms > 0 && duration_ns >= (uint64_t)log->options.slow_ms * 1000000;
}

bool gb_log_wants_access(const struct gb_log *log, uint64_t duration_ns)
{
    return log->access.fd >= 0 || is_slow(log, duration_ns);
}

static void format_access(struct log_line_buffer *line, bool json, const char *event,
                          const struct gb_log_access *access)
{
    const struct gb_log_field fields[ACCESS_FIELDS] = {
        GB_LOG_TEXT("protocol", access->protocol),
        GB_LOG_TEXT("peer", access->peer),
        GB_LOG_TEXT("command", access->command),
        GB_LOG_SLICE("key", access->key),
        GB_LOG_TEXT("status", access->status),
        GB_LOG_NUMBER("bytes_in", access->bytes_in),
        GB_LOG_NUMBER("bytes_out", access->bytes_out),
        GB_LOG_TEXT("tier", gb_metrics_tier_names[access->tier].name),
        GB_LOG_NUMBER("us", access->duration_ns / 1000),
        {.name = "cut", .text = access->cut, .len = access->cut != NULL ? strlen(access->cut) : 0},
        GB_LOG_SLICE("forwarded_for", access->forwarded_for),
        GB_LOG_SLICE("target", access->target),
    };
    begin_line(line, json, strcmp(event, "slow") == 0 ? "warning" : "info", event);
    /* Omit absent texts and zero numbers, except the duration. */
    for (size_t i = 0; i < ACCESS_FIELDS; i++) {
        if (fields[i].text != NULL || fields[i].number != 0 || i == DURATION_FIELD) {
            put_field(line, &fields[i]);
        }
    }
    end_line(line);
}

/* Allocates the loop's buffer for access lines, if the pool can spare it. */
static bool create_buffer(struct gb_loop *loop)
{
    if (!gb_limits_take_spare(loop->limits, BUFFER_BYTES, GB_LIMITS_FOR_LINE)) {
        return false;
    }
    loop->access_lines.bytes = malloc(BUFFER_BYTES);
    if (loop->access_lines.bytes == NULL) {
        gb_limits_give(loop->limits, BUFFER_BYTES);
    }
    return loop->access_lines.bytes != NULL;
}

void gb_log_access(struct gb_loop *loop, const struct gb_log_access *access)
{
    struct gb_log *log = loop->log;
    bool json = log->options.format == GB_LOG_FORMAT_JSON;
    struct log_line_buffer line;
    if (is_slow(log, access->duration_ns)) {
        gb_metrics_add(loop->metrics, GB_METRICS_slow_requests, 1);
        format_access(&line, json, "slow", access);
        write_or_queue(log->slow.fd >= 0 ? &log->slow : &log->events, line.bytes, line.len, 0);
    }
    if (log->access.fd < 0) {
        return;
    }
    format_access(&line, json, "access", access);
    struct gb_log_buffer *buffer = &loop->access_lines;
    if (buffer->bytes == NULL && !create_buffer(loop)) {
        write_or_queue(&log->access, line.bytes, line.len, 0);
        return;
    }
    if (buffer->len + line.len > BUFFER_BYTES) {
        gb_log_flush(loop);
    }
    memcpy(buffer->bytes + buffer->len, line.bytes, line.len);
    buffer->len += line.len;
}

void gb_log_flush(struct gb_loop *loop)
{
    struct gb_log_buffer *buffer = &loop->access_lines;
    if (buffer->len > 0) {
        write_or_queue(&loop->log->access, buffer->bytes, buffer->len, 0);
        buffer->len = 0;
    }
}

void gb_log_drop_buffer(struct gb_loop *loop)
{
    gb_log_flush(loop);
    if (loop->access_lines.bytes != NULL) {
        free(loop->access_lines.bytes);
        gb_limits_give(loop->limits, BUFFER_BYTES);
    }
}
