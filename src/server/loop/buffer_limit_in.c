/*
 * Sizes a socket's receive buffer, so that the kernel's memory for input stays within a budget.
 *
 * The socket's *buffer limit* is a small minimum plus its *allocation* from the budget
 * (util/socket_budget.h). An allocation has *standing* bytes, which an idle peer may keep, and
 * *moving* bytes, which a running transfer uses. The *owner*, the connection that reads the socket,
 * reports each read here (buffer_limit.h).
 *
 * Problem: An upload from a distant peer needs a TCP window of megabytes. The kernel's own tuning
 * would grant such a window to every socket and never take it back, and one step of that tuning can
 * exceed a small budget.
 *
 * Method: The buffer is locked at the buffer limit. It starts with enough standing bytes for a
 * sender's first packets. Arrivals are measured in *rounds*, each one round trip long, and a
 * *check* enlarges the buffer by moving bytes to GROWTH times what has arrived in a round. The
 * buffer thus follows a sender's slow start at any distance, and stops growing when the link or the
 * sender sets the pace. A *review* runs once a period (a second, or a round if that is longer).
 * While memory is short, it shrinks the buffer to what the best round of the period needed.
 *
 * Four cases need more:
 *
 * - Unread bytes keep their allocation, and a proxy leaves the bytes from its origin unread for as
 *   long as the client pauses. So after a period without a read, the review takes the window back,
 *   and the owner *offloads* the bytes that exceed the buffer to the disk. Otherwise the socket
 *   would also drop packets, and the sender's retransmission timer would keep doubling during the
 *   pause.
 * - A near sender overruns a buffer that has shrunk before it can grow again, and then waits 200
 *   ms. So a small share of the growth is standing, and a transfer takes moving bytes only once a
 *   small buffer has slowed it for LIMITED_MAX_MS. A distant transfer gets there in its first
 *   round.
 * - After such an overrun, Linux ignores the peer's window updates until the lost bytes have
 *   arrived. An owner that reads no more until its output has left would then wait indefinitely, so
 *   a review restores the buffer of such a socket.
 * - The kernel tunes the buffer itself if the buffer limit exceeds every size that it may choose,
 *   and before Linux 5.14, which cannot unlock a buffer again. The buffer limit then follows the
 *   buffer, which grows only when it is read.
 *
 * Invariants: After each check, the buffer and the bytes in it fit in the buffer limit.
 */
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/buffer_limit.h"
#include "server/loop/listen.h"
#include "server/util/tcp_state.h"

#define OLD_KERNEL_BYTES (192 * GB_KIB) /* the minimum before Linux 5.14; not in the budget */
#define LIMITED_MAX_MS   16u
#define PACKET_FACTOR    2u /* packets take up to twice the memory of their contents */
/* A sender doubles its bytes in flight in each round, and learns of a larger buffer a round
 * late. */
#define GROWTH           (UINT64_C(4) * PACKET_FACTOR)

static uint64_t buffer_limit_of(const struct gb_buffer_limit *socket)
{
    return socket->in.min_bytes + gb_socket_allocation_bytes(socket->in.allocation);
}

/* Returns the buffer limit without the part that only unread bytes keep. Here and below, a
 * `buffer_bytes` of 0 means that the kernel tunes the buffer. */
static uint64_t usable_bytes(const struct gb_buffer_limit *socket)
{
    const struct gb_buffer_limit_in *in = &socket->in;
    return in->buffer_bytes == 0 ? buffer_limit_of(socket)
                                 : gb_max(in->buffer_bytes, in->min_bytes);
}

/* Returns how many bytes a buffer limit of `bytes` needs beyond the minimum and
 * `standing_bytes`. */
static uint32_t excess(const struct gb_buffer_limit *socket, uint64_t bytes,
                       uint32_t standing_bytes)
{
    bytes = gb_min(bytes, GB_BUFFER_LIMIT_MAX_BYTES);
    return (uint32_t)(bytes - gb_min(bytes, (uint64_t)socket->in.min_bytes + standing_bytes));
}

/* Returns the allocation for a buffer limit of `bytes`, with no more standing bytes than now. */
static struct gb_socket_allocation allocation_for_size(const struct gb_buffer_limit *socket,
                                                       uint64_t bytes)
{
    const uint32_t standing =
        (uint32_t)gb_min(socket->in.allocation.standing_bytes, excess(socket, bytes, 0));
    return (struct gb_socket_allocation){standing, excess(socket, bytes, standing)};
}

static struct gb_tcp_state get_state(const struct gb_buffer_limit *socket)
{
    struct gb_tcp_state tcp;
    (void)gb_tcp_state_read(&tcp, socket->fd);
    return tcp;
}

static void set_buffer(struct gb_buffer_limit *socket, uint32_t bytes)
{
    socket->in.buffer_bytes = bytes;
    gb_listen_set_receive_buffer(socket->fd, bytes);
    (void)setsockopt(socket->fd, IPPROTO_TCP, TCP_WINDOW_CLAMP, &bytes, sizeof(bytes));
    /* A buffer can be set to at least half of the largest size that the kernel may choose. So if
     * the kernel has granted at most half of `bytes`, its own tuning stays within `bytes`. */
    if (gb_listen_buffer_bytes(socket->fd, SO_RCVBUF) <= bytes / 2 &&
        gb_listen_unlock_buffer(socket->fd, SO_RCVBUF)) {
        socket->in.buffer_bytes = 0;
    }
}

static uint64_t count_unread(const struct gb_buffer_limit *socket)
{
    int unread = 0;
    (void)ioctl(socket->fd, SIOCINQ, &unread);
    return (uint64_t)unread;
}

static void plan_review(struct gb_buffer_limit *socket)
{
    struct gb_buffer_limit_in *in = &socket->in;
    if (!gb_wheel_is_armed(&in->review)) {
        gb_loop_arm(socket->loop, &in->review,
                    socket->loop->now_ms +
                        (int64_t)gb_max(GB_BUFFER_LIMIT_PERIOD_MS, in->round_ms));
    }
}

/* Returns the socket's moving bytes if it is a *relay*, an input that is read only as fast as
 * another peer takes it, such as a proxy's input from its origin server. */
static uint64_t relayed_part(const struct gb_buffer_limit *socket)
{
    return socket->in.is_relayed ? socket->in.allocation.moving_bytes : 0;
}

/* Updates the budget's sum of the moving bytes of all relays. This socket's part of the sum was
 * `before`. */
static void count_relayed(const struct gb_buffer_limit *socket, uint64_t before)
{
    if (relayed_part(socket) != before) {
        atomic_fetch_add(&socket->loop->limits->sockets.relayed_bytes,
                         relayed_part(socket) - before);
    }
}

void gb_buffer_limit_set_relayed(struct gb_buffer_limit *socket, bool is_relayed)
{
    const uint64_t before = relayed_part(socket);
    socket->in.is_relayed = is_relayed;
    count_relayed(socket, before);
}

/* Asks the budget for the allocation `wanted`, and fits the buffer to the result. The buffer's
 * present size is `size`, and it does not shrink below `kept_bytes`. The allocation also continues
 * to cover the unread bytes. */
static void resize(struct gb_buffer_limit *socket, struct gb_socket_allocation wanted,
                   uint64_t size, uint64_t kept_bytes)
{
    struct gb_buffer_limit_in *in = &socket->in;
    kept_bytes = gb_min(kept_bytes, size);
    const uint64_t used =
        gb_min(PACKET_FACTOR * count_unread(socket), gb_max(size, buffer_limit_of(socket)));
    const uint64_t relayed = relayed_part(socket);
    gb_buffer_limit_allocate(socket, GB_SOCKET_IN, wanted,
                             excess(socket, gb_max(kept_bytes, used), 0));
    count_relayed(socket, relayed);
    const uint64_t bytes =
        gb_min(gb_max(in->min_bytes + gb_socket_allocation_bytes(wanted), kept_bytes),
               buffer_limit_of(socket));
    if (in->buffer_bytes != 0 ? bytes != size : bytes < size) {
        set_buffer(socket, (uint32_t)bytes);
    }
    /* Remember the size from which the buffer has shrunk, rounded up to a power of two, until it
     * has regained that size. `former_bits` is the exponent, and 0 if there is no such size. */
    while (bytes < size && UINT64_C(1) << in->former_bits < size) {
        in->former_bits++;
    }
    if (bytes >> in->former_bits > 0) {
        in->former_bits = 0;
    }
    GB_ASSERT(in->buffer_bytes <= buffer_limit_of(socket));
    plan_review(socket);
}

static uint64_t buffer_size(const struct gb_buffer_limit *socket)
{
    return socket->in.buffer_bytes != 0 ? socket->in.buffer_bytes
                                        : gb_listen_buffer_bytes(socket->fd, SO_RCVBUF);
}

/* The check: enlarges the buffer for a round in which `round_bytes` have arrived so far. For
 * example, 100 KiB ask for a buffer of 800 KiB, unless that exceeds `useful`, the most that this
 * peer can use. A large buffer may also shrink here, to its share of the budget. */
static void check(struct gb_buffer_limit *socket, uint64_t round_bytes)
{
    struct gb_buffer_limit_in *in = &socket->in;
    const struct gb_tcp_state tcp = get_state(socket);
    const uint64_t packets = (uint64_t)GB_BUFFER_LIMIT_PACKETS * tcp.packet_bytes;
    const uint64_t size = buffer_size(socket);
    const uint64_t small = gb_socket_budget_small_share(&socket->loop->limits->sockets);
    in->round_ms = (uint16_t)gb_min(tcp.round_trip_us / 1000 + 1, UINT16_MAX);
    in->unchecked_bytes = 0;
    uint64_t useful = in->min_bytes + small;
    if ((unsigned)in->limited_ms + in->round_ms >= LIMITED_MAX_MS) {
        /* Allow no more than a fast link can have in flight. `round_bytes` overstates what a near
         * peer needs: the clock counts milliseconds, so one round is many of its round trips. */
        useful += (uint64_t)PACKET_FACTOR * tcp.round_trip_us * GB_BUFFER_LIMIT_LINK_BYTES_PER_US +
                  packets;
    }
    if (in->is_relayed) {
        useful = gb_min(useful, in->min_bytes + small +
                                    gb_socket_budget_relay_share(&socket->loop->limits->sockets,
                                                                 in->allocation));
    }
    /* A sender that has seen a larger window waits 200 ms before each use of a small one. */
    const uint64_t floor_bytes = in->former_bits != 0 ? GB_SOCKET_FIRST_BYTES : 0;
    const uint64_t bytes =
        in->buffer_bytes == 0 ? size : gb_max(gb_min(GROWTH * round_bytes, useful), floor_bytes);
    const uint32_t standing =
        (uint32_t)gb_max(in->allocation.standing_bytes, gb_min(excess(socket, bytes, 0), small));
    if (bytes > gb_min(size, buffer_limit_of(socket))) {
        resize(socket, (struct gb_socket_allocation){standing, excess(socket, bytes, standing)},
               size, packets);
    }
}

void gb_buffer_limit_received(struct gb_buffer_limit *socket)
{
    struct gb_buffer_limit_in *in = &socket->in;
    /* The buffer is large enough for a round in which this much arrives. */
    const uint64_t sufficient_bytes = usable_bytes(socket) / GROWTH;
    const int64_t elapsed_ms = socket->loop->now_ms - in->round_since_ms;
    if (elapsed_ms >= in->round_ms) {
        const uint64_t limited_ms =
            (uint64_t)in->limited_ms + (in->round_bytes > sufficient_bytes ? in->round_ms : 0);
        in->limited_ms = elapsed_ms > GB_BUFFER_LIMIT_PERIOD_MS
                             ? 0
                             : (uint8_t)gb_min(limited_ms, LIMITED_MAX_MS);
        in->round_since_ms = socket->loop->now_ms;
        in->round_bytes = 0;
    }
    const uint64_t round_bytes =
        gb_min(in->round_bytes + *in->total_bytes - in->seen_bytes, GB_BUFFER_LIMIT_MAX_BYTES);
    in->round_bytes = (uint32_t)round_bytes;
    in->unchecked_bytes =
        (uint32_t)gb_min(in->unchecked_bytes + *in->total_bytes - in->seen_bytes, UINT32_MAX);
    in->seen_bytes = *in->total_bytes;
    in->peak_bytes = (uint32_t)gb_max(in->peak_bytes, round_bytes);
    if (in->former_bits != 0 || in->can_offload) {
        plan_review(socket);
    }
    /* The second condition keeps a buffer that cannot grow from being checked at every read. */
    if ((round_bytes > sufficient_bytes || in->buffer_bytes == 0) &&
        in->unchecked_bytes > sufficient_bytes / 2) {
        check(socket, round_bytes);
    }
}

void gb_buffer_limit_offloaded(struct gb_buffer_limit *socket)
{
    const uint64_t size = usable_bytes(socket);
    if (buffer_limit_of(socket) > size) {
        resize(socket, allocation_for_size(socket, size), size, size);
    }
    plan_review(socket);
}

static uint32_t read_memory_info(const struct gb_buffer_limit *socket, unsigned which)
{
    uint32_t memory[SK_MEMINFO_VARS] = {};
    (void)getsockopt(socket->fd, SOL_SOCKET, SO_MEMINFO, memory, &(socklen_t){sizeof(memory)});
    return memory[which];
}

/* Has the owner offload the part of the `waiting` bytes that does not fit the buffer, because a
 * socket whose packets exceed its buffer drops further packets, even within its window. Once the
 * window is closed, only the packets' contents count: a full socket often has slightly more packets
 * than buffer, and each offload would let the origin fill it again. */
static void offload_excess(struct gb_buffer_limit *socket, uint64_t waiting)
{
    const uint64_t used = read_memory_info(socket, SK_MEMINFO_RMEM_ALLOC);
    const uint64_t size = buffer_size(socket);
    if (used > size && (waiting > size || get_state(socket).own_window_bytes != 0)) {
        struct gb_offloading_buffer_limit *owner =
            GB_CONTAINER_OF(socket, struct gb_offloading_buffer_limit, socket);
        owner->offload(owner, waiting - waiting * size / used);
    }
}

/* The review: returns the part of the allocation that the last period did not need. */
static void on_review(struct gb_deadline *deadline)
{
    struct gb_buffer_limit *socket = GB_CONTAINER_OF(deadline, struct gb_buffer_limit, in.review);
    struct gb_buffer_limit_in *in = &socket->in;
    const uint64_t size = usable_bytes(socket);
    const uint64_t needed = gb_min(GROWTH * in->peak_bytes, size);
    const struct gb_socket_allocation present = allocation_for_size(socket, size);
    const uint32_t standing = present.standing_bytes;
    struct gb_socket_allocation wanted =
        gb_socket_budget_idle_input(&socket->loop->limits->sockets, present);
    const uint64_t waiting = in->can_offload && in->peak_bytes == 0 ? count_unread(socket) : 0;
    if (waiting > 0) {
        /* A large buffer announces its free space too rarely for the origin's timeout. */
        wanted = (struct gb_socket_allocation){
            (uint32_t)gb_min(wanted.standing_bytes, excess(socket, GB_SOCKET_FIRST_BYTES, 0)), 0};
    } else if (in->is_relayed && wanted.moving_bytes > 0 && count_unread(socket) == 0) {
        /* A quiet relay may still have the large window of an earlier response on its
         * connection. */
        wanted.moving_bytes = (uint32_t)gb_min(
            wanted.moving_bytes,
            gb_socket_budget_relay_share(&socket->loop->limits->sockets, in->allocation));
    }
    const bool has_excess =
        gb_socket_allocation_bytes(wanted) < gb_socket_allocation_bytes(in->allocation);
    const bool may_change = has_excess || in->former_bits != 0;
    const struct gb_tcp_state tcp = may_change ? get_state(socket) : (struct gb_tcp_state){};
    const bool has_unread = may_change && count_unread(socket) > 0;
    if (has_unread && tcp.unsent_bytes > 0 && read_memory_info(socket, SK_MEMINFO_DROPS) > 0) {
        /* The peer has overrun the buffer while output waits: restore the former size. */
        if (in->former_bits != 0) {
            wanted = (struct gb_socket_allocation){
                standing, excess(socket, UINT64_C(1) << in->former_bits, standing)};
            resize(socket, wanted, buffer_size(socket), size);
        }
    } else if (has_excess) {
        wanted.moving_bytes =
            (uint32_t)gb_max(wanted.moving_bytes, excess(socket, needed, wanted.standing_bytes));
        resize(socket, wanted, buffer_size(socket),
               gb_min((uint64_t)GB_BUFFER_LIMIT_PACKETS * tcp.packet_bytes, needed));
    }
    const bool is_receiving = in->can_offload && (in->peak_bytes > 0 || waiting > 0);
    in->peak_bytes = 0;
    if (gb_socket_allocation_bytes(in->allocation) > 0 || has_unread || tcp.unsent_bytes > 0 ||
        is_receiving) {
        plan_review(socket);
    }
    if (waiting > 0) {
        offload_excess(socket, waiting);
    }
}

uint32_t gb_buffer_limit_first_buffer(const struct gb_limits *limits, uint32_t min_bytes)
{
    return (uint32_t)gb_max(gb_socket_budget_first_window(&limits->sockets), min_bytes);
}

void gb_buffer_limit_begin_input(struct gb_buffer_limit *socket)
{
    struct gb_buffer_limit_in *in = &socket->in;
    const uint32_t size = gb_listen_buffer_bytes(socket->fd, SO_RCVBUF);
    in->review.fire = on_review;
    in->round_ms = GB_BUFFER_LIMIT_PERIOD_MS; /* until enough arrives for a first check */
    in->round_since_ms = socket->loop->now_ms;
    in->min_bytes = socket->min_bytes;
    if (!gb_listen_lock_receive_buffer(socket->fd)) {
        in->min_bytes = OLD_KERNEL_BYTES;
        return;
    }
    in->buffer_bytes = size;
    if (size > socket->in.min_bytes) {
        resize(socket, (struct gb_socket_allocation){excess(socket, size, 0), 0}, size, 0);
    }
}

void gb_buffer_limit_end_input(struct gb_buffer_limit *socket)
{
    gb_wheel_drop(&socket->loop->wheel, &socket->in.review);
    gb_buffer_limit_set_relayed(socket, false);
    if (gb_socket_allocation_bytes(socket->in.allocation) > 0) {
        gb_buffer_limit_allocate(socket, GB_SOCKET_IN, (struct gb_socket_allocation){}, 0);
    }
}
