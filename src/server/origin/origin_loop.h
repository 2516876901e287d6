/*
 * libcurl on an event loop: its timer and its sockets.
 *
 * libcurl gives up a socket after every request. One that has carried a response is *kept* in the
 * loop's poll set until libcurl closes it, which saves five system calls a request. If bytes arrive
 * on it while it is idle, it is shut down: libcurl 7.88 would take them for the next response.
 *
 * Threads: the loop's.
 */
#ifndef GB_SERVER_ORIGIN_LOOP_H
#define GB_SERVER_ORIGIN_LOOP_H

#include <curl/curl.h>

#include "server/loop/loop.h"

struct gb_origin_kept_sockets {
    struct gb_origin_socket **by_fd; /* owned */
    size_t count;
};

/* Handles of finished transfers, with the options that all requests share. */
struct gb_origin_spare_handles {
    CURL *handles[32];
    unsigned count;
};

struct gb_origin_loop {
    struct gb_origin *origin;
    struct gb_loop *loop;
    CURLM *multi;
    uv_timer_t timer;
    struct gb_origin_kept_sockets kept;
    struct gb_origin_spare_handles spare;
    struct gb_origin_fill *fills;
    unsigned refs; /* the timer's, and one per fill */
    bool stopped;
};

/* Lets the loop know when libcurl closes a connection that this transfer opens. */
void gb_origin_loop_attach(struct gb_origin_loop *at, CURL *easy);
/* A transfer has ended whose socket this was, or CURL_SOCKET_BAD. */
void gb_origin_loop_watch_idle(struct gb_origin_loop *at, curl_socket_t fd);
void gb_origin_loop_unref(struct gb_origin_loop *at);

#endif
