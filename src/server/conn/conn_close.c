/*
 * Decides when a connection closes: after its last response, or to make way for a new client.
 *
 * A connection that is done may first *linger*: it sends nothing more, and discards its input until
 * the client has all the output. A connection that is idle or lingering is on its loop's idle list,
 * from which loop_capacity.c *evicts* it when the server is at a limit. The close itself is
 * gb_conn_abort in conn.c.
 */
#include "server/conn/conn_close.h"

#include <errno.h>
#include <sys/socket.h>

#include "base/assert.h"
#include "base/macros.h"
#include "server/conn/conn_reservation.h"
#include "server/loop/loop_internal.h"

/* Time to discard the rest of a request that already has its response. */
#define UNREAD_LINGER_MS 5000

static bool has_written_all(const struct gb_conn *conn)
{
    return conn->sends == NULL && conn->main.first == NULL && !gb_conn_tls_is_unsent(conn) &&
           !gb_conn_is_awaiting_save(conn);
}

/* Returns whether every request so far has its response, and all output has been written. */
static bool is_quiet(const struct gb_conn *conn)
{
    return has_written_all(conn) && conn->pauses == 0 && conn->stage != GB_CONN_WORKING &&
           conn->upload == NULL;
}

/* Returns whether the input has ended inside an uploaded value, whose rest will never arrive. */
static bool is_upload_cut(const struct gb_conn *conn)
{
    return conn->upload != NULL && conn->input_ended && conn->len == 0 &&
           gb_conn_upload_wants(conn->upload);
}

static bool is_between_requests(const struct gb_conn *conn)
{
    return conn->len == 0 && conn->want == 0 && is_quiet(conn) && !gb_conn_is_receiving(conn);
}

bool gb_conn_is_busy(const struct gb_conn *conn)
{
    return conn->ops->is_busy != NULL && conn->ops->is_busy(conn);
}

/* Returns whether the connection should close: it is quiet, and the session has finished it, the
 * peer's input has ended, or the server is draining and no request has begun. A cut upload never
 * ends, so its connection only finishes the responses to earlier requests. */
static bool should_close(const struct gb_conn *conn)
{
    if (is_upload_cut(conn)) {
        return has_written_all(conn);
    }
    if (!is_quiet(conn)) {
        return false;
    }
    if (conn->finishing) {
        return true;
    }
    /* Any remaining input is an incomplete command, or it would have been dispatched. */
    bool stuck = !conn->is_ready && conn->memory_queue == NULL && !gb_conn_can_dispatch(conn);
    return (conn->input_ended && stuck) ||
           (conn->loop->draining && stuck && is_between_requests(conn) && conn->swallow == 0 &&
            !gb_conn_is_busy(conn) && !gb_conn_backlog_has_input(conn));
}

/* Discards the input of a lingering connection, and closes it at end of file or on an error. */
static void discard_input(uv_poll_t *poll, int status, int events)
{
    (void)events;
    struct gb_conn *conn = poll->data;
    char bytes[GB_CONN_SCRATCH_MIN];
    ssize_t n = 0;
    if (status >= 0) {
        n = recv(conn->fd, bytes, sizeof(bytes), 0);
    }
    if (n == 0 && status >= 0 && gb_conn_deadline_has_unsent(conn)) {
        /* The close deadline checks when the rest has been sent. */
        conn->input_ended = true;
        (void)uv_poll_stop(poll);
    } else if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
        gb_conn_abort(conn, GB_CONN_END_session);
    }
}

/*
 * Starts or continues a lingering close. Returns false if the caller should close at once.
 *
 * TCP responds to input on a closed socket with a reset, and discards the output that it has not
 * yet delivered. So if the peer may still be sending, this function shuts down only our half, and
 * input is discarded until the peer closes or a deadline passes (RFC 9112, section 9.6).
 */
static bool linger(struct gb_conn *conn)
{
    struct gb_loop *loop = conn->loop;
    bool unread = conn->stage == GB_CONN_RECEIVING;
    /* Unsent output counts against the socket budget only while the connection has its slot. */
    bool unsent = (!loop->draining || (conn->ops->lingers && !conn->input_ended)) &&
                  gb_conn_deadline_has_unsent(conn);
    if ((conn->input_ended || loop->draining) && !unsent) {
        return false;
    }
    if (conn->lingering) {
        return true;
    }
    /* Lingering is unnecessary if no input is left over or the peer has received all output. */
    if (!unread && !unsent &&
        (conn->len == 0 || gb_conn_delivered(conn) >= (int64_t)conn->bytes_out)) {
        return false;
    }
    conn->lingering = true;
    if (conn->tls != NULL) {
        gb_tls_finish(conn->tls);
    }
    gb_conn_deadline_close_after(conn, unread ? UNREAD_LINGER_MS : loop->limits->set.stall_ms);
    return shutdown(conn->fd, SHUT_WR) == 0 &&
           uv_poll_start(&conn->poll, UV_READABLE, discard_input) == 0;
}

/* Closes an idle connection to admit a new one. Returns false if it is not idle after all. The
 * slot and the charge are released here, because the acceptor checks the limits again before libuv
 * has closed the handle. */
static bool evict_idle(struct gb_idle_entry *entry)
{
    struct gb_conn *conn = GB_CONTAINER_OF(entry, struct gb_conn, idle_entry);
    GB_DEV_ASSERT(!conn->closed && conn->slot != GB_CONN_SLOT_REFUSED);
    char byte = 0;
    if (!conn->lingering && (gb_conn_is_busy(conn) || gb_conn_tls_has_more(conn) ||
                             recv(conn->fd, &byte, 1, MSG_PEEK) > 0)) {
        return false;
    }
    bool is_safe = !conn->lingering && gb_conn_deadline_expects_request(conn);
    /* The kernel may still hold the end of a response, which only the slot covers. */
    if (is_safe || gb_conn_deadline_has_unsent(conn)) {
        gb_loop_idle_begin(conn->loop, entry);
        return false;
    }
    gb_conn_abort(conn, GB_CONN_END_evicted);
    gb_conn_release_slot(conn);
    gb_conn_reservation_fini(conn);
    return true;
}

void gb_conn_mark_if_idle(struct gb_conn *conn)
{
    if (conn->ops->evictable && conn->idle_entry.next == NULL &&
        conn->slot == GB_CONN_SLOT_ADMITTED &&
        (conn->lingering || (is_between_requests(conn) && !gb_conn_is_busy(conn)))) {
        conn->idle_entry.close = evict_idle;
        gb_loop_idle_begin(conn->loop, &conn->idle_entry);
    }
}

static enum gb_conn_end close_reason(const struct gb_conn *conn)
{
    if (conn->finishing) {
        return GB_CONN_END_session;
    }
    return conn->input_ended ? GB_CONN_END_client : GB_CONN_END_drained;
}

bool gb_conn_close_if_done(struct gb_conn *conn)
{
    if (!conn->lingering && !should_close(conn)) {
        return false;
    }
    if (linger(conn)) {
        /* Refused uploads must not keep what they were refused for. */
        gb_conn_free_input(conn);
        gb_conn_reservation_settle(conn);
        gb_conn_mark_if_idle(conn);
    } else {
        gb_conn_abort(conn, close_reason(conn));
    }
    return true;
}
