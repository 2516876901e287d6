/* How far a TCP connection has got, by the kernel's own count. */
#ifndef GB_SERVER_HTTP_SOCKET_H
#define GB_SERVER_HTTP_SOCKET_H

#include <stdbool.h>
#include <stdint.h>

/* Bytes received, and bytes that the peer has acknowledged, since it was opened; 0 where the kernel
 * does not say (a unix socket). */
uint64_t gb_http_socket_received(int fd);
uint64_t gb_http_socket_acknowledged(int fd);

/* For how long bytes have been there that came after the last ones sent, as far as the kernel's
 * coarse clock tells; 0 if any are unread. Negative: there are none. */
int64_t gb_http_socket_unanswered_ms(int fd);

/* Whether a writer would have to wait. */
bool gb_http_socket_full(int fd);

/* If a writer would not have to wait, makes an edge-triggered epoll say so again. */
void gb_http_socket_report_room(int fd);

/* All that has come was read, and nothing will come any more. */
bool gb_http_socket_ended(int fd);

#endif
