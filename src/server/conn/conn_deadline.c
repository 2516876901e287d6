/*
 * The idle, request, stall and close timeouts of a connection; conn.h states the rules.
 *
 * Commands and writes only update timestamps and byte counts. When a deadline fires, its callback
 * computes the real due time from these, and either arms the deadline again or aborts the
 * connection.
 */
#include <linux/sockios.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>

#include "server/conn/conn_close.h"
#include "server/conn/conn_internal.h"
#include "server/loop/protocol.h"

#define REFUSED_MS      2000 /* time for a refused client's handshake and request */
#define LINGER_CHECK_MS 250  /* lets a draining server close as soon as the output is sent */
#define NEW_TLS_MS      2000 /* for a handshake, and again for the first request */
#define USED_TLS_MS     500  /* for each further request */
#define NEW_RESERVED_MS 3000 /* for the first request of a connection in a reserve */
#define STALL_CHECKS    4    /* progress checks within one stall_ms */

#define FROM_DEADLINE(deadline, member)                                                            \
    ((struct gb_conn *)(void *)((char *)(deadline)-offsetof(struct gb_conn, member)))

/* Returns whether the next step is up to the server. Such time does not count against the client's
 * idle or request timeout. */
static bool is_waiting_for_server(const struct gb_conn *conn)
{
    bool upload_waits = conn->upload != NULL && !gb_conn_wants_input(conn);
    return !conn->handshaking &&
           (conn->sends != NULL || conn->main.first != NULL || conn->memory_queue != NULL ||
            upload_waits || (conn->pauses > 0 && conn->upload == NULL) || conn->is_ready ||
            conn->push_only || conn->stage == GB_CONN_WORKING || gb_conn_is_busy(conn));
}

/* Enforces request_ms if a request is incomplete, and otherwise idle_ms. */
static void on_input_deadline(struct gb_deadline *deadline)
{
    struct gb_conn *conn = FROM_DEADLINE(deadline, input_deadline);
    struct gb_loop *loop = conn->loop;
    const struct gb_limits_options *set = &loop->limits->set;
    /* Restart the timeout if the delay is ours, or if the request has made enough progress. */
    if (is_waiting_for_server(conn)) {
        conn->command_ms = conn->progress_ms = loop->now_ms;
        conn->progress_bytes = conn->bytes_in;
    } else if (conn->partial && conn->bytes_in - conn->progress_bytes >= GB_LIMITS_PROGRESS_BYTES) {
        conn->progress_ms = loop->now_ms;
        conn->progress_bytes = conn->bytes_in;
    }
    int64_t idle_ms = conn->listener->idle_ms;
    bool limited = conn->partial ? set->request_ms > 0 : idle_ms > 0;
    int64_t due_ms =
        conn->partial ? conn->progress_ms + set->request_ms : conn->command_ms + idle_ms;
    if (!limited) {
        return; /* armed again when the next command begins */
    }
    if (due_ms > loop->now_ms) {
        gb_loop_arm(loop, deadline, due_ms);
        return;
    }
    gb_conn_abort(conn, conn->partial ? GB_CONN_END_request : GB_CONN_END_idle);
}

/* Subtracts the kernel's send queue from the bytes written. Writes alone are a poor measure of
 * progress: a socket with a large buffer rarely becomes writable, however steadily its peer
 * reads. */
int64_t gb_conn_delivered(const struct gb_conn *conn)
{
    int queued = 0;
    if (conn->listener->is_unix || ioctl(conn->fd, SIOCOUTQ, &queued) != 0) {
        queued = 0;
    }
    return (int64_t)conn->bytes_out - queued;
}

bool gb_conn_deadline_has_unsent(const struct gb_conn *conn)
{
    int unsent = 0;
    struct sockaddr_storage peer;
    /* After a reset the count remains, but the output and the peer are gone. */
    return !conn->listener->is_unix && ioctl(conn->fd, SIOCOUTQNSD, &unsent) == 0 && unsent > 0 &&
           getpeername(conn->fd, (struct sockaddr *)&peer, &(socklen_t){sizeof(peer)}) == 0;
}

/* Returns how long the client has been silent. If it has sent nothing, that includes its time in
 * the kernel's backlog, so that a queue of such clients expires at once. */
static int64_t silent_ms(const struct gb_conn *conn)
{
    struct tcp_info info;
    if (conn->bytes_in == 0 && (conn->tls == NULL || conn->handshaking) &&
        getsockopt(conn->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof(info)}) == 0) {
        return info.tcpi_last_data_recv;
    }
    return gb_conn_idle_ms(conn);
}

bool gb_conn_deadline_expects_request(struct gb_conn *conn)
{
    if (conn->tls != NULL &&
        gb_conn_idle_ms(conn) < (conn->bytes_in == 0 ? NEW_TLS_MS : USED_TLS_MS)) {
        return true;
    }
    /* The crowd of another listener must not take a place in this one's reserve. */
    if (conn->bytes_in == 0 && gb_conn_idle_ms(conn) < NEW_RESERVED_MS &&
        gb_limits_request_level(conn->loop->limits, conn->listener->number) ==
            GB_LIMITS_LEVEL_RESERVE) {
        return true;
    }
    return conn->ops->is_unused != NULL && conn->ops->is_unused(conn) &&
           silent_ms(conn) < conn->listener->protocol->first_request_ms;
}

static void arm_stall(struct gb_conn *conn)
{
    struct gb_loop *loop = conn->loop;
    int64_t due_ms = conn->stall_ms + loop->limits->set.stall_ms;
    int64_t check_ms = loop->now_ms + 1 + loop->limits->set.stall_ms / STALL_CHECKS;
    gb_loop_arm(loop, &conn->stall_deadline, check_ms < due_ms ? check_ms : due_ms);
}

/* Aborts a blocked connection whose peer has received too little within stall_ms. */
static void on_stall_deadline(struct gb_deadline *deadline)
{
    struct gb_conn *conn = FROM_DEADLINE(deadline, stall_deadline);
    struct gb_loop *loop = conn->loop;
    if (!conn->blocked) {
        return; /* armed again when the socket next fills */
    }
    int64_t delivered = gb_conn_delivered(conn);
    if (delivered - conn->stall_bytes >= GB_LIMITS_PROGRESS_BYTES) {
        conn->stall_ms = loop->now_ms;
        conn->stall_bytes = delivered;
    }
    if (loop->now_ms - conn->stall_ms < loop->limits->set.stall_ms) {
        arm_stall(conn);
    } else {
        gb_buffer_limit_discard(&conn->socket, 0);
        gb_conn_abort(conn, GB_CONN_END_stalled);
    }
}

void gb_conn_deadline_watch_output(struct gb_conn *conn)
{
    if (!gb_wheel_is_armed(&conn->stall_deadline)) {
        conn->stall_ms = conn->loop->now_ms;
        conn->stall_bytes = gb_conn_delivered(conn);
        arm_stall(conn);
    }
}

/* Replaces on_stall_deadline once the connection has a time to close, which is stored in stall_ms.
 * Until then it checks periodically whether the connection can close earlier. */
static void on_close_deadline(struct gb_deadline *deadline)
{
    struct gb_conn *conn = FROM_DEADLINE(deadline, stall_deadline);
    /* A peer that still reads the end of its output gets more time. */
    if (conn->loop->now_ms >= conn->stall_ms && gb_conn_deadline_has_unsent(conn)) {
        int64_t delivered = gb_conn_delivered(conn);
        if (delivered - conn->stall_bytes >= GB_LIMITS_PROGRESS_BYTES) {
            conn->stall_ms = conn->loop->now_ms + conn->loop->limits->set.stall_ms;
            conn->stall_bytes = delivered;
        } else if (conn->stage != GB_CONN_RECEIVING) {
            gb_buffer_limit_discard(&conn->socket, 0);
        }
    }
    if (conn->loop->now_ms < conn->stall_ms) {
        gb_loop_arm(conn->loop, deadline, conn->loop->now_ms + LINGER_CHECK_MS);
        gb_conn_update_state(conn);
        return;
    }
    gb_conn_abort(conn, conn->finishing ? GB_CONN_END_session : GB_CONN_END_request);
}

void gb_conn_deadline_close_after(struct gb_conn *conn, int64_t ms)
{
    if (conn->stall_deadline.fire != on_close_deadline) {
        conn->stall_deadline.fire = on_close_deadline;
        conn->stall_ms = conn->loop->now_ms + ms;
        conn->stall_bytes = gb_conn_delivered(conn);
        gb_loop_arm(conn->loop, &conn->stall_deadline, conn->loop->now_ms + LINGER_CHECK_MS);
    }
}

void gb_conn_deadline_start(struct gb_conn *conn)
{
    const struct gb_limits_options *set = &conn->loop->limits->set;
    int64_t timeout_ms = conn->handshaking ? set->request_ms : conn->listener->idle_ms;
    conn->input_deadline.fire = on_input_deadline;
    conn->stall_deadline.fire = on_stall_deadline;
    if (timeout_ms > 0) {
        gb_loop_arm(conn->loop, &conn->input_deadline, conn->loop->now_ms + timeout_ms);
    }
    if (conn->slot == GB_CONN_SLOT_REFUSED) {
        gb_conn_deadline_close_after(conn, REFUSED_MS);
    }
}
