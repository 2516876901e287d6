/*
 * Keeps the kernel's buffers of one socket within the server's budget for them
 * (util/socket_budget.h). The socket's *owner*, a client connection or a proxy's connection to its
 * origin, embeds a struct gb_buffer_limit and calls these functions around its reads and writes.
 *
 * Each direction has a *buffer limit*: the most that the kernel may hold. Every connection has a
 * *slot* in the budget, which includes a small minimum for both directions. The limit is that
 * minimum plus the socket's *allocation* from the rest of the budget. During a transfer, a *check*
 * measures the socket and sizes the limit. A periodic *review* returns what is no longer needed.
 * For example, a fast download to a distant client grows its allocation to megabytes, and loses it
 * again once the output has been delivered. buffer_limit_out.c and buffer_limit_in.c describe how.
 *
 * Units: bytes. Threads: the thread of the socket's loop.
 */
#ifndef GB_SERVER_BUFFER_LIMIT_H
#define GB_SERVER_BUFFER_LIMIT_H

#include "server/loop/retry.h"

#define GB_BUFFER_LIMIT_MAX_BYTES         (UINT64_C(64) << 20)
#define GB_BUFFER_LIMIT_PERIOD_MS         1000 /* between two reviews */
/* A buffer limit should hold this many packets. A peer delays the acknowledgement of a lone one by
 * 40 ms, and waits 200 ms before it sends into a window that is smaller than one. */
#define GB_BUFFER_LIMIT_PACKETS           3u
/* A link of 10 Gbit/s. It bounds what a peer at a given distance can have in flight. */
#define GB_BUFFER_LIMIT_LINK_BYTES_PER_US 1250u

/* What limits the output: the pace at which the peer takes it, or a lack of memory in the
 * budget. */
enum gb_buffer_limit_cause { GB_BUFFER_LIMIT_BY_PEER, GB_BUFFER_LIMIT_BY_BUDGET };
/* Where output comes from: this server, or a proxy's origin, which is read only as fast as the
 * output is written. */
enum gb_buffer_limit_source { GB_BUFFER_LIMIT_FROM_SERVER, GB_BUFFER_LIMIT_FROM_ORIGIN };

/* The state of the sending direction. Bytes are *delivered* once they have left the send queue. */
struct gb_buffer_limit_out {
    const uint64_t *total_bytes; /* the owner's count of what it has written */
    struct gb_socket_allocation allocation;
    /* Values of that count: what had been delivered at the last check and at the last review, and
     * up to which the socket is known to accept output. */
    int64_t checked_bytes;
    int64_t reviewed_bytes;
    uint64_t capacity_end;
    uint32_t recent_bytes;     /* delivered between the last two reviews */
    uint32_t buffer_bytes;     /* the size that the buffer was set to; 0: the kernel chooses it */
    uint32_t low_water_bytes;  /* TCP_NOTSENT_LOWAT, which is set only while the owner waits */
    uint8_t limited;           /* enum gb_buffer_limit_cause, at the last check */
    uint8_t source;            /* enum gb_buffer_limit_source; the owner may change it */
    bool is_lost;              /* the peer has stopped acknowledging */
    struct gb_deadline review; /* armed while there is an allocation */
};

/* The state of the receiving direction. Arrivals are measured in *rounds* of one round trip
 * each. */
struct gb_buffer_limit_in {
    const uint64_t *total_bytes; /* the owner's count of what it has read */
    struct gb_socket_allocation allocation;
    uint64_t seen_bytes;      /* that count at the last read */
    uint32_t unchecked_bytes; /* have arrived since the last check */
    uint32_t min_bytes;       /* the part of the limit that needs no allocation */
    int64_t round_since_ms;
    uint32_t round_bytes;      /* have arrived since then */
    uint16_t round_ms;         /* the length of a round: a round trip */
    uint8_t limited_ms;        /* for how long the buffer has been too small since a pause */
    uint8_t former_bits : 6;   /* the buffer has shrunk from at most 2 to this power; 0: never */
    bool is_relayed : 1;       /* see gb_buffer_limit_set_relayed */
    bool can_offload : 1;      /* set by the owner of a struct gb_offloading_buffer_limit */
    uint32_t peak_bytes;       /* the most that has arrived in one round since the last review */
    uint32_t buffer_bytes;     /* the size that the buffer was set to; 0: the kernel chooses it */
    struct gb_deadline review; /* armed while there is an allocation */
};

/* Embedded in its owner, which sets the first three fields and both `total_bytes`, and zeroes the
 * rest. */
struct gb_buffer_limit {
    struct gb_loop *loop;
    int fd;
    uint32_t min_bytes; /* what the socket's slot includes, in each direction */
    struct gb_buffer_limit_out out;
    struct gb_buffer_limit_in in;
};

/* The buffer limit of an owner that can *offload* input: move it from the socket to the disk. */
struct gb_offloading_buffer_limit {
    struct gb_buffer_limit socket;
    /* Asks the owner to read `len` bytes, although the consumer of its input has paused. */
    void (*offload)(struct gb_offloading_buffer_limit *buffer_limit, uint64_t len);
};

/* Returns the receive buffer with which new sockets should start if their slots include
 * `min_bytes`. The TCP handshake announces it, so pass it to gb_listen_limit_buffers before the
 * handshake. */
uint32_t gb_buffer_limit_first_buffer(const struct gb_limits *limits, uint32_t min_bytes);
/* Starts to limit the input of a connected TCP socket. A unix socket needs neither this function
 * nor the next, because its input is charged to the sender. */
void gb_buffer_limit_begin_input(struct gb_buffer_limit *socket);
/* Adapts the receive buffer. Call after bytes have been received. */
void gb_buffer_limit_received(struct gb_buffer_limit *socket);
/* Call instead for bytes that were only offloaded. They do not make the buffer grow. */
void gb_buffer_limit_offloaded(struct gb_buffer_limit *socket);
/* Sets whether the input is read only as fast as another peer takes it. */
void gb_buffer_limit_set_relayed(struct gb_buffer_limit *socket, bool is_relayed);

/* Returns how many of `len` bytes may be written now. If those are fewer, the socket is full. */
size_t gb_buffer_limit_space(struct gb_buffer_limit *socket, size_t len);
/* Keeps a full socket from polling as writable until a good part of its output has left. May be
 * repeated. */
void gb_buffer_limit_wait(struct gb_buffer_limit *socket);
/* Returns how many bytes the socket is known to accept. Needs no system call. */
uint64_t gb_buffer_limit_capacity(const struct gb_buffer_limit *socket);
/* Tries to raise that capacity to `len`, and returns it. A socket that is more full than empty
 * gains none, so that its owner waits and then writes much at once. */
uint64_t gb_buffer_limit_raise_capacity(struct gb_buffer_limit *socket, uint64_t len);
/* Makes the close discard the output that the peer has not read, if that is more than `kept_bytes`.
 * The kernel would otherwise keep it for minutes, outside the budget. */
void gb_buffer_limit_discard(struct gb_buffer_limit *socket, uint64_t kept_bytes);

/* Changes one direction's allocation to `wanted`, as far as the budget allows, and keeps at least
 * the `used_bytes` that the kernel holds. Allocations may borrow the memory of unused slots. If
 * this call returns such memory, it wakes the connections that wait for a slot. */
static inline void gb_buffer_limit_allocate(struct gb_buffer_limit *socket,
                                            enum gb_socket_direction direction,
                                            struct gb_socket_allocation wanted, uint64_t used_bytes)
{
    struct gb_socket_budget *budget = &socket->loop->limits->sockets;
    const unsigned lent = gb_socket_budget_lent_slots(budget);
    gb_socket_budget_resize(budget, direction,
                            direction == GB_SOCKET_IN ? &socket->in.allocation
                                                      : &socket->out.allocation,
                            wanted, used_bytes);
    if (lent > 0 && gb_socket_budget_lent_slots(budget) < lent) {
        gb_retry_notify(socket->loop);
    }
}

/* These return the allocations to the budget. Call both when the socket is closed. */
void gb_buffer_limit_end_output(struct gb_buffer_limit *socket);
void gb_buffer_limit_end_input(struct gb_buffer_limit *socket);

#endif
