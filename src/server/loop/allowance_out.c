/*
 * Keeps the kernel's socket buffers within their budget.
 *
 * Problem: The kernel lets each socket hold megabytes, and a container is charged for them. Fixed
 * small buffers would bound that, but would also limit fast transfers over long distances.
 *
 * Method: Each direction of a connection has an *allowance*. It starts at `min_bytes`,
 * which the connection's slot pays for, and grows from the budget's spare part. A transfer that has
 * shown its speed may take more of that than one that has not. Fast outputs share most of it
 * equally, so that the first do not starve later ones or uploads. Once a second, an allowance
 * shrinks to what the transfer has used. Output is limited by writing no more than the allowance
 * leaves. Input is limited by watching the receive buffer, which the kernel enlarges only when it
 * is read. The kernel sizes a send buffer until the budget refuses; only then is it set. A receive
 * buffer starts set, and is left to the kernel only once it is large, because a peer that has seen
 * a large window stalls at a small one.
 *
 * Invariants: An allowance is at least `min_bytes`, and the excess is counted in
 * limits.socket_extra_bytes. The send queue is no longer than its allowance.
 */
#include "server/loop/allowance.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/listen.h"

#define PERIOD_MS         1000
/* A transfer is fast once it has moved this much in a period: more than the buffers of a peer that
 * does not read. */
#define FAST_BYTES        (256 * GB_KIB)
#define UNKNOWN_MAX_BYTES (512 * GB_KIB) /* the largest allowance of any other transfer */
#define FAST_EIGHTHS      5u             /* of the spare memory, for all fast outputs together */
#define FAST_MAX_BYTES    (64 * GB_MIB)
/* A buffer has space for this many packets. A peer would wait 200 ms before each one that the
 * receive window does not admit whole. */
#define PACKETS_MIN       3u
#define PACKET_MAX_BYTES  (64 * GB_KIB) /* on loopback */
/* A receive buffer shrinks only after this many periods of little use. TCP cannot take back a
 * window, so the peer's next burst may lose packets. */
#define SLOW_PERIODS      30u
/* A receive buffer that was set grows if half of it arrives within these round trips plus the
 * delay. The window of a small buffer can be less than a quarter of it. */
#define ROUND_TRIPS       3
#define PEER_DELAY_MS     400
/* A period has few round trips of a distant peer, so its input counts once more for each of these
 * in a round trip. */
#define DISTANCE_MS       100
#define LINK_BYTES_PER_US 1250u /* 10 Gbit/s */

static void on_period(struct gb_deadline *deadline);

static void begin_period(struct gb_allowance *socket)
{
    if (!gb_wheel_is_armed(&socket->period)) {
        gb_loop_arm(socket->loop, &socket->period, socket->loop->now_ms + PERIOD_MS);
    }
}

/* Returns zeros for a unix socket. */
static struct tcp_info get_info(const struct gb_allowance *socket)
{
    struct tcp_info info = {0};
    (void)getsockopt(socket->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof(info)});
    return info;
}

/* Raises an allowance towards `wanted`, as far as the budget can spare. More than twice the bytes
 * of this period would add no speed, and would hide a slow reader's progress for seconds. Those
 * bytes count `weight` times. */
static void grow(struct gb_allowance *socket, struct gb_allowance_flow *flow, uint64_t wanted,
                 int64_t weight)
{
    const int64_t moved = (flow->checked_bytes - flow->period_bytes) * weight;
    bool is_fast = moved >= (int64_t)FAST_BYTES;
    enum gb_limits_flow kind = flow == &socket->out ? GB_LIMITS_FLOW_OUT : GB_LIMITS_FLOW_IN;
    wanted =
        gb_min(wanted, is_fast ? gb_min(2 * (uint64_t)moved, FAST_MAX_BYTES) : UNKNOWN_MAX_BYTES);
    if (wanted > flow->allowance_bytes) {
        flow->allowance_bytes +=
            (uint32_t)gb_limits_take_socket(socket->loop->limits, flow->allowance_bytes, wanted,
                                            is_fast ? kind : GB_LIMITS_FLOW_NEW);
        begin_period(socket);
    }
}

static void shrink(struct gb_allowance *socket, struct gb_allowance_flow *flow, uint64_t bytes)
{
    bytes = gb_max(bytes, socket->min_bytes);
    if (bytes < flow->allowance_bytes) {
        gb_limits_give_socket(socket->loop->limits, flow->allowance_bytes - bytes);
        flow->allowance_bytes = (uint32_t)bytes;
    }
}

/* Sets the buffer's size, which stops the kernel from choosing it. */
static void set_buffer(const struct gb_allowance *socket, struct gb_allowance_flow *flow,
                       uint64_t size)
{
    if (flow->buffer_bytes == size) {
        return;
    }
    flow->buffer_bytes = (uint32_t)size;
    const int bytes = (int)flow->buffer_bytes;
    if (flow == &socket->out) {
        const int half = bytes / 2; /* the kernel doubles the value */
        (void)setsockopt(socket->fd, SOL_SOCKET, SO_SNDBUF, &half, sizeof(half));
    } else {
        gb_listen_set_receive_buffer(socket->fd, flow->buffer_bytes);
        (void)setsockopt(socket->fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, &bytes, sizeof(bytes));
    }
}

/* Returns whether the kernel should size a large receive buffer. One step of its tuning can exceed
 * a small budget, and taking that back loses packets. */
static bool should_tune_input(const struct gb_limits *limits)
{
    return limits->set.socket_spare_bytes >= FAST_MAX_BYTES && !gb_limits_are_sockets_short(limits);
}

/* Applies an allowance that has grown to a buffer that was set. A large one is left to the kernel
 * again. */
static void enlarge_buffer(const struct gb_allowance *socket, struct gb_allowance_flow *flow)
{
    int option = flow == &socket->out ? SO_SNDBUF : SO_RCVBUF;
    set_buffer(socket, flow, flow->allowance_bytes);
    if (flow->allowance_bytes >= FAST_BYTES &&
        (option == SO_SNDBUF || should_tune_input(socket->loop->limits)) &&
        gb_listen_unlock_buffer(socket->fd, option)) {
        flow->buffer_bytes = 0;
    }
}

/* ---- output -------------------------------------------------------------------------------- */

/* Returns the length of the send queue. */
static uint64_t check_output(struct gb_allowance *socket)
{
    int queued = 0;
    if (ioctl(socket->fd, SIOCOUTQ, &queued) != 0) {
        queued = 0;
    }
    socket->out.checked_bytes = (int64_t)*socket->out.total_bytes - queued;
    return (uint64_t)queued;
}

/* Returns the longest write of output that has to wait for acknowledgements. A peer delays that of
 * a lone packet by 40 ms, so one packet must not fill the allowance. */
static uint64_t write_max_bytes(const struct gb_allowance_flow *out)
{
    const uint64_t bytes = out->allowance_bytes / PACKETS_MIN;
    return bytes < PACKET_MAX_BYTES ? bytes : UINT64_MAX;
}

/* Returns the allowance for a queue of this length: twice as much, so that the next writes need no
 * check, unless others need the memory. */
static uint64_t allowance_for(const struct gb_allowance *socket, uint64_t bytes)
{
    return bytes + (gb_limits_are_sockets_short(socket->loop->limits) ? bytes / 8 : bytes);
}

/* Sets the send buffer to its allowance. If net.core.wmem_max caps it below what the round trip
 * needs, the kernel may enlarge it again, which it does only on an acknowledgement. */
static void block_output(struct gb_allowance *socket)
{
    struct gb_allowance_flow *out = &socket->out;
    set_buffer(socket, out, out->allowance_bytes);
    const uint32_t bytes = gb_listen_buffer_bytes(socket->fd, SO_SNDBUF);
    if (bytes < out->allowance_bytes / 4 * 3 &&
        bytes < (uint64_t)get_info(socket).tcpi_rtt * LINK_BYTES_PER_US &&
        gb_listen_unlock_buffer(socket->fd, SO_SNDBUF)) {
        out->buffer_bytes = 0;
    }
}

/* Counts the output as fast, or no longer, by the bytes that it has delivered in a period. */
static void set_pace(struct gb_allowance *socket, int64_t moved)
{
    _Atomic unsigned *count = &socket->loop->limits->fast_outputs;
    if (moved >= (int64_t)FAST_BYTES && socket->out.pace == GB_ALLOWANCE_SLOW) {
        socket->out.pace = GB_ALLOWANCE_FAST;
        atomic_fetch_add_explicit(count, 1, memory_order_relaxed);
        begin_period(socket);
    } else if (moved < (int64_t)FAST_BYTES && socket->out.pace == GB_ALLOWANCE_FAST) {
        socket->out.pace = GB_ALLOWANCE_SLOW;
        atomic_fetch_sub_explicit(count, 1, memory_order_relaxed);
    }
}

/* Sizes the allowance for `len` more bytes. A fast output has more than its equal share only while
 * the others do not use theirs. */
static void resize_output(struct gb_allowance *socket, uint64_t queued, size_t len)
{
    struct gb_allowance_flow *out = &socket->out;
    const struct gb_limits *limits = socket->loop->limits;
    uint64_t share = UINT64_MAX;
    if (out->pace == GB_ALLOWANCE_SLOW) {
        set_pace(socket, out->checked_bytes - out->period_bytes);
    }
    uint64_t used = atomic_load_explicit(&limits->socket_extra_bytes, memory_order_relaxed);
    if (out->pace == GB_ALLOWANCE_FAST) {
        uint64_t common = limits->set.socket_spare_bytes / 8 * FAST_EIGHTHS;
        uint64_t equal = socket->min_bytes +
                         common / atomic_load_explicit(&limits->fast_outputs, memory_order_relaxed);
        share = gb_max(equal,
                       out->allowance_bytes + common - gb_min(used, out->allowance_bytes + common));
        shrink(socket, out, gb_max(share, queued));
    }
    grow(socket, out, gb_min(allowance_for(socket, queued + len), share), 1);
}

size_t gb_allowance_space(struct gb_allowance *socket, size_t len)
{
    struct gb_allowance_flow *out = &socket->out;
    /* The queue holds at most what was not delivered at the last check. */
    if ((int64_t)(*out->total_bytes + len) - out->checked_bytes < (int64_t)out->allowance_bytes) {
        return len;
    }
    uint64_t queued = check_output(socket);
    uint32_t before = out->allowance_bytes;
    socket->needed_bytes =
        (uint32_t)gb_min(gb_max(socket->needed_bytes, queued + len), FAST_MAX_BYTES);
    resize_output(socket, queued, len);
    /* The listener's small limit on unsent output would wake the loop too often for a fast peer. */
    if (out->allowance_bytes > gb_max(before, UNKNOWN_MAX_BYTES)) {
        const int bytes = (int)out->allowance_bytes / 2;
        (void)setsockopt(socket->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof(bytes));
    }
    if (out->buffer_bytes != 0 && out->allowance_bytes > before) {
        enlarge_buffer(socket, out);
    }
    uint64_t space = out->allowance_bytes - gb_min(out->allowance_bytes, queued);
    /* With a larger buffer the socket would stay writable, and the loop would spin. */
    if (space < len && space < out->allowance_bytes / 4 &&
        out->buffer_bytes != out->allowance_bytes) {
        block_output(socket);
    }
    return len < space ? len : (size_t)gb_min(space, write_max_bytes(out));
}

void gb_allowance_discard(struct gb_allowance *socket, uint64_t kept_bytes)
{
    const struct linger reset = {.l_onoff = 1};
    if (check_output(socket) > kept_bytes) {
        (void)setsockopt(socket->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    }
}

/* ---- input --------------------------------------------------------------------------------- */

/* Raises the allowance of a receive buffer that was set, if the buffer limits the transfer. */
static void grow_input(struct gb_allowance *socket)
{
    const struct tcp_info info = get_info(socket);
    const int64_t round_trip_ms = info.tcpi_rtt / 1000;
    /* A near peer gains nothing from more than a fast link delivers in a round trip, and would keep
     * it while idle. */
    const uint64_t useful = gb_max((uint64_t)info.tcpi_rtt * LINK_BYTES_PER_US, UNKNOWN_MAX_BYTES);
    if (socket->loop->now_ms - socket->checked_ms < ROUND_TRIPS * round_trip_ms + PEER_DELAY_MS) {
        grow(socket, &socket->in, gb_min(4 * (uint64_t)socket->in.allowance_bytes, useful),
             1 + round_trip_ms / DISTANCE_MS);
    }
}

void gb_allowance_received(struct gb_allowance *socket)
{
    struct gb_allowance_flow *in = &socket->in;
    if ((int64_t)*in->total_bytes - in->checked_bytes < in->allowance_bytes / 2) {
        return;
    }
    in->checked_bytes = (int64_t)*in->total_bytes;
    const uint32_t bytes = gb_listen_buffer_bytes(socket->fd, SO_RCVBUF);
    if (in->buffer_bytes != 0) {
        grow_input(socket);
        /* A client that connected before its listener was limited has a larger buffer already. */
        if (in->allowance_bytes > gb_max(in->buffer_bytes, bytes)) {
            enlarge_buffer(socket, in);
        }
        socket->checked_ms = socket->loop->now_ms;
        return;
    }
    if (bytes <= in->allowance_bytes) {
        return;
    }
    /* The kernel has seen the transfer's speed, or it would not have enlarged the buffer. */
    in->allowance_bytes += (uint32_t)gb_limits_take_socket(
        socket->loop->limits, in->allowance_bytes, bytes, GB_LIMITS_FLOW_IN);
    begin_period(socket);
    if (in->allowance_bytes < bytes) {
        /* The allowance can be the smaller only before Linux 5.14. */
        set_buffer(socket, in, gb_max(in->allowance_bytes, PACKETS_MIN * PACKET_MAX_BYTES));
    }
}

/* Shrinks the receive buffer of a transfer that has slowed down, if others need the memory. */
static void shrink_input(struct gb_allowance *socket)
{
    struct gb_allowance_flow *in = &socket->in;
    uint64_t received = *in->total_bytes - (uint64_t)in->period_bytes;
    int unread = 0;
    struct tcp_info info;
    in->period_bytes = (int64_t)*in->total_bytes;
    socket->slow_periods = received < in->allowance_bytes / 2 ? socket->slow_periods + 1 : 0;
    if (socket->slow_periods < SLOW_PERIODS || in->allowance_bytes == socket->min_bytes ||
        !gb_limits_are_sockets_short(socket->loop->limits) ||
        ioctl(socket->fd, SIOCINQ, &unread) != 0 ||
        getsockopt(socket->fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof(info)}) != 0) {
        return;
    }
    /* Packets take up to twice the memory of their contents. */
    const uint64_t bytes =
        gb_max(gb_max(received, 2 * (uint64_t)unread), (uint64_t)PACKETS_MIN * info.tcpi_advmss);
    if (bytes < in->allowance_bytes) {
        shrink(socket, in, bytes);
        set_buffer(socket, in, in->allowance_bytes);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

static void on_period(struct gb_deadline *deadline)
{
    struct gb_allowance *socket = GB_CONTAINER_OF(deadline, struct gb_allowance, period);
    struct gb_allowance_flow *out = &socket->out;
    uint64_t min_bytes = socket->min_bytes;
    if (out->allowance_bytes > min_bytes) {
        uint64_t queued = check_output(socket);
        uint64_t moved = (uint64_t)llabs(out->checked_bytes - out->period_bytes);
        shrink(socket, out,
               gb_max(queued, gb_min(moved, allowance_for(socket, socket->needed_bytes))));
    }
    set_pace(socket, out->checked_bytes - out->period_bytes);
    socket->needed_bytes = 0;
    out->period_bytes = out->checked_bytes;
    shrink_input(socket);
    if (out->pace == GB_ALLOWANCE_FAST || out->allowance_bytes > min_bytes ||
        socket->in.allowance_bytes > min_bytes) {
        begin_period(socket);
    }
}

void gb_allowance_init(struct gb_allowance *socket)
{
    socket->out.allowance_bytes = socket->in.allowance_bytes = socket->min_bytes;
    socket->checked_ms = socket->loop->now_ms;
    socket->period.fire = on_period;
    if (gb_listen_lock_receive_buffer(socket->fd)) {
        socket->in.buffer_bytes = socket->min_bytes;
    }
}

void gb_allowance_fini(struct gb_allowance *socket)
{
    gb_wheel_drop(&socket->loop->wheel, &socket->period);
    set_pace(socket, 0);
    shrink(socket, &socket->out, 0);
    shrink(socket, &socket->in, 0);
}
