/* Keeps the input of a client that does not read yet. conn_backlog.h describes the method. */
#include "server/conn/conn_backlog.h"

#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/spoolbuf.h"
#include "server/conn/conn_internal.h"

#define BACKLOG_MAX_BYTES GB_GIB

struct gb_backlog {
    struct gb_conn *conn;
    struct gb_deadline timer;
    uint64_t bytes_out; /* of the connection when the timer was armed */
    enum {
        OUTPUT_WATCHED,
        OUTPUT_STUCK, /* for as long as bytes_out is current */
        INPUT_ENDED,
    } state;
    bool is_busy; /* a job uses the buffer */
    struct gb_spoolbuf buffer;
    struct gb_spoolbuf_reader reader;
    struct gb_job flush;
    int flush_result;
    uint64_t progress_bytes; /* the connection's bytes_in when its stall timeout last restarted */
};

static void begin_job(struct gb_backlog *backlog)
{
    backlog->is_busy = true;
    gb_conn_ref(backlog->conn);
}

static void end_job(struct gb_backlog *backlog, int result)
{
    struct gb_conn *conn = backlog->conn;
    backlog->is_busy = false;
    if (result < 0 && !conn->closed) {
        const char *text =
            result == GB_SPOOLBUF_EFULL
                ? "the client reads no responses, and its input does not fit the spool"
                : goblin_strerror(result);
        const struct gb_log_field fields[] = {GB_LOG_TEXT("peer", conn->peer),
                                              GB_LOG_TEXT("error", text)};
        gb_log_event(conn->loop->log, GOBLIN_LOG_WARN, "pipeline_closed", fields, 2);
        gb_conn_abort(conn, GB_CONN_END_stalled);
    }
    gb_conn_update_state(conn);
    gb_conn_unref(conn);
}

static void on_filled(struct gb_spoolbuf_reader *reader)
{
    end_job(GB_CONTAINER_OF(reader, struct gb_backlog, reader), reader->result);
}

static void run_flush(struct gb_job *job)
{
    struct gb_backlog *backlog = GB_CONTAINER_OF(job, struct gb_backlog, flush);
    gb_spoolbuf_drop_read(&backlog->buffer, &backlog->reader);
    bool fits =
        backlog->buffer.tail_len > 0 && gb_spoolbuf_len(&backlog->buffer) <= BACKLOG_MAX_BYTES;
    if (fits) {
        backlog->flush_result = gb_spoolbuf_flush(&backlog->buffer);
    } else {
        backlog->flush_result = GB_SPOOLBUF_EFULL;
    }
}

static void end_flush(struct gb_job *job)
{
    struct gb_backlog *backlog = GB_CONTAINER_OF(job, struct gb_backlog, flush);
    end_job(backlog, backlog->flush_result);
}

static void on_timer(struct gb_deadline *timer)
{
    struct gb_backlog *backlog = GB_CONTAINER_OF(timer, struct gb_backlog, timer);
    struct gb_conn *conn = backlog->conn;
    if (conn->closed || !conn->blocked) {
        return;
    }
    if (conn->bytes_out == backlog->bytes_out) {
        backlog->state = OUTPUT_STUCK;
        gb_conn_update_state(conn);
    } else {
        gb_conn_backlog_watch(conn);
    }
}

static bool is_stuck(const struct gb_backlog *backlog)
{
    return backlog->state == OUTPUT_STUCK && backlog->bytes_out == backlog->conn->bytes_out;
}

void gb_conn_backlog_watch(struct gb_conn *conn)
{
    struct gb_loop *loop = conn->loop;
    struct gb_backlog *backlog = conn->backlog;
    if (backlog == NULL && conn->ops->has_backlog) {
        backlog = malloc(sizeof(*backlog));
        if (backlog != NULL) {
            *backlog =
                (struct gb_backlog){.conn = conn,
                                    .timer.fire = on_timer,
                                    .buffer.loop = loop,
                                    .reader = {.buffer = &backlog->buffer, .on_filled = on_filled},
                                    .flush = {.run = run_flush, .done = end_flush}};
            conn->backlog = backlog;
        }
    }
    if (backlog != NULL && backlog->state != INPUT_ENDED && !is_stuck(backlog) &&
        !gb_wheel_is_armed(&backlog->timer)) {
        backlog->state = OUTPUT_WATCHED;
        backlog->bytes_out = conn->bytes_out;
        gb_loop_arm(loop, &backlog->timer, loop->now_ms + loop->limits->set.hold_ms);
    }
}

bool gb_conn_backlog_wants(const struct gb_conn *conn)
{
    const struct gb_backlog *backlog = conn->backlog;
    return backlog != NULL && is_stuck(backlog) && !backlog->is_busy && conn->blocked &&
           !conn->input_ended && !conn->finishing;
}

void gb_conn_backlog_receive(struct gb_conn *conn)
{
    struct gb_backlog *backlog = conn->backlog;
    struct gb_spoolbuf *buffer = &backlog->buffer;
    unsigned char *to = gb_spoolbuf_reserve(buffer, 1);
    if (to == NULL) {
        begin_job(backlog);
        gb_work_submit(conn->loop->work, conn->loop, &backlog->flush);
        return;
    }
    ssize_t n = gb_conn_receive(conn, to, buffer->capacity - buffer->tail_len);
    if (n == 0) {
        backlog->state = INPUT_ENDED; /* the socket reports it again after the backlog */
    }
    buffer->tail_len += n > 0 ? (size_t)n : 0;
    /* A client that is still sending has not stalled. */
    if (conn->bytes_in - backlog->progress_bytes >= GB_LIMITS_PROGRESS_BYTES) {
        backlog->progress_bytes = conn->bytes_in;
        conn->stall_ms = conn->loop->now_ms;
    }
}

bool gb_conn_backlog_is_busy(const struct gb_conn *conn)
{
    return conn->backlog != NULL && conn->backlog->is_busy;
}

bool gb_conn_backlog_has_input(const struct gb_conn *conn)
{
    return conn->backlog != NULL &&
           (conn->backlog->is_busy || gb_spoolbuf_len(&conn->backlog->buffer) > 0);
}

size_t gb_conn_backlog_take(struct gb_conn *conn, unsigned char *to, size_t space)
{
    struct gb_backlog *backlog = conn->backlog;
    struct goblin_slice next = gb_spoolbuf_next(&backlog->reader);
    if (next.len == 0) {
        begin_job(backlog);
        gb_spoolbuf_fill(&backlog->reader);
        return 0;
    }
    size_t len = gb_min(next.len, space);
    memcpy(to, next.data, len);
    backlog->reader.offset += len;
    conn->progress_ms = conn->loop->now_ms;
    if (backlog->reader.offset == gb_spoolbuf_len(&backlog->buffer)) {
        gb_spoolbuf_rewind(&backlog->reader);
        gb_spoolbuf_clear(&backlog->buffer);
    }
    return len;
}

void gb_conn_backlog_free(struct gb_conn *conn)
{
    struct gb_backlog *backlog = conn->backlog;
    if (backlog != NULL) {
        gb_wheel_drop(&conn->loop->wheel, &backlog->timer);
        gb_spoolbuf_rewind(&backlog->reader);
        gb_spoolbuf_clear(&backlog->buffer);
        free(backlog);
    }
}
