/*
 * Keeps the kernel's buffers of a connection within the socket budget; see conn_socket.c.
 *
 * Units: bytes. Threads: the thread of the connection's loop.
 */
#ifndef GB_SERVER_CONN_SOCKET_H
#define GB_SERVER_CONN_SOCKET_H

#include <stddef.h>
#include <stdint.h>

#include "server/util/wheel.h"

struct gb_conn;

/* One direction of a socket. */
struct gb_conn_flow {
    uint32_t allowance_bytes; /* the limit on the bytes in the kernel */
    uint32_t buffer_bytes;    /* the size that the buffer was set to; 0: the kernel chooses it */
    /* The bytes that had been delivered or received at the last check, and when the current period
     * began. */
    int64_t checked_bytes;
    int64_t period_bytes;
};

struct gb_conn_socket {
    struct gb_conn_flow out;
    struct gb_conn_flow in;
    int64_t checked_ms;        /* when the input was last checked */
    struct gb_deadline period; /* armed while an allowance may have to shrink */
};

void gb_conn_socket_init(struct gb_conn *conn);
/* Returns the allowances to the budget. Call when the socket is closed. */
void gb_conn_socket_fini(struct gb_conn *conn);

/* Returns how many of `len` bytes may be written now. If those are fewer, the socket counts as
 * full, and becomes writable when more may be written. */
size_t gb_conn_socket_space(struct gb_conn *conn, size_t len);
/* Adapts the receive buffer. Call after bytes have been received. */
void gb_conn_socket_received(struct gb_conn *conn);
/* Makes the close discard the output that the peer has not read. The kernel would otherwise keep it
 * for minutes, outside the budget. */
void gb_conn_socket_discard(const struct gb_conn *conn);

#endif
