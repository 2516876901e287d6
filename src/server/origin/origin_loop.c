/* libcurl on an event loop: see origin_loop.h. */
#include "server/origin/origin_loop.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "server/loop/loop_internal.h"
#include "server/origin/origin_internal.h"

struct gb_origin_socket {
    uv_poll_t poll;
    struct gb_origin_loop *at;
    struct gb_origin_socket *chain; /* of by_port */
    int local_port;
    curl_socket_t fd; /* libcurl's */
    int poll_fd;      /* `fd` if the socket is kept, else a duplicate that we own */
    int wanted;       /* events, by libcurl */
    int polled;
};

struct gb_origin_handle *gb_origin_loop_handle(CURL *easy)
{
    char *handle = NULL;
    (void)curl_easy_getinfo(easy, CURLINFO_PRIVATE, &handle);
    return (struct gb_origin_handle *)(void *)handle;
}

static bool restart(struct gb_origin_loop *at, struct gb_origin_handle *handle)
{
    handle->connection = GB_ORIGIN_CONNECTION_NEW;
    (void)curl_multi_remove_handle(at->multi, handle->easy);
    (void)curl_easy_setopt(handle->easy, CURLOPT_FRESH_CONNECT, 1L);
    return curl_multi_add_handle(at->multi, handle->easy) == CURLM_OK;
}

static void take_messages(struct gb_origin_loop *at)
{
    int left = 0;
    for (CURLMsg *message = NULL; (message = curl_multi_info_read(at->multi, &left)) != NULL;) {
        struct gb_origin_handle *handle = gb_origin_loop_handle(message->easy_handle);
        const CURLcode code = message->data.result;
        if (message->msg != CURLMSG_DONE ||
            (handle->connection == GB_ORIGIN_CONNECTION_DEAD && restart(at, handle))) {
            continue;
        }
        memcpy(handle->fill->transfer.attempt.error, handle->error, sizeof(handle->error));
        gb_origin_fill_done(handle->fill, code);
    }
}

static void act(struct gb_origin_loop *at, curl_socket_t fd, int events)
{
    int running = 0;
    gb_loop_refresh(at->loop);
    (void)curl_multi_socket_action(at->multi, fd, events, &running);
    take_messages(at);
}

static void timed(uv_timer_t *timer)
{
    act(timer->data, CURL_SOCKET_TIMEOUT, 0);
}

static void on_events(uv_poll_t *poll, int status, int events);

static void poll_for(struct gb_origin_socket *socket, int events)
{
    if (events != socket->polled) {
        socket->polled = events;
        (void)uv_poll_start(&socket->poll, events, on_events); /* no events: it stops */
    }
}

/* A transfer can be paused before libcurl has named its socket. */
static bool is_paused(const struct gb_origin_socket *socket)
{
    for (const struct gb_origin_fill *fill = socket->at->fills; fill != NULL; fill = fill->next) {
        if (fill->transfer.easy != NULL && (fill->transfer.attempt.socket == socket->fd ||
                                            (fill->transfer.attempt.socket == CURL_SOCKET_BAD &&
                                             fill->window.flow == GB_ORIGIN_FLOW_PAUSED))) {
            return true;
        }
    }
    return false;
}

static bool is_quiet(const struct gb_origin_socket *socket)
{
    char byte = 0;
    return recv(socket->fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 && errno == EAGAIN;
}

/* The event may be for bytes that the last transfer has read since. */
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
    /* Told of an error, libcurl would not read a response that came before the reset. libuv has
     * stopped polling. */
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
    act(socket->at, socket->fd, what);
}

static struct gb_origin_socket *find(const struct gb_origin_loop *at, curl_socket_t fd)
{
    return (size_t)fd < at->sockets.count ? at->sockets.by_fd[fd] : NULL;
}

static bool is_kept(const struct gb_origin_socket *socket)
{
    return socket != NULL && socket->poll_fd == socket->fd;
}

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

static struct gb_origin_socket *open_socket(struct gb_origin_loop *at, curl_socket_t fd,
                                            int poll_fd)
{
    struct gb_origin_socket *socket =
        reserve_slot(&at->sockets, fd) ? calloc(1, sizeof(*socket)) : NULL;
    if (socket == NULL || uv_poll_init_socket(&at->loop->uv, &socket->poll, poll_fd) != 0) {
        free(socket);
        return NULL;
    }
    socket->at = at;
    socket->fd = fd;
    socket->poll_fd = poll_fd;
    socket->poll.data = socket;
    at->sockets.by_fd[fd] = socket;
    return socket;
}

static struct gb_origin_socket *open_duplicate(struct gb_origin_loop *at, curl_socket_t fd)
{
    const int duplicate = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    struct gb_origin_socket *socket = duplicate >= 0 ? open_socket(at, fd, duplicate) : NULL;
    if (socket == NULL && duplicate >= 0) {
        (void)close(duplicate);
    }
    return socket;
}

static void socket_closed(uv_handle_t *handle)
{
    free(handle->data);
}

static void close_socket(struct gb_origin_socket *socket)
{
    socket->at->sockets.by_fd[socket->fd] = NULL;
    uv_close((uv_handle_t *)&socket->poll, socket_closed);
    if (!is_kept(socket)) {
        (void)close(socket->poll_fd);
    }
}

/* A socket that cannot be polled (NULL) never moves: its transfer ends by its deadline. */
static void want(struct gb_origin_socket *socket, int events)
{
    if (socket != NULL) {
        socket->wanted = events;
        poll_for(socket, events);
    }
}

void gb_origin_loop_watch_idle(struct gb_origin_loop *at, curl_socket_t fd)
{
    struct gb_origin_socket *socket = find(at, fd);
    if (is_kept(socket) && socket->wanted == 0) {
        poll_for(socket, UV_READABLE);
    }
}

static size_t chain_of(const struct gb_origin_sockets *sockets, int local_port)
{
    return (size_t)local_port % (sizeof(sockets->by_port) / sizeof(struct gb_origin_socket *));
}

bool gb_origin_loop_is_dead(const struct gb_origin_loop *at, int local_port)
{
    const struct gb_origin_socket *socket = at->sockets.by_port[chain_of(&at->sockets, local_port)];
    for (; socket != NULL; socket = socket->chain) {
        if (socket->local_port == local_port && !is_quiet(socket)) {
            return true;
        }
    }
    return false;
}

static void keep(struct gb_origin_loop *at, curl_socket_t fd, int local_port)
{
    struct gb_origin_socket *socket = open_socket(at, fd, fd);
    if (socket != NULL) {
        struct gb_origin_socket **chain = &at->sockets.by_port[chain_of(&at->sockets, local_port)];
        socket->local_port = local_port;
        socket->chain = *chain;
        *chain = socket;
    }
}

/* CURLOPT_SOCKOPTFUNCTION. After a failed attempt, the socket for the origin's next address may get
 * the same number, and libcurl 7.88 then reports no change. */
static int open_connection(void *arg, curl_socket_t fd, curlsocktype purpose)
{
    struct gb_origin_loop *at = arg;
    struct gb_origin_socket *previous = find(at, fd);
    (void)purpose;
    if (previous != NULL) {
        const int wanted = previous->wanted;
        GB_ASSERT(!is_kept(previous));
        close_socket(previous);
        want(open_duplicate(at, fd), wanted);
    }
    return CURL_SOCKOPT_OK;
}

/* CURLOPT_CLOSESOCKETFUNCTION */
static int close_connection(void *arg, curl_socket_t fd)
{
    struct gb_origin_loop *at = arg;
    struct gb_origin_socket *socket = find(at, fd);
    if (is_kept(socket)) {
        struct gb_origin_socket **link =
            &at->sockets.by_port[chain_of(&at->sockets, socket->local_port)];
        while (*link != socket) {
            link = &(*link)->chain;
        }
        *link = socket->chain;
        close_socket(socket);
    }
    return close(fd);
}

struct gb_origin_handle *gb_origin_loop_create_handle(struct gb_origin_loop *at)
{
    struct gb_origin_handle *handle = calloc(1, sizeof(*handle));
    CURL *easy = handle != NULL ? curl_easy_init() : NULL;
    if (easy == NULL) {
        free(handle);
        return NULL;
    }
    handle->easy = easy;
    (void)curl_easy_setopt(easy, CURLOPT_PRIVATE, handle);
    (void)curl_easy_setopt(easy, CURLOPT_ERRORBUFFER, handle->error);
    (void)curl_easy_setopt(easy, CURLOPT_SOCKOPTFUNCTION, open_connection);
    (void)curl_easy_setopt(easy, CURLOPT_SOCKOPTDATA, at);
    (void)curl_easy_setopt(easy, CURLOPT_CLOSESOCKETFUNCTION, close_connection);
    (void)curl_easy_setopt(easy, CURLOPT_CLOSESOCKETDATA, at);
    return handle;
}

void gb_origin_loop_destroy_handle(struct gb_origin_handle *handle)
{
    curl_easy_cleanup(handle->easy);
    free(handle);
}

static void unwatch(struct gb_origin_socket *socket, CURL *easy)
{
    const struct gb_origin_handle *handle = gb_origin_loop_handle(easy);
    struct gb_origin_fill *fill = handle != NULL ? handle->fill : NULL;
    struct gb_origin_loop *at = socket->at;
    const curl_socket_t fd = socket->fd;
    bool has_response = fill != NULL && gb_origin_has_head(fill);
    if (has_response) {
        fill->transfer.attempt.socket = fd;
    }
    socket->wanted = 0;
    if (!is_kept(socket)) {
        close_socket(socket);
        if (has_response) {
            keep(at, fd, handle->local_port);
        }
    }
}

/* CURLMOPT_SOCKETFUNCTION */
static int watch(CURL *easy, curl_socket_t fd, int what, void *arg, void *unused)
{
    struct gb_origin_loop *at = arg;
    struct gb_origin_socket *socket = find(at, fd);
    (void)unused;
    if (what != CURL_POLL_REMOVE) {
        const int in = (what & CURL_POLL_IN) != 0 ? UV_READABLE : 0;
        const int out = (what & CURL_POLL_OUT) != 0 ? UV_WRITABLE : 0;
        want(socket != NULL ? socket : open_duplicate(at, fd), in | out);
    } else if (socket != NULL) {
        unwatch(socket, easy);
    }
    return 0;
}

/* CURLMOPT_TIMERFUNCTION */
static int set_timer(CURLM *multi, long timeout_ms, void *arg)
{
    struct gb_origin_loop *at = arg;
    (void)multi;
    if (at->stopped) {
        return 0;
    }
    if (timeout_ms < 0) {
        (void)uv_timer_stop(&at->timer);
    } else {
        (void)uv_timer_start(&at->timer, timed, (uint64_t)timeout_ms, 0);
    }
    return 0;
}

int gb_origin_start(struct gb_origin *origin, struct gb_loop *loop)
{
    struct gb_origin_loop *at = calloc(1, sizeof(*at));
    if (at == NULL) {
        return -ENOMEM;
    }
    at->origin = origin;
    at->loop = loop;
    at->multi = curl_multi_init();
    if (at->multi == NULL) {
        free(at);
        return -ENOMEM;
    }
    unsigned share = (origin->options.connections + origin->loop_count - 1) / origin->loop_count;
    (void)curl_multi_setopt(at->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, (long)share);
    (void)curl_multi_setopt(at->multi, CURLMOPT_MAXCONNECTS, (long)share);
    (void)curl_multi_setopt(at->multi, CURLMOPT_SOCKETFUNCTION, watch);
    (void)curl_multi_setopt(at->multi, CURLMOPT_SOCKETDATA, at);
    (void)curl_multi_setopt(at->multi, CURLMOPT_TIMERFUNCTION, set_timer);
    (void)curl_multi_setopt(at->multi, CURLMOPT_TIMERDATA, at);
    (void)uv_timer_init(&loop->uv, &at->timer);
    at->timer.data = at;
    at->refs = 1;
    gb_origin_queue_init(&at->queue, loop, origin->loop_count);
    origin->loops[loop->number] = at;
    return GOBLIN_OK;
}

void gb_origin_loop_unref(struct gb_origin_loop *at)
{
    GB_ASSERT(at->refs > 0);
    if (--at->refs == 0) {
        free(at->sockets.by_fd);
        free(at);
    }
}

static void timer_closed(uv_handle_t *handle)
{
    gb_origin_loop_unref(handle->data);
}

void gb_origin_stop(struct gb_origin *origin, struct gb_loop *loop)
{
    struct gb_origin_loop *at = origin->loops[loop->number];
    if (at == NULL) {
        return;
    }
    origin->loops[loop->number] = NULL;
    at->stopped = true;
    for (struct gb_origin_fill *fill = at->fills; fill != NULL;) {
        struct gb_origin_fill *next = fill->next;
        gb_origin_fill_end(fill, GOBLIN_ECLOSED);
        fill = next;
    }
    while (at->spare.count > 0) {
        gb_origin_loop_destroy_handle(at->spare.handles[--at->spare.count]);
    }
    gb_origin_queue_fini(&at->queue);
    (void)uv_timer_stop(&at->timer);
    (void)curl_multi_cleanup(at->multi);
    uv_close((uv_handle_t *)&at->timer, timer_closed);
}
