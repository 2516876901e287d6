/* Blocking socket helpers: see net_socket.h. */
#include "bench/util/net_socket.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { REQUEST_MAX = 8192, BACKLOG = 1024 };

int gb_net_socket_open(const struct gb_net_server *server, bool listens)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(server->port)};
    const int on = 1;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -errno;
    }
    bool ok = inet_pton(AF_INET, gb_net_server_host(server), &address.sin_addr) == 1;
    if (listens) {
        ok = ok && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
             bind(fd, (const struct sockaddr *)&address, sizeof(address)) == 0 &&
             listen(fd, BACKLOG) == 0;
    } else {
        ok = ok && connect(fd, (const struct sockaddr *)&address, sizeof(address)) == 0;
    }
    if (!ok) {
        int rc = -errno;
        close(fd);
        return rc;
    }
    return fd;
}

bool gb_net_socket_send(int fd, const void *data, size_t len, int flags)
{
    const char *at = data;
    while (len > 0) {
        ssize_t sent = send(fd, at, len, MSG_NOSIGNAL | flags);
        if (sent < 0 && errno != EINTR) {
            return false;
        }
        at += sent > 0 ? sent : 0;
        len -= sent > 0 ? (size_t)sent : 0;
    }
    return true;
}

int gb_net_socket_accept(int listener)
{
    const int on = 1;
    int fd;
    do {
        fd = accept(listener, NULL, NULL);
    } while (fd < 0 && (errno == EINTR || errno == ECONNABORTED));
    if (fd < 0) {
        return -errno;
    }
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on));
    return fd;
}

void gb_net_socket_serve(int fd, bool (*respond)(void *arg, int fd, const char *request), void *arg)
{
    char text[REQUEST_MAX];
    size_t len = 0;
    bool ok = true;
    while (ok && len < sizeof(text) - 1) {
        ssize_t got = recv(fd, text + len, sizeof(text) - 1 - len, 0);
        ok = got > 0;
        len += got > 0 ? (size_t)got : 0;
        text[len] = '\0';
        /* Handle each complete request, then move the remaining bytes to the front of the
         * buffer. */
        for (char *end = strstr(text, "\r\n\r\n"); end && ok; end = strstr(text, "\r\n\r\n")) {
            end[2] = '\0';
            ok = respond(arg, fd, text);
            len -= (size_t)(end + 4 - text);
            memmove(text, end + 4, len + 1);
        }
    }
}
