/* See tcp_state.h. The C library's struct tcp_info lacks the newer fields, and its header conflicts
 * with the kernel's, so this file includes nothing of libuv. */
#include "server/util/tcp_state.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

bool gb_tcp_state_read(struct gb_tcp_state *state, int fd)
{
    struct tcp_info info = {.tcpi_snd_wnd = GB_TCP_STATE_UNKNOWN};
    const int rc = getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){sizeof(info)});
    *state = (struct gb_tcp_state){
        .congestion_bytes = (uint64_t)info.tcpi_snd_cwnd * info.tcpi_snd_mss,
        .window_bytes = info.tcpi_snd_wnd,
        .unsent_bytes = info.tcpi_notsent_bytes,
        .packet_bytes = info.tcpi_rcv_mss,
        .own_packet_bytes = info.tcpi_snd_mss,
        .round_trip_us = info.tcpi_rtt,
        .timeouts = info.tcpi_retransmits,
    };
    return rc == 0;
}
