/* Suspends, resumes and aborts the request of an HTTP connection. See http_conn.h. */
#include "server/http/message/http_conn.h"

#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/feed.h"

void gb_http_ref(struct gb_http_conn *conn)
{
    gb_conn_ref(conn->socket);
}

void gb_http_unref(struct gb_http_conn *conn)
{
    gb_conn_unref(conn->socket);
}

void gb_http_suspend(struct gb_http_conn *conn)
{
    conn->session.suspended = true;
}

void gb_http_resume(struct gb_http_conn *conn)
{
    conn->session.suspended = false;
    /* A running session sees the cleared flag by itself. */
    if (!conn->session.running) {
        gb_conn_flush_soon(conn->socket);
    }
}

static void on_pause_expired(struct gb_deadline *deadline)
{
    gb_http_resume(GB_CONTAINER_OF(deadline, struct gb_http_conn, session.pause));
}

void gb_http_resume_after(struct gb_http_conn *conn, int64_t ms)
{
    conn->session.pause.fire = on_pause_expired;
    gb_loop_arm(conn->http->loop, &conn->session.pause, conn->http->loop->now_ms + ms);
}

bool gb_http_is_paused(const struct gb_http_conn *conn)
{
    return gb_wheel_is_armed(&conn->session.pause);
}

void gb_http_abort(struct gb_http_conn *conn, enum gb_conn_end why)
{
    struct gb_http_output *output = &conn->request.output;
    if (output->queue != NULL) {
        output->is_cut = true;
        output->cut_reason = why;
        return;
    }
    gb_conn_set_stage(conn->socket, GB_CONN_WORKING);
    (void)gb_conn_write(conn->socket, NULL, 0); /* flush earlier pipelined responses */
    gb_conn_abort(conn->socket, why);
}

void gb_http_end_operation(struct gb_http_conn *conn)
{
    if (conn->request.abandoned) {
        conn->http->hooks->clean(conn);
    } else {
        gb_http_resume(conn);
    }
    gb_http_unref(conn);
}

bool gb_http_has_body(const struct gb_http_conn *conn)
{
    const struct gb_http_fields *fields = &conn->request.fields;
    return fields->transfer_encoding.at != NULL ||
           (fields->content_length.at != NULL &&
            !gb_http_text_equal(fields->content_length, GB_HTTP_TEXT("0")));
}

bool gb_http_is_s3(const struct gb_http_conn *conn)
{
    return conn->http->s3_keys != NULL && !conn->listener->admin;
}

size_t gb_http_reserved_body_bytes(const struct gb_http_conn *conn)
{
    return gb_min(conn->session.unread.bytes, GB_LIMITS_BUFFER_MIN_BYTES) +
           2 * (size_t)GB_FEED_RESERVED_BYTES;
}
