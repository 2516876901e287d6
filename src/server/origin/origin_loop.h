/*
 * Runs libcurl on an event loop: polls its sockets, runs its timer and tracks its connections.
 *
 * libcurl asks us to stop polling a socket after every request. A socket that has carried a
 * response is instead *kept* in the loop's poll set until libcurl closes it, which saves five
 * system calls per request. If bytes arrive on a kept socket while it is idle, it is shut down,
 * because libcurl 7.88 would take them for the next response. Not every libcurl checks a connection
 * before it reuses it, so each request checks for itself (gb_origin_loop_is_dead).
 *
 * Any other socket is polled through a duplicate descriptor. libcurl 7.88 closes a socket that has
 * not connected before it notifies us, and by then the number may belong to another thread.
 *
 * Threads: the loop's own thread.
 */
#ifndef GB_SERVER_ORIGIN_LOOP_H
#define GB_SERVER_ORIGIN_LOOP_H

#include <curl/curl.h>

#include "server/origin/origin_buffers.h"
#include "server/origin/origin_login.h"
#include "server/origin/origin_queue.h"
#include "server/origin/origin_window.h"

#define GB_ORIGIN_SPARE_HANDLES 32u

struct gb_origin_fill;

struct gb_origin_sockets {
    struct gb_origin_socket **by_fd; /* owned; `count` entries, indexed by libcurl's descriptor */
    size_t count;
    /* Hash chains of the kept sockets by local port, which is how libcurl identifies a
     * connection. */
    struct gb_origin_socket *by_port[256];
};

enum gb_origin_connection {
    GB_ORIGIN_CONNECTION_ANY,
    GB_ORIGIN_CONNECTION_DEAD, /* libcurl chose a closed or doubtful one; nothing was sent on it */
    GB_ORIGIN_CONNECTION_NEW,  /* the transfer has been restarted on a new one */
};

/* A libcurl easy handle and the argument of its callbacks. No libcurl option may be set during a
 * transfer, so the data that changes during one is kept here. */
struct gb_origin_handle {
    CURL *easy;
    struct gb_origin_fill *fill; /* NULL: the handle is spare */
    enum gb_origin_connection connection;
    int local_port;
    curl_socket_t polled_fd; /* the socket that its request is using; CURL_SOCKET_BAD: unknown */
    char error[CURL_ERROR_SIZE];
};

/* Handles of finished transfers, for reuse. They keep the options that all requests share. */
struct gb_origin_spare_handles {
    struct gb_origin_handle *handles[GB_ORIGIN_SPARE_HANDLES];
    unsigned count;
};

/* The origin's state on one event loop. */
struct gb_origin_loop {
    struct gb_origin *origin;
    struct gb_loop *loop;
    CURLM *multi;
    uv_timer_t timer;
    struct gb_origin_sockets sockets;
    struct gb_origin_buffers buffers;
    struct gb_origin_spare_handles spare;
    struct gb_origin_logins idle_logins;
    unsigned handshake_places; /* of logins, whether idle or not */
    struct gb_origin_queue queue;
    struct gb_origin_windows windows; /* for whole pages */
    /* The list of unfinished fills whose home is this loop. */
    struct gb_origin_fill *fills;
    unsigned refs; /* one for the timer, and one per fill or pending purge */
    bool stopped;
};

/* Creates a handle whose connections the loop tracks. Returns NULL if out of memory. */
struct gb_origin_handle *gb_origin_loop_create_handle(struct gb_origin_loop *home);
void gb_origin_loop_destroy_handle(struct gb_origin_handle *handle);
/* Returns the handle that wraps `easy`, or NULL if libcurl created `easy` for itself. */
struct gb_origin_handle *gb_origin_loop_handle(CURL *easy);
/* Returns whether the kept connection from this port has been closed, or has unexpected bytes. */
bool gb_origin_loop_is_dead(const struct gb_origin_loop *home, int local_port);
/* Polls the socket of a finished transfer for unexpected bytes. Accepts CURL_SOCKET_BAD. */
void gb_origin_loop_watch_idle(struct gb_origin_loop *home, curl_socket_t fd);
/* Closes idle connections, so that a transfer that is starting stays within --origin-connections.
 * `can_reuse` says that it may take a connection of the common pool. */
void gb_origin_loop_limit_connections(struct gb_origin_loop *home, bool can_reuse);
void gb_origin_loop_unref(struct gb_origin_loop *home);

#endif
