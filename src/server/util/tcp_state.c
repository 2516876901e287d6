/*
 * Reads the state of a TCP connection with the socket option TCP_INFO: its windows, packet sizes
 * and round-trip time, by which the server sizes socket buffers. An older kernel fills in only the
 * start of the struct, so the two newest fields, the peer's receive window (tcpi_snd_wnd) and the
 * socket's own (tcpi_rcv_wnd), are preset to "unknown".
 *
 * The C library's struct tcp_info lacks the newer fields, and its header conflicts with the
 * kernel's. This file therefore includes the kernel's header, and nothing of libuv.
 */
#include "server/util/tcp_state.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <stddef.h>
#include <sys/socket.h>

/* tcpi_rcv_wnd follows tcpi_snd_wnd from Linux 6.2 on. The headers of the build may be older than
 * the running kernel and lack that field, so it is read by its position, as a 32-bit word. */
#define RCV_WND_WORD (offsetof(struct tcp_info, tcpi_snd_wnd) / sizeof(uint32_t) + 1)

bool gb_tcp_state_read(struct gb_tcp_state *state, int fd)
{
    union {
        uint32_t words[RCV_WND_WORD + 1];
        struct tcp_info info;
    } reply = {.words = {[RCV_WND_WORD - 1] = GB_TCP_STATE_UNKNOWN, GB_TCP_STATE_UNKNOWN}};
    const int rc = getsockopt(fd, IPPROTO_TCP, TCP_INFO, &reply, &(socklen_t){sizeof(reply)});
    const struct tcp_info *info = &reply.info;
    *state = (struct gb_tcp_state){
        .congestion_bytes = (uint64_t)info->tcpi_snd_cwnd * info->tcpi_snd_mss,
        .window_bytes = info->tcpi_snd_wnd,
        .own_window_bytes = reply.words[RCV_WND_WORD],
        .unsent_bytes = info->tcpi_notsent_bytes,
        .packet_bytes = info->tcpi_rcv_mss,
        .own_packet_bytes = info->tcpi_snd_mss,
        .round_trip_us = info->tcpi_rtt,
        .timeouts = info->tcpi_retransmits,
        .quiet_ms = info->tcpi_last_data_sent,
    };
    return rc == 0;
}
