/*
 * Connects libcurl's multi interface to a libuv loop. origin_loop.h explains kept sockets and
 * duplicate descriptors.
 */
#include "server/origin/origin_loop.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/listen.h"
#include "server/loop/loop_internal.h"
#include "server/origin/origin_head_reservation.h"
#include "server/origin/origin_internal.h"

#define CONNECTION_BYTES (20 * GB_KIB) /* libcurl's handle and connection, and our socket */
#define TLS_BYTES        (80 * GB_KIB) /* a session, its records, and libcurl's upload buffer */

/* A socket of libcurl that the loop polls. */
struct gb_origin_socket {
    uv_poll_t poll;
    struct gb_origin_loop *at;
    struct gb_origin_socket *chain; /* next in the chain of by_port */
    int local_port;
    curl_socket_t fd; /* libcurl's descriptor */
    int poll_fd;      /* `fd` if the socket is kept, else a duplicate that we own */
    int wanted;       /* the libuv events that libcurl wants; 0: none */
    /* The events that libuv is polling for. */
    int polled;
    bool is_private; /* it is in the pool of a login */
};

struct gb_origin_handle *gb_origin_loop_handle(CURL *easy)
{
    char *handle = NULL;
    (void)curl_easy_getinfo(easy, CURLINFO_PRIVATE, &handle);
    return (struct gb_origin_handle *)(void *)handle;
}

/* Restarts a transfer on a new connection. Returns false if libcurl does not accept it. */
static bool restart_transfer(struct gb_origin_loop *home, struct gb_origin_handle *handle)
{
    handle->connection = GB_ORIGIN_CONNECTION_NEW;
    (void)curl_multi_remove_handle(home->multi, handle->easy);
    (void)curl_easy_setopt(handle->easy, CURLOPT_FRESH_CONNECT, 1L);
    return curl_multi_add_handle(home->multi, handle->easy) == CURLM_OK;
}

/* Reports each finished transfer to its fill. A transfer that was stopped because its connection
 * was dead is restarted instead. */
static void handle_finished_transfers(struct gb_origin_loop *home)
{
    int left = 0;
    for (CURLMsg *message = NULL; (message = curl_multi_info_read(home->multi, &left)) != NULL;) {
        struct gb_origin_handle *handle = gb_origin_loop_handle(message->easy_handle);
        const CURLcode code = message->data.result;
        if (message->msg != CURLMSG_DONE) {
            continue;
        }
        if (handle->connection == GB_ORIGIN_CONNECTION_DEAD) {
            const bool is_restarted = restart_transfer(home, handle);
            if (is_restarted) {
                continue;
            }
        }
        GB_DEV_ASSERT(handle->fill->transfer.easy == handle->easy);
        memcpy(handle->fill->transfer.attempt.error, handle->error, sizeof(handle->error));
        gb_origin_fill_transfer_done(handle->fill, code);
    }
}

/* Lets libcurl handle events on `fd`, or its timeouts, and then handles the finished transfers. */
static void run_curl(struct gb_origin_loop *home, curl_socket_t fd, int events)
{
    int running = 0;
    gb_loop_update_time(home->loop);
    gb_origin_head_reservation_begin_step();
    (void)curl_multi_socket_action(home->multi, fd, events, &running);
    handle_finished_transfers(home);
}

static void on_timer(uv_timer_t *timer)
{
    run_curl(timer->data, CURL_SOCKET_TIMEOUT, 0);
}

static void on_events(uv_poll_t *poll, int status, int events);

static void poll_for(struct gb_origin_socket *socket, int events)
{
    if (events != socket->polled) {
        socket->polled = events;
        /* With no events, this stops polling. */
        (void)uv_poll_start(&socket->poll, events, on_events);
    }
}

/* Returns whether the socket may belong to a running transfer that is only paused. A transfer can
 * be paused before libcurl has identified its socket, so any paused fill without a known socket
 * counts. After a redirect, the known socket may be that of the earlier response. */
static bool is_paused(const struct gb_origin_socket *socket)
{
    const bool follows_redirects = socket->at->origin->options.redirects > 0;
    for (const struct gb_origin_fill *fill = socket->at->fills; fill != NULL; fill = fill->next) {
        if (fill->transfer.easy != NULL &&
            (fill->transfer.attempt.socket == socket->fd ||
             ((fill->transfer.attempt.socket == CURL_SOCKET_BAD || follows_redirects) &&
              fill->window.flow == GB_ORIGIN_FLOW_PAUSED))) {
            return true;
        }
    }
    return false;
}

/* Returns whether the socket is open and has no bytes to read. */
static bool is_quiet(const struct gb_origin_socket *socket)
{
    char byte = 0;
    return recv(socket->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

/* Handles an event on a kept socket that libcurl is not polling. An idle connection with unexpected
 * bytes is shut down. The socket is checked first, because the event may be for bytes that the last
 * transfer has read since. */
static void on_unwanted_event(struct gb_origin_socket *socket)
{
    if (is_paused(socket)) {
        poll_for(socket, 0);
    } else if (is_quiet(socket)) {
        poll_for(socket, UV_READABLE);
    } else {
        poll_for(socket, 0);
        (void)shutdown(socket->fd, SHUT_RDWR); /* no request can be sent on it now */
    }
}

static void on_events(uv_poll_t *poll, int status, int events)
{
    struct gb_origin_socket *socket = poll->data;
    /* After a socket error, report the socket as ready instead: given the error, libcurl would not
     * read a response that arrived before the reset. libuv has stopped polling. */
    if (status < 0) {
        events = (socket->wanted & UV_READABLE) != 0 ? UV_READABLE : UV_WRITABLE;
        socket->polled = 0;
    }
    if (socket->wanted == 0) {
        on_unwanted_event(socket);
        return;
    }
    poll_for(socket, socket->wanted);
    int what = (events & UV_READABLE) != 0 ? CURL_CSELECT_IN : 0;
    what |= (events & UV_WRITABLE) != 0 ? CURL_CSELECT_OUT : 0;
    run_curl(socket->at, socket->fd, what);
}

static struct gb_origin_socket *find_socket(const struct gb_origin_loop *home, curl_socket_t fd)
{
    return (size_t)fd < home->sockets.count ? home->sockets.by_fd[fd] : NULL;
}

static bool is_kept(const struct gb_origin_socket *socket)
{
    return socket != NULL && socket->poll_fd == socket->fd;
}

/* Grows the table by_fd to include `fd`. Returns false if out of memory. */
static bool reserve_slot(struct gb_origin_sockets *sockets, curl_socket_t fd)
{
    if ((size_t)fd < sockets->count) {
        return true;
    }
    const size_t count = 2 * (size_t)fd + 1;
    const size_t each = sizeof(struct gb_origin_socket *);
    struct gb_origin_socket **by_fd = realloc(sockets->by_fd, count * each);
    if (by_fd == NULL) {
        return false;
    }
    memset(by_fd + sockets->count, 0, (count - sockets->count) * each);
    sockets->by_fd = by_fd;
    sockets->count = count;
    return true;
}

/* Registers libcurl's descriptor `fd`, to be polled through `poll_fd`. Returns NULL on failure. */
static struct gb_origin_socket *open_socket(struct gb_origin_loop *home, curl_socket_t fd,
                                            int poll_fd)
{
    GB_DEV_ASSERT(find_socket(home, fd) == NULL);
    struct gb_origin_socket *socket = NULL;
    if (reserve_slot(&home->sockets, fd)) {
        socket = calloc(1, sizeof(*socket));
    }
    if (socket == NULL || uv_poll_init_socket(&home->loop->uv, &socket->poll, poll_fd) != 0) {
        free(socket);
        return NULL;
    }
    socket->at = home;
    socket->fd = fd;
    socket->poll_fd = poll_fd;
    socket->poll.data = socket;
    home->sockets.by_fd[fd] = socket;
    return socket;
}

static struct gb_origin_socket *open_duplicate(struct gb_origin_loop *home, curl_socket_t fd)
{
    const int duplicate = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    struct gb_origin_socket *socket = NULL;
    if (duplicate >= 0) {
        socket = open_socket(home, fd, duplicate);
    }
    if (socket == NULL && duplicate >= 0) {
        (void)close(duplicate);
    }
    return socket;
}

static void on_socket_closed(uv_handle_t *handle)
{
    free(handle->data);
}

/* Stops polling the socket and closes our duplicate, if any. libcurl's descriptor stays open. */
static void close_socket(struct gb_origin_socket *socket)
{
    GB_DEV_ASSERT(find_socket(socket->at, socket->fd) == socket);
    socket->at->sockets.by_fd[socket->fd] = NULL;
    uv_close((uv_handle_t *)&socket->poll, on_socket_closed);
    if (!is_kept(socket)) {
        (void)close(socket->poll_fd);
    }
}

/* Sets the events that libcurl wants. `socket` is NULL if it could not be registered; its transfer
 * then makes no progress and ends by its timeout. */
static void set_wanted_events(struct gb_origin_socket *socket, int events)
{
    if (socket != NULL) {
        socket->wanted = events;
        poll_for(socket, events);
    }
}

void gb_origin_loop_watch_idle(struct gb_origin_loop *home, curl_socket_t fd)
{
    struct gb_origin_socket *socket = find_socket(home, fd);
    if (is_kept(socket) && socket->wanted == 0) {
        poll_for(socket, UV_READABLE);
    }
}

static size_t port_bucket(const struct gb_origin_sockets *sockets, int local_port)
{
    return (size_t)local_port % (sizeof(sockets->by_port) / sizeof(struct gb_origin_socket *));
}

bool gb_origin_loop_is_dead(const struct gb_origin_loop *home, int local_port)
{
    const struct gb_origin_socket *socket =
        home->sockets.by_port[port_bucket(&home->sockets, local_port)];
    for (; socket != NULL; socket = socket->chain) {
        if (socket->local_port == local_port && !is_quiet(socket)) {
            return true;
        }
    }
    return false;
}

/* Shuts down all but `count_max` of the common pool's idle connections. libcurl has no call that
 * closes one, but it discards those that it finds dead. */
static void limit_common_pool(struct gb_origin_loop *home, unsigned count_max)
{
    unsigned count = 0;
    for (size_t i = 0; i < GB_ARRAY_LEN(home->sockets.by_port); i++) {
        struct gb_origin_socket *socket = home->sockets.by_port[i];
        for (; socket != NULL; socket = socket->chain) {
            if (socket->is_private || socket->wanted != 0 || is_paused(socket) ||
                !is_quiet(socket)) {
                continue;
            }
            count++;
            if (count > count_max) {
                poll_for(socket, 0);
                (void)shutdown(socket->fd, SHUT_RDWR);
            }
        }
    }
}

void gb_origin_loop_limit_connections(struct gb_origin_loop *home, bool can_reuse)
{
    const struct gb_origin_queue *queue = &home->queue;
    GB_DEV_ASSERT(queue->running <= queue->terms.running_max);
    const unsigned idle_max = queue->terms.running_max - queue->running;
    gb_origin_login_limit_idle(home, idle_max);
    if (!can_reuse && idle_max - queue->idle_logins < queue->connections) {
        limit_common_pool(home, idle_max - queue->idle_logins);
    }
}

/* Registers a connected socket as kept: polled through libcurl's own descriptor until libcurl
 * closes it. */
static void keep_socket(struct gb_origin_loop *home, curl_socket_t fd,
                        const struct gb_origin_handle *handle)
{
    const int local_port = handle->local_port;
    struct gb_origin_socket *socket = open_socket(home, fd, fd);
    if (socket != NULL) {
        struct gb_origin_socket **chain =
            &home->sockets.by_port[port_bucket(&home->sockets, local_port)];
        socket->local_port = local_port;
        socket->is_private = handle->fill->transfer.login != NULL;
        socket->chain = *chain;
        *chain = socket;
    }
}

/* Creates a socket for libcurl, unless there is no descriptor for it and for its duplicate
 * (CURLOPT_OPENSOCKETFUNCTION). The server is then at fault, not the origin. */
static curl_socket_t create_socket(void *arg, curlsocktype purpose, struct curl_sockaddr *address)
{
    struct gb_origin_fill *fill = ((struct gb_origin_handle *)arg)->fill;
    (void)purpose;
    const int fd = socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
    int duplicate = -1;
    if (fd >= 0) {
        duplicate = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    }
    if (duplicate < 0) {
        fill->transfer.attempt.local_error = errno;
        if (fd >= 0) {
            (void)close(fd);
        }
        return CURL_SOCKET_BAD;
    }
    (void)close(duplicate);
    /* Until a body makes it take that (origin_buffers.h), input has the memory of both
     * directions. */
    const uint64_t slot_bytes = 2 * (uint64_t)fill->loop->limits->set.origin_socket_bytes;
    gb_listen_limit_buffers(fd, (uint32_t)gb_min(slot_bytes, GB_LIMITS_SOCKET_BYTES));
    gb_origin_buffers_limit_packets(&fill->home->buffers, fd);
    return fd;
}

/* Called for each new socket (CURLOPT_SOCKOPTFUNCTION). After a failed connection attempt, the
 * socket for the origin's next address may get the same number, and libcurl 7.88 then reports no
 * change. So replace the duplicate, which still refers to the old socket. */
static int open_connection(void *arg, curl_socket_t fd, curlsocktype purpose)
{
    struct gb_origin_loop *home = arg;
    struct gb_origin_socket *previous = find_socket(home, fd);
    (void)purpose;
    if (previous != NULL) {
        const int wanted = previous->wanted;
        GB_ASSERT(!is_kept(previous));
        close_socket(previous);
        set_wanted_events(open_duplicate(home, fd), wanted);
    }
    return CURL_SOCKOPT_OK;
}

/* Closes a socket for libcurl, and first unregisters it if it was kept
 * (CURLOPT_CLOSESOCKETFUNCTION). */
static int close_connection(void *arg, curl_socket_t fd)
{
    struct gb_origin_loop *home = arg;
    struct gb_origin_socket *socket = find_socket(home, fd);
    if (is_kept(socket)) {
        struct gb_origin_socket **link =
            &home->sockets.by_port[port_bucket(&home->sockets, socket->local_port)];
        while (*link != socket) {
            link = &(*link)->chain;
        }
        *link = socket->chain;
        close_socket(socket);
    }
    gb_origin_buffers_close(&home->buffers, fd);
    return close(fd);
}

struct gb_origin_handle *gb_origin_loop_create_handle(struct gb_origin_loop *home)
{
    struct gb_origin_handle *handle = calloc(1, sizeof(*handle));
    CURL *easy = NULL;
    if (handle != NULL) {
        easy = curl_easy_init();
    }
    if (easy == NULL) {
        free(handle);
        return NULL;
    }
    handle->easy = easy;
    (void)curl_easy_setopt(easy, CURLOPT_PRIVATE, handle);
    (void)curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, handle->error);
    (void)curl_easy_setopt(easy, CURLOPT_OPENSOCKETFUNCTION, create_socket);
    (void)curl_easy_setopt(easy, CURLOPT_OPENSOCKETDATA, handle);
    (void)curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, open_connection);
    (void)curl_easy_setopt(easy, CURLOPT_SOCKOPTDATA, home);
    (void)curl_easy_setopt(easy, CURLOPT_CLOSESOCKETFUNCTION, close_connection);
    (void)curl_easy_setopt(easy, CURLOPT_CLOSESOCKETDATA, home);
    return handle;
}

void gb_origin_loop_destroy_handle(struct gb_origin_handle *handle)
{
    curl_easy_cleanup(handle->easy);
    free(handle);
}

/* Handles libcurl's request to stop polling a socket. A socket that has carried a response becomes
 * or stays kept; any other duplicate is closed. */
static void unwatch_socket(struct gb_origin_socket *socket, const struct gb_origin_handle *handle)
{
    struct gb_origin_fill *fill = handle != NULL ? handle->fill : NULL;
    struct gb_origin_loop *home = socket->at;
    const curl_socket_t fd = socket->fd;
    bool has_response = fill != NULL && gb_origin_has_head(fill);
    if (has_response) {
        fill->transfer.attempt.socket = fd;
    }
    socket->wanted = 0;
    if (!is_kept(socket)) {
        close_socket(socket);
        if (has_response) {
            keep_socket(home, fd, handle);
        }
    }
}

/* Updates the events for which a socket is polled (CURLMOPT_SOCKETFUNCTION). */
static int watch_socket(CURL *easy, curl_socket_t fd, int what, void *arg, void *unused)
{
    struct gb_origin_loop *home = arg;
    struct gb_origin_socket *socket = find_socket(home, fd);
    struct gb_origin_handle *handle = gb_origin_loop_handle(easy);
    (void)unused;
    if (handle != NULL && (what != CURL_POLL_REMOVE || handle->polled_fd == fd)) {
        handle->polled_fd = what != CURL_POLL_REMOVE ? fd : CURL_SOCKET_BAD;
    }
    if (what != CURL_POLL_REMOVE) {
        const int in = (what & CURL_POLL_IN) != 0 ? UV_READABLE : 0;
        const int out = (what & CURL_POLL_OUT) != 0 ? UV_WRITABLE : 0;
        /* Before the first read, but after the connect, which has chosen the window's scale. */
        if (socket == NULL && handle != NULL && handle->fill != NULL &&
            !gb_origin_has_head(handle->fill)) {
            (void)gb_listen_lock_receive_buffer(fd);
        }
        set_wanted_events(socket != NULL ? socket : open_duplicate(home, fd), in | out);
    } else if (socket != NULL) {
        unwatch_socket(socket, handle);
    }
    return 0;
}

/* Starts libcurl's timer, or stops it if the timeout is negative (CURLMOPT_TIMERFUNCTION). */
static int set_timer(CURLM *multi, long timeout_ms, void *arg)
{
    struct gb_origin_loop *home = arg;
    (void)multi;
    if (home->stopped) {
        return 0;
    }
    if (timeout_ms < 0) {
        (void)uv_timer_stop(&home->timer);
    } else {
        (void)uv_timer_start(&home->timer, on_timer, (uint64_t)timeout_ms, 0);
    }
    return 0;
}

/* A paused transfer has made libcurl stop polling its socket, so the fill knows that socket. */
static void offload(struct gb_origin_buffers *buffers, int fd, uint64_t len)
{
    struct gb_origin_fill *fill = GB_CONTAINER_OF(buffers, struct gb_origin_loop, buffers)->fills;
    while (fill != NULL && (fill->transfer.easy == NULL || fill->transfer.attempt.socket != fd ||
                            fill->window.flow != GB_ORIGIN_FLOW_PAUSED)) {
        fill = fill->next;
    }
    if (fill != NULL) {
        gb_origin_fill_offload(fill, len);
    }
}

/* Returns the reservation of a connection to this origin, and the limit on a loop's transfers. */
static struct gb_origin_terms choose_terms(const struct gb_origin *origin)
{
    const struct gb_origin_options *options = &origin->options;
    const char *host = strstr(origin->base, "://") + 3;
    const bool is_address =
        host[0] == '[' || strchr(":/", host[strspn(host, "0123456789.")]) != NULL;
    const bool may_use_tls = strncasecmp(origin->base, "https:", 6) == 0 || options->redirects > 0;
    return (struct gb_origin_terms){
        .bytes = CONNECTION_BYTES + (may_use_tls ? TLS_BYTES : 0),
        /* A socket and its duplicate. A name adds the resolver's pair, or a second address. */
        .descriptors = is_address && options->redirects == 0 ? 2 : 4,
        .running_max = options->connections == 0
                           ? UINT_MAX
                           : (options->connections + origin->loop_count - 1) / origin->loop_count,
        .timeout_ms = options->timeout_ms,
    };
}

int gb_origin_start(struct gb_origin *origin, struct gb_loop *loop)
{
    struct gb_origin_loop *home = calloc(1, sizeof(*home));
    if (home == NULL) {
        return -ENOMEM;
    }
    home->origin = origin;
    home->loop = home->buffers.loop = loop;
    home->buffers.offload = offload;
    home->multi = curl_multi_init();
    if (home->multi == NULL) {
        free(home);
        return -ENOMEM;
    }
    (void)curl_multi_setopt(home->multi, CURLMOPT_SOCKETFUNCTION, watch_socket);
    (void)curl_multi_setopt(home->multi, CURLMOPT_SOCKETDATA, home);
    (void)curl_multi_setopt(home->multi, CURLMOPT_TIMERFUNCTION, set_timer);
    (void)curl_multi_setopt(home->multi, CURLMOPT_TIMERDATA, home);
    (void)uv_timer_init(&loop->uv, &home->timer);
    home->timer.data = home;
    home->refs = 1;
    TAILQ_INIT(&home->idle_logins);
    gb_origin_queue_init(&home->queue, &origin->share, loop, home->multi, choose_terms(origin));
    gb_origin_windows_init(&home->windows, &origin->share, loop, origin->options.page_bytes);
    origin->loops[loop->number] = home;
    return GOBLIN_OK;
}

void gb_origin_loop_unref(struct gb_origin_loop *home)
{
    GB_ASSERT(home->refs > 0);
    if (--home->refs == 0) {
        GB_DEV_ASSERT(home->stopped && home->fills == NULL);
        free(home->sockets.by_fd);
        free(home);
    }
}

static void on_timer_closed(uv_handle_t *handle)
{
    gb_origin_loop_unref(handle->data);
}

void gb_origin_stop(struct gb_origin *origin, struct gb_loop *loop)
{
    struct gb_origin_loop *home = origin->loops[loop->number];
    if (home == NULL) {
        return;
    }
    origin->loops[loop->number] = NULL;
    home->stopped = true;
    for (struct gb_origin_fill *fill = home->fills; fill != NULL;) {
        struct gb_origin_fill *next = fill->next;
        gb_origin_fill_abort(fill, GOBLIN_ECLOSED);
        fill = next;
    }
    while (home->spare.count > 0) {
        gb_origin_loop_destroy_handle(home->spare.handles[--home->spare.count]);
    }
    gb_origin_login_limit_idle(home, 0);
    gb_origin_queue_fini(&home->queue);
    gb_origin_windows_fini(&home->windows);
    (void)uv_timer_stop(&home->timer);
    (void)curl_multi_cleanup(home->multi);
    uv_close((uv_handle_t *)&home->timer, on_timer_closed);
}
