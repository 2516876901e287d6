/* Blocking sockets for the bench's own HTTP servers. */
#ifndef GB_BENCH_NET_SOCKET_H
#define GB_BENCH_NET_SOCKET_H

#include <stdbool.h>
#include <stddef.h>

#include "bench/util/net_server.h"

/* Listens on the server's address, or connects to it. Both return a descriptor or -errno. */
int gb_net_socket_open(const struct gb_net_server *server, bool listens);
int gb_net_socket_accept(int listener);

/* Sends everything. False: the connection is broken. */
bool gb_net_socket_send(int fd, const void *data, size_t len, int flags);

/* Passes each request, as a string, to `answer` until that fails or the client leaves. Requests
 * have no bodies, and may be pipelined. */
void gb_net_socket_serve(int fd, bool (*answer)(void *arg, int fd, const char *request), void *arg);

#endif
