/*
 * Parses listening addresses and opens their sockets.
 *
 * The forms are "127.0.0.1:11211", "[::1]:0", "localhost:80" (every address of the name), ":11211"
 * (all addresses, IPv4 and IPv6), "/run/goblin.sock" and "unix:goblin.sock". With port 0 the system
 * chooses the port.
 *
 * One such text can resolve to several socket addresses, called "places". A TCP place has one
 * socket per loop (SO_REUSEPORT). A test bind first checks that no other process has the port,
 * because the kernel would otherwise share it between the two. A stale unix socket, on which no
 * process listens, is replaced; any other file at that path is left alone.
 */
#ifndef GB_SERVER_LISTEN_H
#define GB_SERVER_LISTEN_H

#include <stddef.h>
#include <sys/socket.h>

#include <goblin/error.h>

#include "server/loop/loop.h"

#define GB_LISTEN_PLACES_MAX GB_LOOP_LISTENERS_MAX /* places per address text */

struct gb_listen_options {
    unsigned sockets; /* sockets per TCP place */
    int backlog;
    unsigned unix_mode;
};

/* One bound address and its listening sockets. */
struct gb_listen_place {
    bool is_unix;
    char address[GB_LOOP_ADDRESS_TEXT]; /* the address as bound, with the actual port */
    unsigned fd_count;
    int *fds; /* a caller that takes over a descriptor replaces it with -1 */
};

/* Checks the syntax of an address without resolving it. Returns GOBLIN_OK, or GOBLIN_EOPTION with a
 * message in `error`. */
int gb_listen_check(const char *address, struct goblin_error *error);

/* Returns the path in the address of a unix socket, or NULL for a TCP address. */
const char *gb_listen_unix_path(const char *address);
/* Resolves a TCP address. Returns the number of distinct results, or an explained error. */
int gb_listen_resolve(struct sockaddr_storage out[GB_LISTEN_PLACES_MAX], const char *address,
                      struct goblin_error *error);
void gb_listen_format(char text[GB_LOOP_ADDRESS_TEXT], const struct sockaddr_storage *from);
/* Returns 0 if a TCP socket can be bound to the address, or a negative errno. Does not listen. */
int gb_listen_probe(const struct sockaddr_storage *address);

/* Opens the listening sockets for an address. Returns the number of places, at least one, or a
 * negative error code with a message in `error`. */
int gb_listen_open(struct gb_listen_place places[GB_LISTEN_PLACES_MAX], const char *address,
                   const struct gb_listen_options *options, struct goblin_error *error);

/* Closes the descriptors that the caller has not taken over, and frees the place's memory. */
void gb_listen_close(struct gb_listen_place *place);
/* Removes the path of a unix socket. Call after closing the socket. */
void gb_listen_remove(const char *address);

/* Sets the first receive buffer of a TCP socket before it connects, or of those that a listener
 * accepts. */
void gb_listen_limit_buffers(int fd, uint32_t receive_bytes);

/* Returns the size of the buffer that `option` names, SO_SNDBUF or SO_RCVBUF, or 0 on error. */
uint32_t gb_listen_buffer_bytes(int fd, int option);
/* Sets and locks the receive buffer of a TCP connection, at `bytes` at most. From Linux 5.14 on it
 * can exceed net.core.rmem_max, as far as net.ipv4.tcp_rmem allows. */
void gb_listen_set_receive_buffer(int fd, uint32_t bytes);

/* Lets the kernel size a socket's buffer again after SO_SNDBUF or SO_RCVBUF, which `option` names,
 * has set it. Returns false before Linux 5.14. */
bool gb_listen_unlock_buffer(int fd, int option);
/* Keeps the receive buffer of a new connection at its size. Returns false before Linux 5.14. */
bool gb_listen_lock_receive_buffer(int fd);

#endif
