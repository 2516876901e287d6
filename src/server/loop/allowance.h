/*
 * Keeps the kernel's buffers of a socket within the socket budget; see allowance.c.
 *
 * Units: bytes. Threads: the thread of the socket's loop.
 */
#ifndef GB_SERVER_ALLOWANCE_H
#define GB_SERVER_ALLOWANCE_H

#include "server/loop/loop.h"

/* One direction of a socket. */
struct gb_allowance_flow {
    const uint64_t *total_bytes; /* the owner's count of what it has written or read */
    uint32_t allowance_bytes;    /* the limit on the bytes in the kernel */
    uint32_t buffer_bytes;       /* the size that the buffer was set to; 0: the kernel chooses it */
    /* The bytes that had been delivered or received at the last check, and when the current period
     * began. */
    int64_t checked_bytes;
    int64_t period_bytes;
    enum { GB_ALLOWANCE_SLOW, GB_ALLOWANCE_FAST } pace; /* fast: counted in limits.fast_outputs */
};

/* Embedded in its owner, which sets the first three fields and both `total_bytes`. */
struct gb_allowance {
    struct gb_loop *loop;
    int fd;
    uint32_t min_bytes; /* what the socket's slot has paid for, in each direction */
    struct gb_allowance_flow out;
    struct gb_allowance_flow in;
    uint32_t needed_bytes;     /* the longest send queue that a check of this period has seen */
    uint32_t slow_periods;     /* in a row, in which less than half the input's allowance arrived */
    int64_t checked_ms;        /* when the input was last checked */
    struct gb_deadline period; /* armed while an allowance may have to shrink */
};

/* The socket is connected, and has been limited to `min_bytes` by gb_listen_limit_buffers. */
void gb_allowance_init(struct gb_allowance *socket);
/* Returns the allowances to the budget. Call when the socket is closed. */
void gb_allowance_fini(struct gb_allowance *socket);

/* Returns how many of `len` bytes may be written now. If those are fewer, the socket counts as
 * full, and becomes writable when more may be written. */
size_t gb_allowance_space(struct gb_allowance *socket, size_t len);
/* Adapts the receive buffer of a TCP socket. Call after bytes have been received. */
void gb_allowance_received(struct gb_allowance *socket);
/* Makes the close discard the output that the peer has not read, if that is more than `kept_bytes`.
 * The kernel would otherwise keep it for minutes, outside the budget. */
void gb_allowance_discard(struct gb_allowance *socket, uint64_t kept_bytes);

#endif
