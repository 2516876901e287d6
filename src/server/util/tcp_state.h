/*
 * Reads the kernel's state of a TCP connection (TCP_INFO): its windows, packet sizes and round-trip
 * time. The server sizes socket buffers by these values (loop/buffer_limit.h).
 *
 * Threads: any.
 */
#ifndef GB_SERVER_TCP_STATE_H
#define GB_SERVER_TCP_STATE_H

#include <stdint.h>

#define GB_TCP_STATE_UNKNOWN UINT32_MAX

struct gb_tcp_state {
    uint64_t congestion_bytes; /* the maximum that the path may have in flight */
    /* The receive window of the peer, from the first unacknowledged byte on. It is
     * GB_TCP_STATE_UNKNOWN before Linux 5.4. */
    uint32_t window_bytes;
    uint32_t own_window_bytes; /* announced to the peer; GB_TCP_STATE_UNKNOWN before Linux 6.2 */
    uint32_t unsent_bytes;     /* output that has not been transmitted even once */
    uint32_t packet_bytes;     /* the size of the peer's full packets */
    uint32_t own_packet_bytes;
    uint32_t round_trip_us;
    uint32_t timeouts; /* how often the oldest unacknowledged packet has timed out */
    uint32_t quiet_ms; /* since this end last sent data, or else since the handshake */
};

/* Fills in `state`. Returns false if `fd` is not a TCP socket; the windows are then unknown, and
 * the other fields are 0. */
bool gb_tcp_state_read(struct gb_tcp_state *state, int fd);

#endif
