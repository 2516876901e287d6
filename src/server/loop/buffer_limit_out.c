/*
 * Limits a socket's send queue, so that the kernel's memory for output stays within a budget.
 *
 * The socket's *buffer limit* is a small minimum plus its *allocation* from the budget
 * (util/socket_budget.h). The *owner*, the connection that writes to the socket, asks here before
 * each write how much it may write (buffer_limit.h).
 *
 * Problem: A download to a distant client needs megabytes in the kernel, and a container is charged
 * for them. The client may pause at any moment, and would then keep that memory.
 *
 * Method: Bytes within the TCP window that the peer has announced leave the queue even if the
 * peer's application never reads again. The socket allocates these as *moving* bytes, up to twice
 * what TCP may have in flight, so the buffer limit grows as fast as TCP speeds up. Only a few bytes
 * may wait beyond the window, as *standing* bytes. The owner writes no more than fits in the buffer
 * limit. When the limit is used up, a *check* measures the queue and sizes the limit again. A
 * *review* returns the part of the allocation that the queue no longer needs: first when the output
 * should have arrived, and then once a second.
 *
 * Moving bytes do stay if the peer has lost its link, and only a reset of the connection frees
 * them. A review resets such a connection only while lost peers hold much of the budget, because
 * the peer may still come back.
 *
 * A socket that has used up its buffer limit must not poll as writable, or the event loop would
 * spin. If the peer's pace is the cause, the socket has unsent bytes, and TCP_NOTSENT_LOWAT reports
 * when half of them have left. If the budget is the cause, all bytes may be in flight, so the
 * kernel's send buffer is set to the buffer limit instead.
 *
 * Invariants: The bytes written since `checked_bytes` fit in the buffer limit, and so does the
 * queue. No low-water mark is set during a write.
 */
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/buffer_limit.h"
#include "server/loop/listen.h"
#include "server/util/tcp_state.h"

#define BATCH_BYTES   (128 * GB_KIB) /* unsent output that makes a wake-up and a read worthwhile */
#define LOST_TIMEOUTS 4u /* retransmission timeouts; doubling from 200 ms, 4 take at least 3 s */

static uint64_t buffer_limit_of(const struct gb_buffer_limit *socket)
{
    return socket->min_bytes + gb_socket_allocation_bytes(socket->out.allocation);
}

/* Returns by how much `bytes` exceeds `limit`, or 0. */
static uint64_t beyond(uint64_t bytes, uint64_t limit)
{
    return bytes - gb_min(bytes, limit);
}

/* Returns the length of the send queue. Sets `checked_bytes` to the count of bytes that have been
 * *delivered*: all that the owner has written, less those in the queue. */
static uint64_t measure_queue(struct gb_buffer_limit *socket)
{
    int queued = 0;
    if (ioctl(socket->fd, SIOCOUTQ, &queued) != 0) {
        queued = 0;
    }
    socket->out.checked_bytes = (int64_t)*socket->out.total_bytes - queued;
    return (uint64_t)queued;
}

/* Asks the budget for `wanted`, but keeps enough for the `queued` bytes. `capacity_end`, the count
 * of written bytes up to which the socket is known to accept output, is lowered to fit the
 * result. */
static void resize_allocation(struct gb_buffer_limit *socket, struct gb_socket_allocation wanted,
                              uint64_t queued)
{
    struct gb_buffer_limit_out *out = &socket->out;
    if (out->is_lost) {
        out->is_lost = false;
        atomic_fetch_sub(&socket->loop->limits->sockets.lost_bytes, out->allocation.moving_bytes);
    }
    gb_buffer_limit_allocate(socket, GB_SOCKET_OUT, wanted, beyond(queued, socket->min_bytes));
    GB_ASSERT(queued <= buffer_limit_of(socket));
    out->capacity_end =
        gb_min(out->capacity_end, *out->total_bytes + buffer_limit_of(socket) - queued);
}

static uint32_t delivered_since_review(const struct gb_buffer_limit_out *out)
{
    return (uint32_t)gb_min((uint64_t)llabs(out->checked_bytes - out->reviewed_bytes),
                            GB_BUFFER_LIMIT_MAX_BYTES);
}

/* Returns whether the peer has stopped acknowledging. A peer that has only paused acknowledges all
 * bytes that fit in its window. */
static bool is_peer_lost(const struct gb_buffer_limit *socket)
{
    struct gb_tcp_state tcp;
    return gb_tcp_state_read(&tcp, socket->fd) && tcp.timeouts >= LOST_TIMEOUTS &&
           tcp.window_bytes > 0;
}

/* Frees the queue at once. The owner then finds the connection reset, as if by the peer. */
static bool reset_connection(const struct gb_buffer_limit *socket)
{
    const struct sockaddr nobody = {.sa_family = AF_UNSPEC};
    return connect(socket->fd, &nobody, sizeof(nobody)) == 0;
}

/* The review: shrinks the allocation to what is still queued, and handles a lost peer. */
static void on_review(struct gb_deadline *deadline)
{
    struct gb_buffer_limit *socket = GB_CONTAINER_OF(deadline, struct gb_buffer_limit, out.review);
    struct gb_buffer_limit_out *out = &socket->out;
    struct gb_socket_budget *budget = &socket->loop->limits->sockets;
    resize_allocation(socket, (struct gb_socket_allocation){}, measure_queue(socket));
    if (out->allocation.moving_bytes > 0 && is_peer_lost(socket)) {
        out->is_lost = true;
        atomic_fetch_add(&budget->lost_bytes, out->allocation.moving_bytes);
        if (gb_socket_budget_has_lost_much(budget) && reset_connection(socket)) {
            resize_allocation(socket, (struct gb_socket_allocation){}, 0);
        }
    }
    out->recent_bytes = delivered_since_review(out);
    out->reviewed_bytes = out->checked_bytes;
    if (gb_socket_allocation_bytes(out->allocation) > 0) {
        gb_loop_arm(socket->loop, deadline, socket->loop->now_ms + GB_BUFFER_LIMIT_PERIOD_MS);
    }
}

/* Schedules the review for when the output should have arrived: after three round trips and the
 * short delay `hold_ms`. */
static void plan_review(struct gb_buffer_limit *socket, uint32_t round_trip_us)
{
    struct gb_deadline *review = &socket->out.review;
    struct gb_loop *loop = socket->loop;
    const int64_t at_ms = loop->now_ms + loop->limits->set.hold_ms + 3 * (round_trip_us / 1000L);
    if (!gb_wheel_is_armed(review) || at_ms < review->at_ms) {
        review->fire = on_review;
        gb_loop_arm(loop, review, at_ms);
    }
}

/* Sets the buffer's size, which stops the kernel from choosing it. */
static void set_buffer(struct gb_buffer_limit *socket, uint64_t bytes)
{
    const int half = (int)(bytes / 2); /* the kernel doubles the value */
    socket->out.buffer_bytes = (uint32_t)bytes;
    (void)setsockopt(socket->fd, SOL_SOCKET, SO_SNDBUF, &half, sizeof(half));
}

static void unlock_buffer(struct gb_buffer_limit *socket)
{
    if (gb_listen_unlock_buffer(socket->fd, SO_SNDBUF)) {
        socket->out.buffer_bytes = 0;
    }
}

/* Sets TCP_NOTSENT_LOWAT. 0 removes the mark, whatever the system's setting is. */
static void set_low_water(struct gb_buffer_limit *socket, uint32_t bytes)
{
    if (socket->out.low_water_bytes != bytes) {
        socket->out.low_water_bytes = bytes;
        const int mark = bytes != 0 ? (int)bytes : INT32_MAX;
        (void)setsockopt(socket->fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &mark, sizeof(mark));
    }
}

/* A send queue, as a check has found it. */
struct send_queue_state {
    uint64_t bytes;
    uint64_t unsent_bytes;
    uint64_t packet_bytes;
};

/* The check: sizes the buffer limit for twice the sum of the queue and `len` more bytes, so that
 * the next writes need no check. */
static struct send_queue_state check(struct gb_buffer_limit *socket, uint64_t len)
{
    struct gb_buffer_limit_out *out = &socket->out;
    struct gb_tcp_state tcp;
    const uint64_t queued = measure_queue(socket); /* first, as the window moves with the queue */
    const bool is_tcp = gb_tcp_state_read(&tcp, socket->fd);
    const uint64_t recent = out->source == GB_BUFFER_LIMIT_FROM_SERVER
                                ? gb_max(out->recent_bytes, delivered_since_review(out))
                                : 0;
    const uint64_t flight = is_tcp ? beyond(queued, tcp.unsent_bytes) : 0;
    const uint64_t congestion = gb_max(tcp.congestion_bytes, flight);
    /* A unix socket has no window and no bytes in flight: its queue is the peer's buffer. */
    const uint64_t window =
        tcp.window_bytes == GB_TCP_STATE_UNKNOWN ? 2 * flight : gb_max(tcp.window_bytes, flight);
    const uint64_t needed =
        gb_min(beyond(2 * (queued + len), socket->min_bytes), GB_BUFFER_LIMIT_MAX_BYTES);
    const uint64_t moving = gb_min(needed, gb_min(window, 2 * congestion + BATCH_BYTES));
    /* Queueing more than the peer has taken lately would hide its progress from the server's
     * timeouts. Output from a proxy's origin gets no such addition: the origin sees only the
     * writes, so its timeout would expire if the peer slowed down. */
    const uint64_t standing = gb_min(needed - moving, BATCH_BYTES + recent);
    resize_allocation(socket, (struct gb_socket_allocation){(uint32_t)standing, (uint32_t)moving},
                      queued);
    const bool has_enough = is_tcp && gb_socket_allocation_bytes(out->allocation) >= moving;
    out->limited = has_enough ? GB_BUFFER_LIMIT_BY_PEER : GB_BUFFER_LIMIT_BY_BUDGET;
    if (out->buffer_bytes != 0 && buffer_limit_of(socket) > out->buffer_bytes) {
        set_buffer(socket, buffer_limit_of(socket));
    }
    if (out->buffer_bytes != 0 && has_enough) {
        unlock_buffer(socket);
    }
    if (gb_socket_allocation_bytes(out->allocation) > 0) {
        plan_review(socket, tcp.round_trip_us);
    }
    return (struct send_queue_state){queued, tcp.unsent_bytes, tcp.own_packet_bytes};
}

size_t gb_buffer_limit_space(struct gb_buffer_limit *socket, size_t len)
{
    struct gb_buffer_limit_out *out = &socket->out;
    set_low_water(socket, 0);
    /* The queue holds at most what was not delivered at the last check. */
    if ((int64_t)(*out->total_bytes + len) - out->checked_bytes <
        (int64_t)buffer_limit_of(socket)) {
        return len;
    }
    const struct send_queue_state queue = check(socket, len);
    const uint64_t space = buffer_limit_of(socket) - queue.bytes;
    const uint64_t packet = buffer_limit_of(socket) / GB_BUFFER_LIMIT_PACKETS;
    /* If the budget limits the output, split it into several packets. The peer would delay the
     * acknowledgement of a lone packet by 40 ms, and the next write has to wait for that. */
    if (len >= space && out->limited == GB_BUFFER_LIMIT_BY_BUDGET && packet < queue.packet_bytes) {
        return (size_t)gb_min(space, packet);
    }
    return (size_t)gb_min(space, len);
}

void gb_buffer_limit_wait(struct gb_buffer_limit *socket)
{
    struct gb_buffer_limit_out *out = &socket->out;
    struct gb_tcp_state tcp;
    const uint64_t buffer_limit = buffer_limit_of(socket);
    out->capacity_end = 0;
    if (out->limited == GB_BUFFER_LIMIT_BY_PEER ? out->low_water_bytes != 0
                                                : out->buffer_bytes == buffer_limit) {
        return;
    }
    (void)gb_tcp_state_read(&tcp, socket->fd);
    if (out->limited == GB_BUFFER_LIMIT_BY_PEER) {
        set_low_water(socket, tcp.unsent_bytes);
        return;
    }
    /* If net.core.wmem_max caps the buffer below what the round trip needs, the kernel may enlarge
     * it again, which it does only on an acknowledgement. */
    set_buffer(socket, buffer_limit);
    const uint32_t bytes = gb_listen_buffer_bytes(socket->fd, SO_SNDBUF);
    if (bytes < buffer_limit / 4 * 3 &&
        bytes < (uint64_t)tcp.round_trip_us * GB_BUFFER_LIMIT_LINK_BYTES_PER_US) {
        unlock_buffer(socket);
    }
}

uint64_t gb_buffer_limit_capacity(const struct gb_buffer_limit *socket)
{
    return beyond(socket->out.capacity_end, *socket->out.total_bytes);
}

/* Returns how many bytes the kernel's own send buffer would accept. On a slow link that buffer
 * holds a few packets, so it is enlarged to hold a batch, if the kernel can tune it again
 * afterwards. */
static uint64_t space_in_buffer(struct gb_buffer_limit *socket)
{
    uint32_t memory[SK_MEMINFO_VARS] = {[SK_MEMINFO_SNDBUF] = UINT32_MAX};
    (void)getsockopt(socket->fd, SOL_SOCKET, SO_MEMINFO, memory, &(socklen_t){sizeof(memory)});
    if (socket->out.buffer_bytes == 0 && memory[SK_MEMINFO_SNDBUF] < 2 * BATCH_BYTES &&
        gb_listen_unlock_buffer(socket->fd, SO_SNDBUF)) {
        set_buffer(socket, 2 * BATCH_BYTES);
        unlock_buffer(socket);
        memory[SK_MEMINFO_SNDBUF] = gb_listen_buffer_bytes(socket->fd, SO_SNDBUF);
    }
    /* TCP counts its queue in the first, and a unix socket in the second. */
    return beyond(memory[SK_MEMINFO_SNDBUF],
                  gb_max(memory[SK_MEMINFO_WMEM_QUEUED], memory[SK_MEMINFO_WMEM_ALLOC]));
}

/* The *capacity* is the number of bytes that the socket is known to accept. It is raised only if
 * the space holds `len` or is large in relation to the queue. Otherwise the owner should wait, and
 * then write much at once. */
uint64_t gb_buffer_limit_raise_capacity(struct gb_buffer_limit *socket, uint64_t len)
{
    const struct send_queue_state queue = check(socket, len);
    uint64_t space = gb_min(buffer_limit_of(socket) - queue.bytes, space_in_buffer(socket));
    if (space >= gb_min(len, gb_max(queue.unsent_bytes / 2, queue.bytes / 4))) {
        space -= space / 32; /* for TLS records and the bookkeeping of packets */
        socket->out.capacity_end = *socket->out.total_bytes + space;
    }
    return gb_buffer_limit_capacity(socket);
}

void gb_buffer_limit_discard(struct gb_buffer_limit *socket, uint64_t kept_bytes)
{
    const struct linger reset = {.l_onoff = 1};
    if (measure_queue(socket) > kept_bytes) {
        (void)setsockopt(socket->fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    }
}

void gb_buffer_limit_end_output(struct gb_buffer_limit *socket)
{
    gb_wheel_drop(&socket->loop->wheel, &socket->out.review);
    if (gb_socket_allocation_bytes(socket->out.allocation) > 0) {
        resize_allocation(socket, (struct gb_socket_allocation){}, 0);
    }
}
