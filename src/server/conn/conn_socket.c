/*
 * Keeps the kernel's socket buffers within their budget.
 *
 * Problem: The kernel lets each socket hold megabytes, and a container is charged for them. Fixed
 * small buffers would bound that, but would also limit fast transfers over long distances.
 *
 * Method: Each direction of a connection has an *allowance*. It starts at limits.socket_bytes,
 * which the connection's slot pays for, and grows from the budget's spare part. A transfer that has
 * shown its speed may take more of that than one that has not. Once a second, an allowance shrinks
 * to what the transfer has used. Output is limited by writing no more than the allowance leaves.
 * Input is limited by watching the receive buffer, which the kernel enlarges only when it is read.
 * In both directions the kernel sizes the buffer until the budget refuses; only then is it set. A
 * tight budget cannot absorb one step of that tuning, so there the receive buffer starts set, and
 * is left to the kernel only once it is large.
 *
 * Invariants: An allowance is at least limits.socket_bytes, and the excess is counted in
 * limits.socket_extra_bytes. The send queue is no longer than its allowance.
 */
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/conn/conn_internal.h"
#include "server/loop/listen.h"

#define PERIOD_MS         1000
/* A transfer is fast once it has moved this much in a period: more than the buffers of a peer that
 * does not read. */
#define FAST_BYTES        (256 * GB_KIB)
#define UNKNOWN_MAX_BYTES (512 * GB_KIB) /* the largest allowance of any other transfer */
#define FAST_MAX_BYTES    (64 * GB_MIB)
/* A receive buffer does not shrink below this. Its peer may have begun to send packets of 64 KiB,
 * and would wait 200 ms before each one that the window does not admit whole. */
#define SHRUNK_MIN_BYTES  (192 * GB_KIB)
#define TIGHT_BYTES       (32 * GB_KIB) /* a budget is tight if allowances start below this */
/* A receive buffer that was set grows if half of it arrives within a long round trip. */
#define ROUND_TRIP_MS     400

static void on_period(struct gb_deadline *deadline);

static void begin_period(struct gb_conn *conn)
{
    if (!gb_wheel_is_armed(&conn->socket.period)) {
        gb_loop_arm(conn->loop, &conn->socket.period, conn->loop->now_ms + PERIOD_MS);
    }
}

/* Raises an allowance towards `wanted`, as far as the budget can spare. */
static void grow(struct gb_conn *conn, struct gb_conn_flow *flow, uint64_t wanted)
{
    bool is_fast = flow->checked_bytes - flow->period_bytes >= (int64_t)FAST_BYTES;
    enum gb_limits_flow kind = flow == &conn->socket.out ? GB_LIMITS_FLOW_OUT : GB_LIMITS_FLOW_IN;
    wanted = gb_min(wanted, is_fast ? FAST_MAX_BYTES : UNKNOWN_MAX_BYTES);
    if (wanted > flow->allowance_bytes) {
        flow->allowance_bytes += (uint32_t)gb_limits_take_socket(
            conn->loop->limits, flow->allowance_bytes, wanted, is_fast ? kind : GB_LIMITS_FLOW_NEW);
        begin_period(conn);
    }
}

static void shrink(struct gb_conn *conn, struct gb_conn_flow *flow, uint64_t bytes)
{
    bytes = gb_max(bytes, conn->loop->limits->set.socket_bytes);
    if (bytes < flow->allowance_bytes) {
        gb_limits_give_socket(conn->loop->limits, flow->allowance_bytes - bytes);
        flow->allowance_bytes = (uint32_t)bytes;
    }
}

/* Sets the buffer to the allowance, which stops the kernel from sizing it. */
static void set_buffer(const struct gb_conn *conn, struct gb_conn_flow *flow)
{
    if (flow->buffer_bytes == flow->allowance_bytes) {
        return;
    }
    flow->buffer_bytes = flow->allowance_bytes;
    const int bytes = (int)flow->buffer_bytes;
    const int half = bytes / 2; /* the kernel doubles the value */
    if (flow == &conn->socket.out) {
        (void)setsockopt(conn->fd, SOL_SOCKET, SO_SNDBUF, &half, sizeof(half));
    } else {
        (void)setsockopt(conn->fd, SOL_SOCKET, SO_RCVBUF, &half, sizeof(half));
        (void)setsockopt(conn->fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, &bytes, sizeof(bytes));
    }
}

/* Applies an allowance that has grown to a buffer that was set. A large one is left to the kernel
 * again, because net.core.wmem_max and rmem_max, which limit a set buffer, are usually small. */
static void enlarge_buffer(const struct gb_conn *conn, struct gb_conn_flow *flow)
{
    int option = flow == &conn->socket.out ? SO_SNDBUF : SO_RCVBUF;
    set_buffer(conn, flow);
    if (flow->allowance_bytes >= FAST_BYTES && gb_listen_unlock_buffer(conn->fd, option)) {
        flow->buffer_bytes = 0;
    }
}

/* ---- output -------------------------------------------------------------------------------- */

/* Returns the length of the send queue. */
static uint64_t check_output(struct gb_conn *conn)
{
    int queued = 0;
    if (ioctl(conn->fd, SIOCOUTQ, &queued) != 0) {
        queued = 0;
    }
    conn->socket.out.checked_bytes = (int64_t)conn->bytes_out - queued;
    return (uint64_t)queued;
}

size_t gb_conn_socket_space(struct gb_conn *conn, size_t len)
{
    struct gb_conn_flow *out = &conn->socket.out;
    /* The queue holds at most what was not delivered at the last check. */
    if ((int64_t)(conn->bytes_out + len) - out->checked_bytes <= (int64_t)out->allowance_bytes) {
        return len;
    }
    uint64_t queued = check_output(conn);
    uint32_t before = out->allowance_bytes;
    /* Twice the need, so that the next writes need no check. */
    grow(conn, out, 2 * (queued + len));
    /* The listener's small limit on unsent output would wake the loop too often for a fast peer. */
    if (out->allowance_bytes > gb_max(before, UNKNOWN_MAX_BYTES)) {
        const int bytes = (int)out->allowance_bytes;
        (void)setsockopt(conn->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof(bytes));
    }
    if (out->buffer_bytes != 0 && out->allowance_bytes > before) {
        enlarge_buffer(conn, out);
    }
    uint64_t space = out->allowance_bytes - gb_min(out->allowance_bytes, queued);
    /* With a larger buffer the socket would stay writable, and the loop would spin. */
    if (space < len && space < out->allowance_bytes / 4) {
        set_buffer(conn, out);
    }
    return (size_t)gb_min(len, space);
}

void gb_conn_socket_discard(const struct gb_conn *conn)
{
    const struct linger reset = {.l_onoff = 1};
    if (gb_conn_deadline_has_unsent(conn)) {
        (void)setsockopt(conn->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    }
}

/* ---- input --------------------------------------------------------------------------------- */

void gb_conn_socket_received(struct gb_conn *conn)
{
    struct gb_conn_flow *in = &conn->socket.in;
    /* The input of a unix socket is charged to its sender. */
    if ((int64_t)conn->bytes_in - in->checked_bytes < in->allowance_bytes / 2 ||
        conn->listener->is_unix) {
        return;
    }
    in->checked_bytes = (int64_t)conn->bytes_in;
    int bytes = 0;
    if (getsockopt(conn->fd, SOL_SOCKET, SO_RCVBUF, &bytes, &(socklen_t){sizeof(bytes)}) != 0) {
        return;
    }
    if (in->buffer_bytes != 0) {
        if (conn->loop->now_ms - conn->socket.checked_ms < ROUND_TRIP_MS) {
            grow(conn, in, 4 * (uint64_t)in->allowance_bytes);
        }
        /* A client that connected before its listener was limited has a larger buffer already. */
        if (in->allowance_bytes > gb_max(in->buffer_bytes, (uint32_t)bytes)) {
            enlarge_buffer(conn, in);
        }
        conn->socket.checked_ms = conn->loop->now_ms;
        return;
    }
    if ((uint32_t)bytes <= in->allowance_bytes) {
        return;
    }
    /* The kernel has seen the transfer's speed, or it would not have enlarged the buffer. */
    in->allowance_bytes += (uint32_t)gb_limits_take_socket(conn->loop->limits, in->allowance_bytes,
                                                           (uint64_t)bytes, GB_LIMITS_FLOW_IN);
    begin_period(conn);
    if (in->allowance_bytes < (uint32_t)bytes) {
        set_buffer(conn, in);
    }
}

/* Shrinks the receive buffer of a transfer that has slowed down, if others need the memory. */
static void shrink_input(struct gb_conn *conn)
{
    struct gb_conn_flow *in = &conn->socket.in;
    uint64_t received = conn->bytes_in - (uint64_t)in->period_bytes;
    int unread = 0;
    in->period_bytes = (int64_t)conn->bytes_in;
    if (received < in->allowance_bytes / 2 && in->allowance_bytes > SHRUNK_MIN_BYTES &&
        gb_limits_are_sockets_short(conn->loop->limits) && ioctl(conn->fd, SIOCINQ, &unread) == 0) {
        /* Packets take up to twice the memory of their contents. */
        shrink(conn, in, gb_max(gb_max(received, 2 * (uint64_t)unread), SHRUNK_MIN_BYTES));
        set_buffer(conn, in);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

static void on_period(struct gb_deadline *deadline)
{
    struct gb_conn *conn = GB_CONTAINER_OF(deadline, struct gb_conn, socket.period);
    struct gb_conn_flow *out = &conn->socket.out;
    uint64_t min_bytes = conn->loop->limits->set.socket_bytes;
    if (out->allowance_bytes > min_bytes) {
        uint64_t queued = check_output(conn);
        shrink(conn, out, gb_max(queued, (uint64_t)llabs(out->checked_bytes - out->period_bytes)));
    }
    out->period_bytes = out->checked_bytes;
    shrink_input(conn);
    if (out->allowance_bytes > min_bytes ||
        conn->socket.in.allowance_bytes > gb_max(min_bytes, SHRUNK_MIN_BYTES)) {
        begin_period(conn);
    }
}

void gb_conn_socket_init(struct gb_conn *conn)
{
    const struct gb_conn_flow flow = {.allowance_bytes = conn->loop->limits->set.socket_bytes};
    conn->socket = (struct gb_conn_socket){
        .out = flow, .in = flow, .checked_ms = conn->loop->now_ms, .period.fire = on_period};
    if (flow.allowance_bytes < TIGHT_BYTES && gb_listen_lock_receive_buffer(conn->fd)) {
        conn->socket.in.buffer_bytes = flow.allowance_bytes;
    }
}

void gb_conn_socket_fini(struct gb_conn *conn)
{
    gb_wheel_drop(&conn->loop->wheel, &conn->socket.period);
    shrink(conn, &conn->socket.out, 0);
    shrink(conn, &conn->socket.in, 0);
}
