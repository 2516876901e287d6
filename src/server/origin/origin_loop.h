/*
 * libcurl on an event loop: its timer and its sockets.
 *
 * libcurl gives up a socket after every request. One that has carried a response is *kept* in the
 * loop's poll set until libcurl closes it, which saves five system calls a request. If bytes arrive
 * on it while it is idle, it is shut down: libcurl 7.88 would take them for the next response.
 * Not every libcurl checks a connection before it reuses it, so requests check for themselves.
 *
 * Any other socket is polled through a duplicate descriptor. libcurl 7.88 closes a socket that has
 * not connected before it tells us, and by then its number may belong to another thread.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_ORIGIN_LOOP_H
#define GB_SERVER_ORIGIN_LOOP_H

#include <curl/curl.h>

#include "server/origin/origin_queue.h"

struct gb_origin_sockets {
    struct gb_origin_socket **by_fd; /* owned */
    size_t count;
    struct gb_origin_socket *by_port[256]; /* kept ones; libcurl names a connection by port */
};

enum gb_origin_connection {
    GB_ORIGIN_CONNECTION_ANY,
    GB_ORIGIN_CONNECTION_DEAD, /* libcurl chose a closed one, and was stopped before it sent */
    GB_ORIGIN_CONNECTION_NEW,  /* the transfer has been restarted */
};

/* An easy handle and the data of its callbacks. No option may be set during a transfer, so what
 * changes then is kept here. */
struct gb_origin_handle {
    CURL *easy;
    struct gb_origin_fill *fill; /* NULL: it is spare */
    enum gb_origin_connection connection;
    int local_port;
    char error[CURL_ERROR_SIZE];
};

/* Handles of finished transfers, with the options that all requests share. */
struct gb_origin_spare_handles {
    struct gb_origin_handle *handles[32];
    unsigned count;
};

struct gb_origin_loop {
    struct gb_origin *origin;
    struct gb_loop *loop;
    CURLM *multi;
    uv_timer_t timer;
    struct gb_origin_sockets sockets;
    struct gb_origin_spare_handles spare;
    struct gb_origin_queue queue;
    struct gb_origin_fill *fills;
    unsigned refs; /* the timer's, and one per fill */
    bool stopped;
};

/* A handle whose connections the loop tracks; NULL if memory is short. */
struct gb_origin_handle *gb_origin_loop_create_handle(struct gb_origin_loop *at);
void gb_origin_loop_destroy_handle(struct gb_origin_handle *handle);
/* NULL for an easy handle of libcurl's own. */
struct gb_origin_handle *gb_origin_loop_handle(CURL *easy);
/* Whether the kept connection from this port has been closed, or has unexpected bytes. */
bool gb_origin_loop_is_dead(const struct gb_origin_loop *at, int local_port);
/* A transfer has ended whose socket this was, or CURL_SOCKET_BAD. */
void gb_origin_loop_watch_idle(struct gb_origin_loop *at, curl_socket_t fd);
void gb_origin_loop_unref(struct gb_origin_loop *at);

#endif
