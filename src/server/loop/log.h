/*
 * The server's logs of events, accesses and slow requests. Each entry is one line of text or JSON.
 *
 * A line is built on the caller's stack and written with one write() to a descriptor opened with
 * O_APPEND, so lines of different threads never mix and no lock is needed. Reopening puts the new
 * file under the same descriptor (dup3). Each loop buffers its access lines until it is about to
 * sleep or the buffer is full. A loop must not block, so its lines go through one queue per file
 * (log_queue.h), and are counted as lost when the queue is full.
 *
 *     Text:  2026-01-31T12:00:00.123Z info listening protocol=memcache address=127.0.0.1:11211
 *     JSON:  {"time":"2026-01-31T12:00:00.123Z","level":"info","event":"listening","protocol":…}
 *
 * Threads: any, except that functions which take a loop run on that loop's thread.
 */
#ifndef GB_SERVER_LOG_H
#define GB_SERVER_LOG_H

#include <stddef.h>
#include <stdint.h>

#include <goblin/goblin.h>

#include "server/util/metrics.h"

struct gb_log;
struct gb_loop;

/* The access lines of one loop that have not been flushed yet. */
struct gb_log_buffer {
    char *bytes;
    size_t len;
};

enum gb_log_format { GB_LOG_FORMAT_TEXT = 0, GB_LOG_FORMAT_JSON = 1 };

struct gb_limits;

struct gb_log_options {
    const char *file;        /* the event log; NULL or "-": standard error */
    const char *access_file; /* NULL: no access log; "-": standard output */
    const char *slow_file;   /* the log of slow requests; NULL: use the event log */
    int64_t slow_ms;         /* threshold for a slow request; 0: log none */
    enum gb_log_format format;
    enum goblin_log_level level; /* least severe event to log; slow requests are warnings */
    struct gb_limits *limits;    /* the pool that is charged for long queues of lines; NULL: none */
};

struct gb_log_field {
    const char *name;
    const char *text; /* NULL: the value is `number` */
    size_t len;
    uint64_t number;
};

#define GB_LOG_TEXT(name_, text_)                                                                  \
    {                                                                                              \
        .name = (name_), .text = (text_), .len = strlen(text_)                                     \
    }
#define GB_LOG_SLICE(name_, slice_)                                                                \
    {                                                                                              \
        .name = (name_), .text = (slice_).data, .len = (slice_).len                                \
    }
#define GB_LOG_NUMBER(name_, number_)                                                              \
    {                                                                                              \
        .name = (name_), .number = (number_)                                                       \
    }

/* A completed request, for the access log and the log of slow requests. */
struct gb_log_access {
    const char *protocol;
    const char *peer;
    const char *command; /* "get", "PUT" */
    const char *status;  /* "HIT", "STORED", "206" */
    struct goblin_slice key;
    uint64_t bytes_in; /* bytes of the value */
    uint64_t bytes_out;
    enum gb_metrics_tier tier;
    uint64_t duration_ns;
    struct goblin_slice forwarded_for; /* HTTP only; omitted if `data` is NULL */
    struct goblin_slice target;
    const char
        *cut; /* why the connection closed before the response was complete; NULL: it did not */
};

/* Opens the log files. Errors: -ENOMEM, or the errno of open() with a message in `error`. */
int gb_log_open(struct gb_log **out, const struct gb_log_options *options,
                struct goblin_error *error);
void gb_log_close(struct gb_log *log);

/* Reopens the files by name, as after a rotation. If one cannot be opened, the old file stays in
 * use and the error is logged. */
void gb_log_reopen(struct gb_log *log);

/* Queues the calling thread's lines from now on, so that it never blocks on a log file. */
void gb_log_never_wait(void);

bool gb_log_wants(const struct gb_log *log, enum goblin_log_level level);

/* Logs an event if the log's level includes it. Lines that cannot be written are counted, and a
 * later event reports the count as lines_lost. */
void gb_log_event(struct gb_log *log, enum goblin_log_level level, const char *event,
                  const struct gb_log_field *fields, size_t count);

/* Like gb_log_event, but ignores the log's level. For the few events that an operator must not
 * miss. */
void gb_log_always(struct gb_log *log, enum goblin_log_level level, const char *event,
                   const struct gb_log_field *fields, size_t count);

/* The callback for goblin_options.log; `arg` is the struct gb_log. */
void gb_log_engine(void *arg, enum goblin_log_level level, const char *text);

/* Returns whether gb_log_access would log a request of this duration. If not, the caller can skip
 * filling in the struct. */
bool gb_log_wants_access(const struct gb_log *log, uint64_t duration_ns);
void gb_log_access(struct gb_loop *loop, const struct gb_log_access *access);
void gb_log_flush(struct gb_loop *loop);
/* Flushes and frees the loop's buffer of access lines. Call when the loop has ended. */
void gb_log_drop_buffer(struct gb_loop *loop);

#endif
