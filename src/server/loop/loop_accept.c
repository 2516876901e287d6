/*
 * Accepting: a few sockets per round, none beyond the limits.
 *
 * At a limit (connections, bytes of the budget, descriptors) room is made first (loop_room.c). If
 * there is none the client is turned away, in its protocol's words. Where there are no such words
 * the socket is not polled for a moment, and the client waits in its backlog. The log tells
 * of both.
 *
 * A connection is counted once it is there, not before: a place taken for an accept that finds
 * nobody would stop another loop below the limit. So two loops may accept for the last place; the
 * loser keeps its socket unread, as the backlog would have, and tries again.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "server/loop/log.h"
#include "server/loop/loop_internal.h"
#include "server/loop/protocol.h"
#include "server/util/metrics.h"

#define ACCEPTS_PER_ROUND 16
#define AGAIN_MS          32
#define SOON_MS           1
#define PATIENCE_MS       64     /* for connections that have just fallen idle to stay so */
#define SPARE_BYTES       49152u /* of the budget, for a connection to begin with */
#define DEALT_BYTES       81920u /* set aside for a socket on its way: no connection costs more */

/* A socket on its way to another loop. */
struct dealt {
    struct gb_post post;
    struct gb_loop *loop;
    const struct gb_listener *listener;
    unsigned service;
    int fd;
};

static void serve(struct gb_loop *loop, unsigned service, const struct gb_listener *listener,
                  int fd)
{
    const struct gb_loop_service *at = &loop->internal->services[service];
    if (loop->draining) {
        (void)close(fd);
        gb_limits_end(loop->limits, listener->number);
        return;
    }
    gb_metrics_add(loop->metrics, GB_METRICS_accepted, 1);
    at->protocol->accept(loop, at->state, listener, fd);
}

static void take_dealt(struct gb_post *post)
{
    struct dealt *dealt = (struct dealt *)(void *)post;
    gb_loop_refresh(dealt->loop);
    serve(dealt->loop, dealt->service, dealt->listener, dealt->fd);
    gb_limits_unfix(dealt->loop->limits, DEALT_BYTES);
    gb_loop_give_bytes(dealt->loop, DEALT_BYTES);
    atomic_fetch_sub_explicit(&dealt->loop->internal->load, 1, memory_order_relaxed);
    free(dealt);
}

static unsigned load_of(const struct gb_loop *loop)
{
    return atomic_load_explicit(&loop->internal->load, memory_order_relaxed);
}

/* This loop, or one that has less to do. */
static struct gb_loop *choose(struct gb_loop *loop)
{
    const struct gb_context *context = loop->context;
    struct gb_loop *least = loop;
    for (unsigned i = 0; i < context->loop_count; i++) {
        if (load_of(context->loops[i]) < load_of(least)) {
            least = context->loops[i];
        }
    }
    return least;
}

/* A socket is paid for while it is on its way, or all that wait for a busy loop would be accepted
 * against the same bytes. Where that would stop accepting, it stays here. */
static void place(struct gb_acceptor *acceptor, int fd)
{
    struct gb_loop *loop = acceptor->loop;
    /* An eighth is left for the sockets that come while a busy loop has yet to take these. */
    uint64_t budget = gb_limits_budget(loop->limits);
    bool affordable = gb_limits_fits(loop->limits, 2 * (uint64_t)DEALT_BYTES + budget / 8, budget);
    struct gb_loop *to = affordable ? choose(loop) : loop;
    struct dealt *dealt = to != loop ? malloc(sizeof(*dealt)) : NULL;
    if (dealt == NULL) {
        serve(loop, acceptor->service, acceptor->listener, fd);
        return;
    }
    *dealt = (struct dealt){
        .post.run = take_dealt,
        .loop = to,
        .listener = acceptor->listener,
        .service = acceptor->service,
        .fd = fd,
    };
    atomic_fetch_add_explicit(&to->internal->load, 1, memory_order_relaxed);
    gb_limits_take_fixed(loop->limits, DEALT_BYTES);
    gb_loop_post(to, &dealt->post);
}

static void ready(uv_poll_t *poll, int status, int events);
static void go_on(uv_timer_t *timer);

void gb_loop_report_limit(struct gb_loop *loop, enum gb_limits_kind kind)
{
    static const char *const names[GB_LIMITS_KINDS] = {"connections", "network memory",
                                                       "open files"};
    struct gb_limits *limits = loop->limits;
    if (!gb_limits_report_due(limits, kind, loop->now_ms)) {
        return;
    }
    const struct gb_log_field fields[] = {
        GB_LOG_TEXT("limit", names[kind]),
        GB_LOG_NUMBER("connections",
                      atomic_load_explicit(&limits->connections, memory_order_relaxed)),
        GB_LOG_NUMBER("network_bytes",
                      atomic_load_explicit(&limits->used_bytes, memory_order_relaxed)),
    };
    gb_log_always(loop->log, GOBLIN_LOG_WARN, "limit reached", fields, 3);
}

static void set_stopped(struct gb_acceptor *acceptor, bool stopped)
{
    _Atomic unsigned *count = &acceptor->loop->limits->stopped;
    if (stopped && !acceptor->stopped) {
        atomic_fetch_add_explicit(count, 1, memory_order_relaxed);
    } else if (!stopped && acceptor->stopped) {
        atomic_fetch_sub_explicit(count, 1, memory_order_relaxed);
    }
    acceptor->stopped = stopped;
}

static void pause_for(struct gb_acceptor *acceptor, uint64_t ms)
{
    (void)uv_poll_stop(&acceptor->poll);
    (void)uv_timer_start(&acceptor->again, go_on, ms, 0);
}

static void stop_for_a_moment(struct gb_acceptor *acceptor)
{
    gb_metrics_add(acceptor->loop->metrics, GB_METRICS_accept_stops, 1);
    pause_for(acceptor, AGAIN_MS);
}

static void stop_at_limit(struct gb_acceptor *acceptor, enum gb_limits_kind kind)
{
    gb_loop_report_limit(acceptor->loop, kind);
    set_stopped(acceptor, true);
    stop_for_a_moment(acceptor);
}

/* ---- at a limit ---------------------------------------------------------------------------- */

static enum gb_limits_kind lack_of(const struct gb_acceptor *acceptor)
{
    return gb_limits_lack(acceptor->loop->limits, acceptor->listener->number, SPARE_BYTES);
}

/* An HTTP client, whose refusal says when to try again, is never left waiting. */
static bool can_refuse(const struct gb_acceptor *acceptor)
{
    const struct gb_protocol *protocol = acceptor->listener->protocol;
    return protocol->refusal != NULL &&
           (protocol->refuse != NULL || !acceptor->loop->limits->set.excess_waits);
}

/* Makes room for a client that waits. GB_ROOM_COMING: the acceptor has paused for it. */
static enum gb_room press(struct gb_acceptor *acceptor, enum gb_limits_kind lack)
{
    int64_t now_ms = (int64_t)uv_now(&acceptor->loop->uv);
    enum gb_room room = gb_loop_make_room(acceptor->loop, lack);
    /* Before an HTTP client is refused, the loops get time to notice clients that have left. */
    if (room == GB_ROOM_AGING ||
        (room == GB_ROOM_NONE && acceptor->listener->protocol->refuse != NULL)) {
        acceptor->pressed_ms = acceptor->pressed_ms != 0 ? acceptor->pressed_ms : now_ms;
        room = now_ms - acceptor->pressed_ms < PATIENCE_MS ? GB_ROOM_COMING : GB_ROOM_NONE;
    }
    if (room == GB_ROOM_COMING) {
        pause_for(acceptor, SOON_MS);
    }
    return room;
}

static void refuse(struct gb_acceptor *acceptor, int fd, enum gb_limits_kind lack)
{
    struct gb_loop *loop = acceptor->loop;
    const struct gb_loop_service *at = &loop->internal->services[acceptor->service];
    gb_loop_report_limit(loop, lack);
    gb_metrics_add(loop->metrics, GB_METRICS_rejected, 1);
    set_stopped(acceptor, true);
    (void)uv_timer_start(&acceptor->again, go_on, AGAIN_MS, 0);
    if (at->protocol->refuse != NULL &&
        at->protocol->refuse(loop, at->state, acceptor->listener, fd)) {
        return;
    }
    if (!acceptor->listener->tls) {
        char unread[4096]; /* closing a socket with unread bytes resets it */
        (void)send(fd, at->protocol->refusal, strlen(at->protocol->refusal), MSG_NOSIGNAL);
        (void)recv(fd, unread, sizeof(unread), 0);
    }
    (void)close(fd);
}

/* ---- accepting ----------------------------------------------------------------------------- */

/* Serves or refuses an accepted socket, or keeps it and pauses: false. */
static bool admit(struct gb_acceptor *acceptor, int fd)
{
    struct gb_limits *limits = acceptor->loop->limits;
    acceptor->kept_fd = fd;
    for (;;) {
        enum gb_limits_kind lack = lack_of(acceptor);
        if (lack == GB_LIMITS_KINDS) {
            if (gb_limits_begin(limits, acceptor->listener->number)) {
                break;
            }
            continue;
        }
        enum gb_room room = press(acceptor, lack);
        if (room == GB_ROOM_NONE && can_refuse(acceptor)) {
            acceptor->kept_fd = -1;
            refuse(acceptor, fd, lack);
            return true;
        }
        if (room == GB_ROOM_NONE) {
            stop_at_limit(acceptor, lack);
        }
        if (room != GB_ROOM_MADE) {
            return false;
        }
    }
    acceptor->kept_fd = -1;
    acceptor->pressed_ms = 0;
    set_stopped(acceptor, false);
    place(acceptor, fd);
    return true;
}

static void go_on(uv_timer_t *timer)
{
    struct gb_acceptor *acceptor = timer->data;
    gb_loop_refresh(acceptor->loop);
    if (acceptor->kept_fd >= 0 && !admit(acceptor, acceptor->kept_fd)) {
        return;
    }
    int rc = uv_poll_start(&acceptor->poll, UV_READABLE, ready);
    if (rc < 0) {
        stop_for_a_moment(acceptor);
    } else if (acceptor->stopped && can_refuse(acceptor) && !acceptor->lacks_files) {
        /* No client waits in the backlog to show when there is room again. */
        set_stopped(acceptor, lack_of(acceptor) != GB_LIMITS_KINDS);
        (void)uv_timer_start(&acceptor->again, go_on, AGAIN_MS, 0);
    }
}

/* Leaves a client in the backlog while room is made; the next round tells whether there is any. */
static void leave_waiting(struct gb_acceptor *acceptor, enum gb_limits_kind lack)
{
    if (press(acceptor, lack) == GB_ROOM_NONE) {
        stop_at_limit(acceptor, lack);
    }
}

/* False: no more in this round. Only for the first is it known that a client waits. */
static bool accept_one(struct gb_acceptor *acceptor, bool first)
{
    struct gb_loop *loop = acceptor->loop;
    enum gb_limits_kind lack = can_refuse(acceptor) ? GB_LIMITS_KINDS : lack_of(acceptor);
    if (lack != GB_LIMITS_KINDS) {
        if (first) {
            leave_waiting(acceptor, lack);
        }
        return false;
    }
    int fd = accept4(acceptor->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    acceptor->lacks_files = fd < 0 && (errno == EMFILE || errno == ENFILE);
    if (fd >= 0) {
        return admit(acceptor, fd);
    }
    int fault = errno;
    set_stopped(acceptor, acceptor->stopped && lack_of(acceptor) != GB_LIMITS_KINDS);
    if (fault == EAGAIN || fault == EWOULDBLOCK) {
        acceptor->pressed_ms = 0;
        return false;
    }
    if (fault == EINTR || fault == ECONNABORTED) {
        return true;
    }
    gb_metrics_add(loop->metrics, GB_METRICS_accept_errors, 1);
    if (!acceptor->lacks_files) {
        stop_for_a_moment(acceptor);
    } else if (first) {
        leave_waiting(acceptor, GB_LIMITS_FILES);
    }
    return false;
}

static void ready(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    struct gb_acceptor *acceptor = poll->data;
    gb_loop_refresh(acceptor->loop);
    for (int i = 0; i < ACCEPTS_PER_ROUND && accept_one(acceptor, i == 0); i++) {
    }
}

int gb_loop_listen(struct gb_loop *loop, const struct gb_listener *listener, int fd)
{
    struct gb_loop_internal *internal = loop->internal;
    GB_ASSERT(internal->acceptor_count < GB_LOOP_LISTENERS_MAX);
    struct gb_acceptor *acceptor = &internal->acceptors[internal->acceptor_count];
    *acceptor = (struct gb_acceptor){.loop = loop, .listener = listener, .fd = fd, .kept_fd = -1};
    while (acceptor->service < internal->service_count &&
           internal->services[acceptor->service].protocol != listener->protocol) {
        acceptor->service++;
    }
    GB_ASSERT(acceptor->service < internal->service_count);
    int rc = uv_poll_init(&loop->uv, &acceptor->poll, fd);
    if (rc < 0) {
        (void)close(fd);
        return rc;
    }
    (void)uv_timer_init(&loop->uv, &acceptor->again); /* cannot fail */
    acceptor->poll.data = acceptor->again.data = acceptor;
    internal->acceptor_count++;
    gb_limits_add_listener(loop->limits, listener->number);
    return GOBLIN_OK;
}

int gb_loop_accept_start(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    for (unsigned i = 0; i < internal->acceptor_count; i++) {
        int rc = uv_poll_start(&internal->acceptors[i].poll, UV_READABLE, ready);
        if (rc < 0) {
            return rc;
        }
    }
    return GOBLIN_OK;
}

static void acceptor_closed(uv_handle_t *handle)
{
    struct gb_acceptor *acceptor = handle->data;
    (void)close(acceptor->fd);
    acceptor->fd = -1;
}

void gb_loop_accept_end(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    for (unsigned i = 0; i < internal->acceptor_count; i++) {
        struct gb_acceptor *acceptor = &internal->acceptors[i];
        uv_close((uv_handle_t *)&acceptor->again, NULL);
        if (acceptor->kept_fd >= 0) {
            (void)close(acceptor->kept_fd);
        }
        uv_close((uv_handle_t *)&acceptor->poll, acceptor_closed);
    }
    internal->acceptor_count = 0;
}
