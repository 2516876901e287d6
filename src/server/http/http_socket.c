/* TCP's counts of bytes: see http_socket.h. A file of its own, for the kernel's header has them,
 * and gets on with none of the C library's. */
#include "server/http/http_socket.h"

#include <errno.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

static struct tcp_info read_info(int fd)
{
    struct tcp_info info;
    socklen_t len = sizeof(info);
    memset(&info, 0, sizeof(info));
    if (getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) != 0) {
        memset(&info, 0, sizeof(info));
    }
    return info;
}

uint64_t gb_http_socket_received(int fd)
{
    return read_info(fd).tcpi_bytes_received;
}

uint64_t gb_http_socket_acknowledged(int fd)
{
    return read_info(fd).tcpi_bytes_acked;
}

int64_t gb_http_socket_unanswered_ms(int fd)
{
    char byte = 0;
    if (recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) > 0) {
        return 0;
    }
    const struct tcp_info info = read_info(fd);
    bool unanswered =
        info.tcpi_bytes_received > 0 &&
        (info.tcpi_data_segs_out == 0 || info.tcpi_last_data_recv < info.tcpi_last_data_sent);
    return unanswered ? (int64_t)info.tcpi_last_data_recv : -1;
}

bool gb_http_socket_full(int fd)
{
    struct pollfd socket = {.fd = fd, .events = POLLOUT};
    return poll(&socket, 1, 0) == 0;
}

/* Setting this option wakes those who wait for room. 0, the system's default, is what it has. */
void gb_http_socket_report_room(int fd)
{
    const int unchanged = 0;
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unchanged, sizeof(unchanged));
}

bool gb_http_socket_ended(int fd)
{
    char byte = 0;
    ssize_t n = recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT);
    return n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR);
}
