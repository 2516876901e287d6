/*
 * Reserves a loopback port for a server that another process will start.
 *
 * Problem: A port that was free when it was chosen can be taken before the server binds it.
 *
 * Method: A connection to the port is made and closed, which leaves the port in TIME_WAIT. For a
 * minute, only a socket that names the port and sets SO_REUSEADDR can then bind it. A host that
 * has reached tcp_max_tw_buckets skips that state, so the port is then free but not reserved.
 */
#ifndef GB_BASE_PORT_H
#define GB_BASE_PORT_H

#include <errno.h>
#include <netinet/in.h>
#include <stdint.h>
#include <sys/socket.h>
#include <unistd.h>

/* Reserves `port` of 127.0.0.1, or any free port if that is 0. Returns the port.
 * Errors: -EADDRINUSE if it is in use or reserved; those of creating a socket. */
static inline int gb_port_reserve(uint16_t port)
{
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr *name = (struct sockaddr *)&address;
    socklen_t len = sizeof(address);
    const int on = 1;
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    int client = listener < 0 ? -1 : socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    /* SO_REUSEADDR is set after the bind, which must fail on a reserved port. */
    bool is_connected = client >= 0 && bind(listener, name, len) == 0 &&
                        setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) == 0 &&
                        listen(listener, 1) == 0 && getsockname(listener, name, &len) == 0 &&
                        connect(client, name, len) == 0;
    int accepted = is_connected ? accept4(listener, NULL, NULL, SOCK_CLOEXEC) : -1;
    int result = accepted < 0 ? -errno : ntohs(address.sin_port);
    /* The side that closes first enters TIME_WAIT. */
    const int sockets[] = {accepted, client, listener};
    for (size_t i = 0; i < sizeof(sockets) / sizeof(sockets[0]); i++) {
        if (sockets[i] >= 0) {
            (void)close(sockets[i]);
        }
    }
    return result;
}

#endif
