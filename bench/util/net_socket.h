/* Blocking socket helpers for the built-in HTTP servers and for simple clients. */
#ifndef GB_BENCH_NET_SOCKET_H
#define GB_BENCH_NET_SOCKET_H

#include <stddef.h>

#include "bench/util/net_server.h"

/* Listens on the server's address if `listens` is true, and otherwise connects to it. Returns a
 * descriptor or a negative errno. */
int gb_net_socket_open(const struct gb_net_server *server, bool listens);
/* Accepts a connection and sets TCP_NODELAY. Returns a descriptor or a negative errno. */
int gb_net_socket_accept(int listener);

/* Sends all `len` bytes. Returns false if the connection is broken. */
bool gb_net_socket_send(int fd, const void *data, size_t len, int flags);

/* Reads requests and passes each to `respond` as a string, until `respond` returns false or the
 * client disconnects. Requests must have no body, and may be pipelined. */
void gb_net_socket_serve(int fd, bool (*respond)(void *arg, int fd, const char *request),
                         void *arg);

#endif
