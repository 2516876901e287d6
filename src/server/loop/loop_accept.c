/*
 * Accepts connections within the server's limits, a few per iteration, and hands each to the loop
 * that has the fewest.
 *
 * At a limit (connections, network memory, descriptors) the acceptor first tries to free capacity
 * (loop_capacity.c), and waits briefly if capacity is likely to return. If that fails, the client
 * gets its protocol's refusal. If the protocol has none, the acceptor waits in the queue of
 * retry.h, and the client waits in the kernel's backlog. Both outcomes are logged.
 *
 * The wait for capacity begins again with each client that is admitted, so that a burst is not
 * refused while the backlog moves. But slots may return so slowly that the last client would wait
 * for minutes. So a client's own wait, counted from its connect, is limited too.
 *
 * A connection takes its reservation here, so a socket in transit to another loop is already
 * charged. It is counted only after accept() has returned it: a slot reserved for an accept() that
 * finds no client would stop another loop below the limit. Two loops may therefore accept for the
 * last slot. The loser keeps its socket unread, as the backlog would have, and retries.
 */
#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/loop/buffer_limit.h"
#include "server/loop/listen.h"
#include "server/loop/log.h"
#include "server/loop/loop_internal.h"
#include "server/loop/protocol.h"
#include "server/util/metrics.h"
#include "server/util/tcp_state.h"

#define ACCEPTS_PER_ITERATION 16
/* Nothing reports the end of an error or a free descriptor, so those are tried again after a delay.
 * It is short while connections are being closed. */
#define RETRY_MS              32
#define RETRY_SOON_MS         1
#define CAPACITY_WAIT_MS      64   /* longest wait for connections to age or close */
#define PEAK_WAIT_MS          1000 /* longest wait for requests to return their memory */
/* Longest wait for lent slots, which come back when the transfers have had their reviews
 * (buffer_limit.h). A client that has been in the backlog this long begins no shorter wait. */
#define LONG_WAIT_MS          (INT64_C(3) * GB_BUFFER_LIMIT_PERIOD_MS)
/* Half of the default backlog. A queue that loses as many within LONG_WAIT_MS moves fast enough. */
#define QUEUE_STEP            512u
#define REFUSING_MS           10000
#define REFUSAL_PAUSE_MS      8
#define REFUSAL_ACK_MS        1000 /* time for a refused client to acknowledge a packet */

/* An accepted socket that is being handed to another loop. */
struct handoff {
    struct gb_post post;
    struct gb_loop *loop;
    const struct gb_listener *listener;
    unsigned service;
    int fd;
    struct gb_socket_allocation window; /* covers its input until that loop has opened it */
};

/* Passes an admitted socket to its protocol on this loop, or closes it if the loop is draining. */
static void serve_socket(struct gb_loop *loop, unsigned service, const struct gb_listener *listener,
                         int fd)
{
    const struct gb_loop_service *entry = &loop->internal->services[service];
    if (loop->draining) {
        (void)close(fd);
        gb_limits_end_connection(loop->limits, listener->number);
        gb_loop_give_fixed(loop, loop->internal->options.conns->reservation(loop, listener));
        return;
    }
    gb_metrics_add(loop->metrics, GB_METRICS_accepted, 1);
    entry->protocol->accept(loop, entry->state, listener, fd);
}

/* Makes the socket budget cover `bytes` of input beyond the slot of a socket in transit. */
static void cover_window(struct handoff *handoff, uint32_t bytes)
{
    gb_socket_budget_resize(&handoff->loop->limits->sockets, GB_SOCKET_IN, &handoff->window,
                            (struct gb_socket_allocation){.standing_bytes = bytes}, bytes);
}

/* Receives a socket from another loop, and releases the load reserved for it. */
static void on_handoff(struct gb_post *post)
{
    struct handoff *handoff = (struct handoff *)(void *)post;
    gb_loop_update_time(handoff->loop);
    cover_window(handoff, 0);
    serve_socket(handoff->loop, handoff->service, handoff->listener, handoff->fd);
    atomic_fetch_sub_explicit(&handoff->loop->internal->load, 1, memory_order_relaxed);
    free(handoff);
}

static unsigned load_of(const struct gb_loop *loop)
{
    return atomic_load_explicit(&loop->internal->load, memory_order_relaxed);
}

/* Returns the loop with the fewest connections, preferring `loop` on a tie. */
static struct gb_loop *choose_loop(struct gb_loop *loop)
{
    const struct gb_context *context = loop->context;
    struct gb_loop *best = loop;
    for (unsigned i = 0; i < context->loop_count; i++) {
        if (load_of(context->loops[i]) < load_of(best)) {
            best = context->loops[i];
        }
    }
    return best;
}

/* Serves an admitted socket on the least loaded loop. */
static void assign_socket(struct gb_acceptor *acceptor, int fd)
{
    struct gb_loop *loop = acceptor->loop;
    struct gb_loop *to = choose_loop(loop);
    struct handoff *handoff = to != loop ? malloc(sizeof(*handoff)) : NULL;
    if (handoff == NULL) {
        serve_socket(loop, acceptor->service, acceptor->listener, fd);
        return;
    }
    *handoff = (struct handoff){
        .post.run = on_handoff,
        .loop = to,
        .listener = acceptor->listener,
        .service = acceptor->service,
        .fd = fd,
    };
    /* The client can fill its first window while the other loop is delayed. A larger buffer than
     * any first window is not ours to limit: that of a unix socket, or of an old kernel. */
    const uint32_t buffer_bytes = gb_listen_buffer_bytes(fd, SO_RCVBUF);
    const uint32_t slot_bytes = loop->limits->set.socket_bytes;
    if (buffer_bytes > slot_bytes && buffer_bytes <= GB_SOCKET_FIRST_BYTES) {
        cover_window(handoff, buffer_bytes - slot_bytes);
    }
    atomic_fetch_add_explicit(&to->internal->load, 1, memory_order_relaxed);
    gb_loop_post(to, &handoff->post);
}

static void on_listener_readable(uv_poll_t *poll, int status, int events);
static void on_retry_timer(uv_timer_t *timer);
static void on_capacity(struct gb_retry *retry);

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

void gb_loop_report_refusal(struct gb_loop *loop, enum gb_limits_kind kind)
{
    atomic_store_explicit(&loop->limits->refusing_until_ms, loop->now_ms + REFUSING_MS,
                          memory_order_relaxed);
    gb_loop_report_limit(loop, kind);
}

bool gb_loop_is_refusing(const struct gb_loop *loop)
{
    return loop->now_ms <
           atomic_load_explicit(&loop->limits->refusing_until_ms, memory_order_relaxed);
}

/* Records whether a limit is keeping this acceptor's clients out, for gb_limits_accepting. */
static void set_stopped(struct gb_acceptor *acceptor, bool stopped)
{
    _Atomic unsigned *count = &acceptor->loop->limits->stopped_sockets;
    if (stopped && !acceptor->stopped) {
        atomic_fetch_add_explicit(count, 1, memory_order_relaxed);
    } else if (!stopped && acceptor->stopped) {
        atomic_fetch_sub_explicit(count, 1, memory_order_relaxed);
    }
    acceptor->stopped = stopped;
}

static void pause_for(struct gb_acceptor *acceptor, uint64_t ms)
{
    gb_retry_leave(acceptor->loop, &acceptor->retry);
    (void)uv_poll_stop(&acceptor->poll);
    (void)uv_timer_start(&acceptor->retry_timer, on_retry_timer, ms, 0);
}

static void pause_and_retry(struct gb_acceptor *acceptor)
{
    gb_metrics_add(acceptor->loop->metrics, GB_METRICS_accept_stops, 1);
    pause_for(acceptor, RETRY_MS);
}

static void await_capacity(struct gb_acceptor *acceptor)
{
    (void)uv_poll_stop(&acceptor->poll);
    gb_retry_join(acceptor->loop, &acceptor->retry, on_capacity);
}

static void stop_at_limit(struct gb_acceptor *acceptor, enum gb_limits_kind kind)
{
    gb_loop_report_limit(acceptor->loop, kind);
    if (kind == GB_LIMITS_FILES) {
        pause_and_retry(acceptor);
    } else {
        gb_metrics_add(acceptor->loop->metrics, GB_METRICS_accept_stops, !acceptor->stopped);
        await_capacity(acceptor);
    }
    set_stopped(acceptor, true);
}

/* ---- at a limit ---------------------------------------------------------------------------- */

/* Returns the limit that would keep a new client out, or GB_LIMITS_KINDS if there is none. */
static enum gb_limits_kind exceeded_limit(const struct gb_acceptor *acceptor)
{
    return gb_limits_find_shortage(acceptor->loop->limits, acceptor->listener->number,
                                   acceptor->reservation_bytes);
}

/* Returns whether clients beyond the limits are refused instead of left in the backlog. HTTP
 * clients always are, because their refusal states when to retry. */
static bool can_refuse(const struct gb_acceptor *acceptor)
{
    const struct gb_protocol *protocol = acceptor->listener->protocol;
    return protocol->refusals[GB_LIMITS_CONNECTIONS] != NULL &&
           (protocol->refuse != NULL || !acceptor->loop->limits->set.excess_waits);
}

static bool awaits_lent_slots(const struct gb_acceptor *acceptor, enum gb_limits_kind limit)
{
    return limit == GB_LIMITS_CONNECTIONS && !acceptor->stopped &&
           gb_socket_budget_lent_slots(&acceptor->loop->limits->sockets) > 0;
}

/* A burst of requests can fill the pool for a moment, although the connections fit. Once clients
 * are being refused, the peak has lasted too long to wait for. */
static bool awaits_end_of_peak(const struct gb_acceptor *acceptor, enum gb_limits_kind limit)
{
    return limit == GB_LIMITS_MEMORY && can_refuse(acceptor) && !acceptor->stopped &&
           gb_limits_is_at_peak(acceptor->loop->limits, acceptor->reservation_bytes);
}

/* Returns how long new clients wait for capacity that could not be freed at once. */
static int64_t capacity_wait_ms(const struct gb_acceptor *acceptor, enum gb_limits_kind limit,
                                enum gb_capacity capacity)
{
    if (capacity == GB_CAPACITY_AGING && acceptor->listener->protocol->first_request_ms > 0) {
        return acceptor->listener->protocol->first_request_ms + PEAK_WAIT_MS;
    }
    if (awaits_end_of_peak(acceptor, limit)) {
        return PEAK_WAIT_MS;
    }
    if (awaits_lent_slots(acceptor, limit)) {
        return LONG_WAIT_MS;
    }
    /* Wait for idle connections to age. Also wait before refusing an HTTP or gRPC client, so that
     * the loops can notice clients that have disconnected. */
    bool is_http = acceptor->listener->protocol->refuse != NULL;
    return capacity == GB_CAPACITY_AGING || is_http ? CAPACITY_WAIT_MS : 0;
}

/* Returns how long the next client has been connected. The kernel reports that only for an accepted
 * TCP socket. Otherwise, the time for which clients have been queued is an estimate. */
static int64_t client_age_ms(const struct gb_acceptor *acceptor)
{
    struct gb_tcp_state client;
    if (acceptor->pending_fd >= 0 && gb_tcp_state_read(&client, acceptor->pending_fd)) {
        return client.quiet_ms;
    }
    if (acceptor->queued_since_ms == 0) {
        return 0;
    }
    return (int64_t)uv_now(&acceptor->loop->uv) - acceptor->queued_since_ms;
}

/* Call when a client has been admitted or refused. Ends the time for which clients have been
 * queued, if it was the last one or the queue moves fast. */
static void update_queued(struct gb_acceptor *acceptor)
{
    struct pollfd backlog = {.fd = acceptor->fd, .events = POLLIN};
    if (acceptor->queued_since_ms == 0) {
        return;
    }
    acceptor->dequeued++;
    if (acceptor->dequeued >= QUEUE_STEP || poll(&backlog, 1, 0) == 0) {
        acceptor->queued_since_ms = 0;
    }
}

/* Returns how much longer the next client may wait for capacity. That is 0 or less once the backlog
 * has stood still for capacity_wait_ms, or the client has been connected for too long. */
static int64_t wait_left_ms(const struct gb_acceptor *acceptor, enum gb_limits_kind limit,
                            enum gb_capacity capacity, int64_t age_ms)
{
    const int64_t wait_ms = capacity_wait_ms(acceptor, limit, capacity);
    int64_t left_ms = wait_ms;
    if (acceptor->limit_since_ms != 0) {
        left_ms -= (int64_t)uv_now(&acceptor->loop->uv) - acceptor->limit_since_ms;
    }
    const int64_t own_left_ms = (int64_t)gb_max((uint64_t)wait_ms, LONG_WAIT_MS) - age_ms;
    return own_left_ms < left_ms ? own_left_ms : left_ms;
}

/* Call at a peak. It counts as lasting once a client has waited in vain for half of PEAK_WAIT_MS,
 * which leaves the other half to close connections for that client. It stays so until no client has
 * met it for REFUSING_MS. */
static bool is_peak_lasting(struct gb_loop *loop, int64_t age_ms)
{
    _Atomic int64_t *until_ms = &loop->limits->lasting_peak_until_ms;
    const int64_t now_ms = (int64_t)uv_now(&loop->uv);
    if (age_ms < PEAK_WAIT_MS / 2 &&
        now_ms >= atomic_load_explicit(until_ms, memory_order_relaxed)) {
        return false;
    }
    atomic_store_explicit(until_ms, now_ms + REFUSING_MS, memory_order_relaxed);
    return true;
}

/* Frees capacity, but closes no recently used connection for capacity that is about to come back:
 * a lent slot, or the memory of a short peak. */
static enum gb_capacity free_capacity(struct gb_acceptor *acceptor, enum gb_limits_kind limit,
                                      int64_t age_ms)
{
    const bool may_wait = wait_left_ms(acceptor, limit, GB_CAPACITY_NONE, age_ms) > 0;
    if (may_wait && awaits_lent_slots(acceptor, limit)) {
        return GB_CAPACITY_NONE;
    }
    bool is_short_peak = false;
    if (awaits_end_of_peak(acceptor, limit)) {
        is_short_peak = !is_peak_lasting(acceptor->loop, age_ms);
    }
    const enum gb_capacity capacity = gb_loop_free_unused_capacity(acceptor->loop, limit);
    if (capacity != GB_CAPACITY_NONE || (may_wait && is_short_peak)) {
        return capacity;
    }
    return gb_loop_close_recent(acceptor->loop);
}

/* Tries to free capacity for a waiting client. Returns GB_CAPACITY_FREED, GB_CAPACITY_NONE, or
 * GB_CAPACITY_PENDING, in which case the acceptor has paused and will retry shortly. */
static enum gb_capacity try_free_capacity(struct gb_acceptor *acceptor, enum gb_limits_kind limit)
{
    int64_t now_ms = (int64_t)uv_now(&acceptor->loop->uv);
    const int64_t age_ms = client_age_ms(acceptor);
    enum gb_capacity capacity = free_capacity(acceptor, limit, age_ms);
    if (capacity == GB_CAPACITY_AGING || capacity == GB_CAPACITY_NONE) {
        /* The clients in the backlog share this wait, until one is admitted or none is left. */
        acceptor->limit_since_ms =
            acceptor->limit_since_ms != 0 ? acceptor->limit_since_ms : now_ms;
        if (acceptor->queued_since_ms == 0) {
            acceptor->queued_since_ms = now_ms;
            acceptor->dequeued = 0;
        }
        const int64_t left_ms = wait_left_ms(acceptor, limit, capacity, age_ms);
        int64_t due_ms = capacity == GB_CAPACITY_AGING ? gb_loop_aging_ms(acceptor->loop) : left_ms;
        due_ms = left_ms > 0 && left_ms < due_ms ? left_ms : due_ms;
        if (due_ms > 0) {
            (void)uv_timer_start(&acceptor->retry_timer, on_retry_timer, (uint64_t)due_ms, 0);
        }
        capacity = left_ms > 0 ? GB_CAPACITY_PENDING : GB_CAPACITY_NONE;
    }
    if (capacity == GB_CAPACITY_PENDING && limit == GB_LIMITS_FILES) {
        pause_for(acceptor, RETRY_SOON_MS);
    } else if (capacity == GB_CAPACITY_PENDING) {
        await_capacity(acceptor);
    }
    return capacity;
}

/* Returns whether a client may be refused now. If not, the acceptor has paused.
 *
 * The kernel keeps a page for each closed socket until the client acknowledges the close, and a
 * refused socket has no slot that accounts for it. Refusing a whole backlog within one round trip
 * would take megabytes. Clients that wait in the backlog are not charged to the server. */
static bool allow_refusal(struct gb_acceptor *acceptor)
{
    struct gb_loop *loop = acceptor->loop;
    if (gb_limits_allow_refusal(loop->limits, (int64_t)uv_now(&loop->uv))) {
        return true;
    }
    pause_for(acceptor, REFUSAL_PAUSE_MS);
    return false;
}

/* Refuses a client: through the protocol's `refuse_client` function if that takes the socket, and
 * otherwise by sending the fixed refusal text and closing. */
static void refuse_client(struct gb_acceptor *acceptor, int fd, enum gb_limits_kind limit)
{
    struct gb_loop *loop = acceptor->loop;
    const struct gb_loop_service *entry = &loop->internal->services[acceptor->service];
    gb_loop_report_refusal(loop, limit);
    gb_metrics_add(loop->metrics, GB_METRICS_rejected, 1);
    set_stopped(acceptor, true);
    update_queued(acceptor);
    gb_retry_join(loop, &acceptor->retry, on_capacity);
    /* By default, the kernel would keep the page of a vanished client for minutes. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, &(int){REFUSAL_ACK_MS}, sizeof(int));
    if (entry->protocol->refuse != NULL && limit != GB_LIMITS_FILES) {
        const bool took_socket =
            entry->protocol->refuse(loop, entry->state, acceptor->listener, fd, limit);
        if (took_socket) {
            return;
        }
    }
    if (!acceptor->listener->tls) {
        char unread[4096]; /* closing a socket with unread bytes would reset it */
        const char *refusal = entry->protocol->refusals[limit];
        (void)send(fd, refusal, strlen(refusal), MSG_NOSIGNAL);
        (void)recv(fd, unread, sizeof(unread), 0);
    }
    (void)close(fd);
}

/* ---- accepting ----------------------------------------------------------------------------- */

void gb_loop_accept_fit_windows(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    const uint32_t bytes =
        gb_buffer_limit_first_buffer(loop->limits, loop->limits->set.socket_bytes);
    for (unsigned i = 0; bytes != internal->first_buffer_bytes && i < internal->acceptor_count;
         i++) {
        if (!internal->acceptors[i].listener->is_unix) {
            gb_listen_limit_buffers(internal->acceptors[i].fd, bytes);
        }
    }
    internal->first_buffer_bytes = bytes;
}

/* Takes a slot and the reservation of a connection. Returns false if another loop was faster. */
static bool take_slot(const struct gb_acceptor *acceptor)
{
    struct gb_limits *limits = acceptor->loop->limits;
    unsigned listener = acceptor->listener->number;
    enum gb_limits_level level = gb_limits_connection_level(limits, listener);
    if (acceptor->reservation_bytes > 0 &&
        !gb_limits_take_fixed(limits, acceptor->reservation_bytes, level)) {
        return false;
    }
    if (!gb_limits_begin_connection(limits, listener)) {
        gb_loop_give_fixed(acceptor->loop, acceptor->reservation_bytes);
        return false;
    }
    return true;
}

/* Serves or refuses an accepted socket, and returns true. Returns false if the socket must wait for
 * capacity; it is then kept in pending_fd, and the acceptor has paused. */
static bool admit_socket(struct gb_acceptor *acceptor, int fd)
{
    GB_DEV_ASSERT(acceptor->pending_fd == -1 || acceptor->pending_fd == fd);
    acceptor->pending_fd = fd;
    for (;;) {
        enum gb_limits_kind limit = exceeded_limit(acceptor);
        if (limit == GB_LIMITS_KINDS) {
            if (take_slot(acceptor)) {
                break;
            }
            continue;
        }
        enum gb_capacity capacity = try_free_capacity(acceptor, limit);
        if (capacity == GB_CAPACITY_NONE && can_refuse(acceptor)) {
            if (!allow_refusal(acceptor)) {
                return false;
            }
            acceptor->pending_fd = -1;
            refuse_client(acceptor, fd, limit);
            return true;
        }
        if (capacity == GB_CAPACITY_NONE) {
            stop_at_limit(acceptor, limit);
        }
        if (capacity != GB_CAPACITY_FREED) {
            return false;
        }
    }
    acceptor->pending_fd = -1;
    acceptor->limit_since_ms = 0;
    update_queued(acceptor);
    set_stopped(acceptor, false);
    assign_socket(acceptor, fd);
    return true;
}

/* Returns whether the client for which the acceptor has paused no longer has to wait. */
static bool may_resume(struct gb_acceptor *acceptor)
{
    if (acceptor->pending_fd >= 0) {
        return admit_socket(acceptor, acceptor->pending_fd);
    }
    const enum gb_limits_kind limit = exceeded_limit(acceptor);
    if (limit == GB_LIMITS_KINDS || can_refuse(acceptor)) {
        return true;
    }
    const enum gb_capacity capacity = try_free_capacity(acceptor, limit);
    if (capacity == GB_CAPACITY_NONE) {
        stop_at_limit(acceptor, limit);
    }
    return capacity == GB_CAPACITY_FREED;
}

/* Returns whether the process can open a descriptor. */
static bool has_free_descriptor(void)
{
    const int fd = eventfd(0, EFD_CLOEXEC);
    if (fd < 0) {
        return false;
    }
    (void)close(fd);
    return true;
}

static void on_capacity(struct gb_retry *retry)
{
    struct gb_acceptor *acceptor = GB_CONTAINER_OF(retry, struct gb_acceptor, retry);
    if (!uv_is_active((uv_handle_t *)&acceptor->poll)) {
        if (!may_resume(acceptor)) {
            return;
        }
        if (uv_poll_start(&acceptor->poll, UV_READABLE, on_listener_readable) < 0) {
            pause_and_retry(acceptor);
            return;
        }
    }
    /* Refused clients do not wait in the backlog, so no accept will show that capacity is back. */
    if (acceptor->stopped && acceptor->lacks_files) {
        if (has_free_descriptor()) {
            set_stopped(acceptor, false);
        } else {
            (void)uv_timer_start(&acceptor->retry_timer, on_retry_timer, RETRY_MS, 0);
        }
    } else if (acceptor->stopped && can_refuse(acceptor)) {
        if (exceeded_limit(acceptor) != GB_LIMITS_KINDS) {
            gb_retry_join(acceptor->loop, retry, on_capacity);
            return;
        }
        set_stopped(acceptor, false);
    }
    gb_retry_leave(acceptor->loop, retry);
}

static void on_retry_timer(uv_timer_t *timer)
{
    struct gb_acceptor *acceptor = timer->data;
    gb_loop_update_time(acceptor->loop);
    on_capacity(&acceptor->retry);
}

/* Opens the loop's spare descriptor, if the acceptor's clients can be refused with it. */
static void open_spare(const struct gb_acceptor *acceptor)
{
    struct gb_loop_internal *internal = acceptor->loop->internal;
    if (internal->spare_fd < 0 && acceptor->listener->protocol->refuse != NULL) {
        internal->spare_fd = eventfd(0, EFD_CLOEXEC);
    }
}

/* Refuses a client for which there is no descriptor. Returns false if it stays in the backlog. */
static bool refuse_with_spare(struct gb_acceptor *acceptor)
{
    struct gb_loop_internal *internal = acceptor->loop->internal;
    if (internal->spare_fd < 0 || acceptor->listener->protocol->refuse == NULL ||
        !gb_limits_allow_refusal(acceptor->loop->limits, (int64_t)uv_now(&acceptor->loop->uv))) {
        return false;
    }
    (void)close(internal->spare_fd);
    internal->spare_fd = -1;
    int fd = accept4(acceptor->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        refuse_client(acceptor, fd, GB_LIMITS_FILES);
    }
    open_spare(acceptor); /* if another thread was faster, a later accept tries again */
    return fd >= 0;
}

/* Frees capacity while the client stays in the backlog. The next attempt shows whether it
 * worked. */
static void leave_in_backlog(struct gb_acceptor *acceptor, enum gb_limits_kind limit)
{
    if (try_free_capacity(acceptor, limit) != GB_CAPACITY_NONE) {
        return;
    }
    bool is_refused = false;
    if (limit == GB_LIMITS_FILES) {
        is_refused = refuse_with_spare(acceptor);
    }
    if (!is_refused) {
        stop_at_limit(acceptor, limit);
    }
}

/* Accepts one client. Returns false if no more should be accepted in this iteration. Capacity is
 * freed for a client in the backlog only on the `first` attempt, when one is known to be
 * waiting. */
static bool accept_one(struct gb_acceptor *acceptor, bool first)
{
    struct gb_loop *loop = acceptor->loop;
    /* A client that can be refused is always accepted. Others stay in the backlog at a limit. */
    enum gb_limits_kind limit = can_refuse(acceptor) ? GB_LIMITS_KINDS : exceeded_limit(acceptor);
    if (limit != GB_LIMITS_KINDS) {
        if (first) {
            leave_in_backlog(acceptor, limit);
        }
        return false;
    }
    open_spare(acceptor);
    int fd = accept4(acceptor->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    acceptor->lacks_files = fd < 0 && (errno == EMFILE || errno == ENFILE);
    if (fd >= 0) {
        return admit_socket(acceptor, fd);
    }
    int error = errno;
    set_stopped(acceptor, acceptor->stopped && exceeded_limit(acceptor) != GB_LIMITS_KINDS);
    if (error == EAGAIN || error == EWOULDBLOCK) {
        acceptor->limit_since_ms = acceptor->queued_since_ms = 0;
        return false;
    }
    if (error == EINTR || error == ECONNABORTED) {
        return true;
    }
    gb_metrics_add(loop->metrics, GB_METRICS_accept_errors, 1);
    if (!acceptor->lacks_files) {
        pause_and_retry(acceptor);
    } else if (first) {
        leave_in_backlog(acceptor, GB_LIMITS_FILES);
    }
    return false;
}

static void on_listener_readable(uv_poll_t *poll, int status, int events)
{
    (void)status;
    (void)events;
    struct gb_acceptor *acceptor = poll->data;
    gb_loop_update_time(acceptor->loop);
    for (int i = 0; i < ACCEPTS_PER_ITERATION && accept_one(acceptor, i == 0); i++) {
    }
}

int gb_loop_listen(struct gb_loop *loop, const struct gb_listener *listener, int fd)
{
    struct gb_loop_internal *internal = loop->internal;
    GB_DEV_ASSERT(!internal->started);
    GB_ASSERT(internal->acceptor_count < GB_LOOP_LISTENERS_MAX);
    struct gb_acceptor *acceptor = &internal->acceptors[internal->acceptor_count];
    *acceptor =
        (struct gb_acceptor){.loop = loop, .listener = listener, .fd = fd, .pending_fd = -1};
    acceptor->reservation_bytes = internal->options.conns->reservation(loop, listener);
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
    (void)uv_timer_init(&loop->uv, &acceptor->retry_timer); /* cannot fail */
    acceptor->poll.data = acceptor->retry_timer.data = acceptor;
    internal->acceptor_count++;
    open_spare(acceptor);
    gb_limits_add_listener(loop->limits, listener->number, listener->admin);
    return GOBLIN_OK;
}

int gb_loop_accept_start(struct gb_loop *loop)
{
    struct gb_loop_internal *internal = loop->internal;
    for (unsigned i = 0; i < internal->acceptor_count; i++) {
        int rc = uv_poll_start(&internal->acceptors[i].poll, UV_READABLE, on_listener_readable);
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
        gb_retry_leave(loop, &acceptor->retry);
        uv_close((uv_handle_t *)&acceptor->retry_timer, NULL);
        if (acceptor->pending_fd >= 0) {
            (void)close(acceptor->pending_fd);
        }
        uv_close((uv_handle_t *)&acceptor->poll, acceptor_closed);
    }
    internal->acceptor_count = 0;
    if (internal->spare_fd >= 0) {
        (void)close(internal->spare_fd);
        internal->spare_fd = -1;
    }
}
