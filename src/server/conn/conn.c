/* A connection's life: opening, what the socket says, closing. */
#include "server/conn/conn_internal.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/loop/loop_internal.h"
#include "server/util/metrics.h"

_Static_assert(GB_CONN_END_COUNT <= GB_METRICS_ENDS, "every way to end is counted");

#define UNREAD_LINGER_MS 5000 /* for the rest of a request that has its response already */

/* ---- pools --------------------------------------------------------------------------------- */

static int create_pools(struct gb_loop *loop)
{
    struct gb_conn_pools *pools = calloc(1, sizeof(*pools));
    if (pools == NULL) {
        return -ENOMEM;
    }
    loop->pools = pools;
    unsigned loops = loop->context->loop_count;
    uint64_t share = loop->limits->set.network_bytes / 32 / (loops == 0 ? 1 : loops);
    pools->scratch_bytes = (size_t)gb_min(
        gb_max(loop->limits->set.network_bytes / 512, GB_CONN_SCRATCH_LEAST), GB_CONN_SCRATCH_MOST);
    pools->blocks_most = (unsigned)gb_min(gb_max(share / GB_CONN_BLOCK_BYTES, 2), 256);
    pools->sends_most =
        (unsigned)gb_min(gb_max(share / GB_CONN_SEND_CHARGE, 16), GB_CONN_SENDS_KEPT);
    return 0;
}

/* Returns the bytes that are to be given back to the budget. */
static uint64_t empty_pools(struct gb_loop *loop)
{
    uint64_t bytes = 0;
    struct gb_conn_pools *pools = loop->pools;
    while (pools->blocks != NULL) {
        struct gb_piece_out *next = pools->blocks->next;
        bytes += pools->blocks->charge;
        free(pools->blocks);
        pools->blocks = next;
    }
    while (pools->held != NULL) {
        struct gb_piece_out *next = pools->held->next;
        free(pools->held);
        pools->held = next;
    }
    while (pools->sends != NULL) {
        struct gb_send *next = pools->sends->next;
        bytes += GB_CONN_SEND_CHARGE;
        free(pools->sends);
        pools->sends = next;
    }
    if (pools->scratch != NULL) {
        bytes += pools->scratch_bytes;
        free(pools->scratch);
    }
    pools->scratch = NULL;
    pools->block_count = pools->send_count = 0;
    return bytes;
}

static void destroy_pools(struct gb_loop *loop)
{
    gb_limits_give(loop->limits, empty_pools(loop));
    free(loop->pools);
    loop->pools = NULL;
}

/* ---- what there is to do ------------------------------------------------------------------- */

static void go_on(struct gb_conn *conn, bool readable)
{
    gb_loop_idle_end(conn->loop, &conn->idler);
    if (conn->shaking) {
        gb_conn_tls_shake(conn);
    } else if ((readable || gb_conn_tls_has_more(conn)) && gb_conn_wants_input(conn)) {
        gb_conn_read(conn);
    } else {
        gb_conn_turn(conn);
    }
}

/* ---- lists of the loop --------------------------------------------------------------------- */

void gb_conn_mark_ready(struct gb_conn *conn)
{
    struct gb_conn_pools *pools = conn->loop->pools;
    if (conn->is_ready || conn->closed) {
        return;
    }
    conn->is_ready = true;
    conn->next_ready = NULL;
    gb_conn_ref(conn);
    if (pools->ready == NULL) {
        pools->ready = conn;
    } else {
        pools->ready_last->next_ready = conn;
    }
    pools->ready_last = conn;
}

static void run_ready(struct gb_loop *loop)
{
    struct gb_conn_pools *pools = loop->pools;
    struct gb_conn *conn = pools->ready;
    pools->ready = pools->ready_last = NULL;
    while (conn != NULL) {
        struct gb_conn *next = conn->next_ready;
        conn->is_ready = false;
        if (!conn->closed) {
            go_on(conn, false);
        }
        gb_conn_unref(conn);
        conn = next;
    }
}

static bool is_idle(const struct gb_loop *loop)
{
    return loop->pools->ready == NULL && loop->pools->dirty == NULL;
}

void gb_conn_mark_dirty(struct gb_conn *conn)
{
    struct gb_conn_pools *pools = conn->loop->pools;
    if (conn->is_dirty || conn->closed) {
        return;
    }
    conn->is_dirty = true;
    gb_conn_ref(conn);
    conn->next_dirty = pools->dirty;
    pools->dirty = conn;
}

void gb_conn_flush_soon(struct gb_conn *conn)
{
    gb_conn_mark_dirty(conn);
}

static bool run_dirty(struct gb_loop *loop)
{
    struct gb_conn_pools *pools = loop->pools;
    struct gb_conn *conn = pools->dirty;
    bool some = conn != NULL;
    pools->dirty = NULL;
    while (conn != NULL) {
        struct gb_conn *next = conn->next_dirty;
        if (!conn->closed && conn->ops->on_flush != NULL) {
            conn->ops->on_flush(conn);
        }
        conn->is_dirty = false;
        if (!conn->closed) {
            gb_conn_flush(conn);
            if (gb_loop_is_wary(loop)) {
                gb_conn_give_up_holds(conn);
            }
            gb_conn_settle(conn);
        }
        gb_conn_unref(conn);
        conn = next;
    }
    return some;
}

/* ---- opening and closing ------------------------------------------------------------------- */

static void describe_peer(struct gb_conn *conn)
{
    struct sockaddr_storage from;
    socklen_t len = sizeof(from);
    memset(&from, 0, sizeof(from));
    char host[INET6_ADDRSTRLEN] = "?";
    if (getpeername(conn->fd, (struct sockaddr *)&from, &len) != 0 || from.ss_family == AF_UNIX) {
        (void)snprintf(conn->peer, sizeof(conn->peer), "unix");
    } else if (from.ss_family == AF_INET6) {
        const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)&from;
        (void)inet_ntop(AF_INET6, &in6->sin6_addr, host, sizeof(host));
        (void)snprintf(conn->peer, sizeof(conn->peer), "[%s]:%u", host, ntohs(in6->sin6_port));
    } else {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)&from;
        (void)inet_ntop(AF_INET, &in->sin_addr, host, sizeof(host));
        (void)snprintf(conn->peer, sizeof(conn->peer), "%s:%u", host, ntohs(in->sin_port));
    }
}

static void note_while_working(struct gb_conn *conn, int events)
{
    if ((events & UV_DISCONNECT) != 0) {
        conn->seen = GB_CONN_SEEN_HANGUP;
        conn->ops->on_hangup(conn);
    } else if ((events & UV_READABLE) != 0) {
        conn->seen = GB_CONN_SEEN_INPUT;
    }
}

static void happened(uv_poll_t *poll, int status, int events)
{
    struct gb_conn *conn = poll->data;
    gb_loop_refresh(conn->loop);
    if (status < 0 || (events & UV_PRIORITIZED) != 0) {
        gb_conn_cut(conn, GB_CONN_END_client);
        return;
    }
    gb_conn_ref(conn);
    if ((events & UV_WRITABLE) != 0) {
        conn->blocked = false;
        gb_conn_flush(conn);
    }
    if (!conn->closed && conn->stage == GB_CONN_WORKING) {
        note_while_working(conn, events);
        gb_conn_mark_dirty(conn); /* for on_flush, and to settle */
        gb_conn_unref(conn);
        return;
    }
    if (!conn->closed) {
        go_on(conn, (events & UV_READABLE) != 0);
    }
    gb_conn_unref(conn);
}

/* NULL without memory. */
static struct gb_conn *create(struct gb_loop *loop, int fd, const struct gb_conn_ops *ops,
                              struct gb_tls *tls)
{
    size_t bytes = sizeof(struct gb_conn) + ops->state_bytes;
    struct gb_conn *conn = calloc(1, bytes);
    if (conn == NULL) {
        return NULL;
    }
    conn->loop = loop;
    conn->ops = ops;
    conn->fd = fd;
    conn->charge = bytes;
    conn->begun_ms = conn->command_ms = loop->now_ms;
    if (tls != NULL && gb_conn_tls_open(conn, tls) < 0) {
        free(conn);
        return NULL;
    }
    if (uv_poll_init(&loop->uv, &conn->poll, fd) != 0) {
        gb_tls_close(conn->tls);
        free(conn);
        return NULL;
    }
    return conn;
}

static void start(struct gb_conn *conn, const struct gb_listener *listener)
{
    struct gb_loop *loop = conn->loop;
    conn->listener = listener;
    conn->refs = 2; /* the socket's, and its handle's */
    conn->poll.data = conn;
    gb_conn_deadline_start(conn);
    describe_peer(conn);
    loop->internal->handles++;
    atomic_fetch_add_explicit(&loop->internal->load, 1, memory_order_relaxed);
    conn->next = loop->conns;
    if (conn->next != NULL) {
        conn->next->prev = conn;
    }
    loop->conns = conn;
    if (conn->ops->on_open != NULL && conn->ops->on_open(conn) < 0) {
        gb_conn_cut(conn, GB_CONN_END_session);
        return;
    }
    gb_conn_mark_ready(conn); /* polls; often the first command is there already */
}

int gb_conn_open(struct gb_loop *loop, const struct gb_listener *listener, int fd,
                 const struct gb_conn_ops *ops, struct gb_tls *tls)
{
    struct gb_conn *conn = create(loop, fd, ops, tls);
    if (conn == NULL) {
        (void)close(fd);
        gb_limits_end(loop->limits, listener->number);
        return -ENOMEM;
    }
    if (loop->limits->set.connections_uncharged) {
        conn->charge = 0;
    }
    gb_limits_take_fixed(loop->limits, conn->charge);
    start(conn, listener);
    return GOBLIN_OK;
}

static void give_charge(struct gb_loop *loop, uint64_t charge)
{
    gb_limits_unfix(loop->limits, charge);
    gb_loop_give_bytes(loop, charge);
}

bool gb_conn_open_refused(struct gb_loop *loop, const struct gb_listener *listener, int fd,
                          const struct gb_conn_ops *ops, struct gb_tls *tls)
{
    uint64_t charge =
        sizeof(struct gb_conn) + ops->state_bytes + (tls != NULL ? GB_TLS_SESSION_BYTES : 0);
    if (!gb_limits_begin_refusal(loop->limits, charge)) {
        return false;
    }
    struct gb_conn *conn = create(loop, fd, ops, tls);
    if (conn == NULL) {
        give_charge(loop, charge);
        gb_limits_end_refusal(loop->limits);
        return false;
    }
    GB_ASSERT(conn->charge == charge);
    conn->place = GB_CONN_PLACE_REFUSED;
    start(conn, listener);
    return true;
}

bool gb_conn_is_refused(const struct gb_conn *conn)
{
    return conn->place == GB_CONN_PLACE_REFUSED;
}

void gb_conn_ref(struct gb_conn *conn)
{
    conn->refs++;
}

void gb_conn_unref(struct gb_conn *conn)
{
    GB_ASSERT(conn->refs > 0);
    if (--conn->refs > 0) {
        return;
    }
    GB_ASSERT(conn->closed && conn->handle_closed);
    if (conn->ops->on_free != NULL) {
        conn->ops->on_free(conn);
    }
    gb_conn_free_input(conn);
    gb_conn_tls_close(conn);
    struct gb_loop *loop = conn->loop;
    uint64_t charge = conn->charge;
    free(conn);
    give_charge(loop, charge);
}

static void release_place(struct gb_conn *conn)
{
    if (conn->place == GB_CONN_PLACE_RELEASED) {
        return;
    }
    (void)close(conn->fd);
    if (conn->place == GB_CONN_PLACE_REFUSED) {
        gb_limits_end_refusal(conn->loop->limits);
    } else {
        gb_limits_end(conn->loop->limits, conn->listener->number);
    }
    conn->place = GB_CONN_PLACE_RELEASED;
}

static void handle_closed(uv_handle_t *handle)
{
    struct gb_conn *conn = handle->data;
    struct gb_loop *loop = conn->loop;
    conn->handle_closed = true;
    loop->internal->handles--;
    atomic_fetch_sub_explicit(&loop->internal->load, 1, memory_order_relaxed);
    if (loop->conns == NULL) {
        gb_loop_give_bytes(loop, empty_pools(loop));
    }
    release_place(conn);
    gb_conn_unref(conn);
}

static void leave_list(struct gb_conn *conn)
{
    if (conn->prev != NULL) {
        conn->prev->next = conn->next;
    } else {
        conn->loop->conns = conn->next;
    }
    if (conn->next != NULL) {
        conn->next->prev = conn->prev;
    }
    conn->next = conn->prev = NULL;
}

void gb_conn_cut(struct gb_conn *conn, enum gb_conn_end why)
{
    if (conn->closed) {
        return;
    }
    struct gb_loop *loop = conn->loop;
    bool says_why =
        why == GB_CONN_END_idle || why == GB_CONN_END_request || why == GB_CONN_END_drained;
    if (says_why && conn->ops->on_cut != NULL && conn->sends == NULL) {
        conn->ops->on_cut(conn, why);
        gb_conn_flush(conn);
        if (conn->closed) {
            return;
        }
    }
    conn->closed = true;
    conn->why = why;
    gb_metrics_end(loop->metrics, why);
    gb_wheel_drop(&loop->wheel, &conn->input_deadline);
    gb_wheel_drop(&loop->wheel, &conn->stall_deadline);
    gb_wheel_drop(&loop->wheel, &conn->hold_deadline);
    gb_wheel_drop(&loop->wheel, &conn->gather_deadline);
    gb_loop_leave(&loop->bytes_line, &conn->waiter);
    gb_loop_leave_listing(loop, &conn->listed);
    gb_loop_idle_end(loop, &conn->idler);
    leave_list(conn);
    gb_conn_send_close(conn);
    (void)gb_conn_drop_pieces(conn, &conn->main);
    gb_conn_upload_close(conn);
    /* A response that is cut off must not look complete. */
    if (conn->tls != NULL && !conn->shaking && !conn->lingering && conn->stage != GB_CONN_WORKING) {
        gb_tls_finish(conn->tls);
    }
    uv_close((uv_handle_t *)&conn->poll, handle_closed);
    if (conn->ops->on_close != NULL) {
        conn->ops->on_close(conn);
    }
    GB_ASSERT(conn->refs > 1); /* its handle's is left */
    conn->refs--;
}

void gb_conn_finish(struct gb_conn *conn)
{
    conn->finishing = true;
    if (!conn->in_turn) {
        gb_conn_mark_dirty(conn);
    }
}

bool gb_conn_is_finishing(const struct gb_conn *conn)
{
    return conn->finishing;
}

void gb_conn_set_stage(struct gb_conn *conn, enum gb_conn_stage stage)
{
    if (conn->stage != stage && !conn->closed) {
        conn->stage = stage;
        conn->seen = GB_CONN_SEEN_NOTHING;
        conn->command_ms = conn->loop->now_ms;
        gb_conn_note_partial(conn);
    }
}

void gb_conn_listen(struct gb_conn *conn)
{
    conn->listens = true;
}

/* ---- what it waits for --------------------------------------------------------------------- */

/* Nothing has been asked for that is not answered and sent. */
static bool is_quiet(const struct gb_conn *conn)
{
    return conn->sends == NULL && conn->main.first == NULL && conn->pauses == 0 &&
           conn->stage != GB_CONN_WORKING && conn->upload == NULL && !gb_conn_tls_is_unsent(conn) &&
           !gb_conn_is_held(conn);
}

bool gb_conn_is_busy(const struct gb_conn *conn)
{
    return conn->ops->is_busy != NULL && conn->ops->is_busy(conn);
}

static bool is_through(const struct gb_conn *conn)
{
    if (!is_quiet(conn)) {
        return false;
    }
    if (conn->finishing) {
        return true;
    }
    /* What is left of the input is not a whole command, or it would have been taken. */
    bool stuck = !conn->is_ready && !conn->waiting && !gb_conn_can_take(conn);
    return (conn->ended && stuck) ||
           (conn->loop->draining && stuck && conn->len == 0 && conn->swallow == 0 &&
            conn->stage == GB_CONN_BETWEEN && !gb_conn_is_busy(conn));
}

static void discard(uv_poll_t *poll, int status, int events)
{
    (void)events;
    struct gb_conn *conn = poll->data;
    char bytes[GB_CONN_SCRATCH_LEAST];
    ssize_t n = status < 0 ? 0 : recv(conn->fd, bytes, sizeof(bytes), 0);
    if (n == 0 || (n < 0 && errno != EAGAIN && errno != EINTR)) {
        gb_conn_cut(conn, GB_CONN_END_session);
    }
}

/* TCP answers what is said to a closed socket with a reset, and forgets what it had still to send.
 * So towards a peer who goes on talking only our half is closed at first. False: there is no
 * need. */
static bool linger(struct gb_conn *conn)
{
    struct gb_loop *loop = conn->loop;
    bool unread = conn->stage == GB_CONN_RECEIVING;
    bool unsent = conn->ops->lingers && gb_conn_deadline_has_unsent(conn);
    if (conn->ended || (loop->draining && !unsent)) {
        return false;
    }
    if (conn->lingering) {
        return true;
    }
    if (!unread && !unsent &&
        (conn->len == 0 || gb_conn_delivered(conn) >= (int64_t)conn->bytes_out)) {
        return false;
    }
    conn->lingering = true;
    if (conn->tls != NULL) {
        gb_tls_finish(conn->tls);
    }
    gb_conn_deadline_close_after(conn, unread ? UNREAD_LINGER_MS : loop->limits->set.stall_ms);
    return shutdown(conn->fd, SHUT_WR) == 0 &&
           uv_poll_start(&conn->poll, UV_READABLE, discard) == 0;
}

/* The acceptor checks the limits again before libuv has closed the handle. */
static bool evict(struct gb_idler *idler)
{
    struct gb_conn *conn = (void *)((char *)idler - offsetof(struct gb_conn, idler));
    char byte = 0;
    if (gb_conn_tls_has_more(conn) || recv(conn->fd, &byte, 1, MSG_PEEK) > 0) {
        return false;
    }
    gb_conn_cut(conn, GB_CONN_END_evicted);
    release_place(conn);
    give_charge(conn->loop, conn->charge);
    conn->charge = 0;
    return true;
}

static void note_idle(struct gb_conn *conn)
{
    if (conn->ops->evictable && conn->idler.next == NULL && conn->stage == GB_CONN_BETWEEN &&
        conn->place == GB_CONN_PLACE_ADMITTED && conn->len == 0 && is_quiet(conn)) {
        conn->idler.close = evict;
        gb_loop_idle_begin(conn->loop, &conn->idler);
    }
}

/* Changing the events costs a system call, so a working session keeps them until one occurs. libuv
 * needs some event to report a reset with, and nothing else raises UV_PRIORITIZED. */
static int input_events(const struct gb_conn *conn)
{
    int readable = UV_READABLE | (conn->ops->on_hangup != NULL ? UV_DISCONNECT : 0);
    if (conn->stage != GB_CONN_WORKING) {
        return gb_conn_wants_input(conn) || conn->is_ready ? readable : 0;
    }
    return conn->seen == GB_CONN_SEEN_NOTHING ? readable
           : conn->seen == GB_CONN_SEEN_INPUT ? UV_DISCONNECT
                                              : UV_PRIORITIZED;
}

void gb_conn_settle(struct gb_conn *conn)
{
    if (conn->closed || conn->in_turn) {
        return;
    }
    if (conn->lingering || is_through(conn)) {
        if (linger(conn)) {
            return;
        }
        gb_conn_cut(conn, conn->finishing ? GB_CONN_END_session
                          : conn->ended   ? GB_CONN_END_client
                                          : GB_CONN_END_drained);
        return;
    }
    if (gb_conn_can_take(conn) || (gb_conn_tls_has_more(conn) && gb_conn_wants_input(conn))) {
        gb_conn_mark_ready(conn);
    }
    note_idle(conn);
    int events = input_events(conn);
    if (conn->blocked) {
        events |= UV_WRITABLE;
    }
    if (events == conn->events) {
        return;
    }
    int rc = events == 0 ? uv_poll_stop(&conn->poll) : uv_poll_start(&conn->poll, events, happened);
    conn->events = events;
    if (rc < 0) {
        gb_conn_cut(conn, GB_CONN_END_client);
    }
}

/* ---- all of a loop ------------------------------------------------------------------------- */

static void drain_all(struct gb_loop *loop)
{
    struct gb_conn *next = NULL;
    for (struct gb_conn *conn = loop->conns; conn != NULL; conn = next) {
        next = conn->next;
        gb_conn_settle(conn);
    }
}

static void cut_all(struct gb_loop *loop)
{
    while (loop->conns != NULL) {
        gb_conn_cut(loop->conns, GB_CONN_END_drained);
    }
}

const struct gb_loop_conn_hooks gb_conn_hooks = {
    .create = create_pools,
    .destroy = destroy_pools,
    .run_ready = run_ready,
    .run_dirty = run_dirty,
    .is_idle = is_idle,
    .drain_all = drain_all,
    .cut_all = cut_all,
};

/* ---- what sessions ask --------------------------------------------------------------------- */

void *gb_conn_state(struct gb_conn *conn)
{
    return conn->state;
}

struct gb_loop *gb_conn_loop(const struct gb_conn *conn)
{
    return conn->loop;
}

const struct gb_listener *gb_conn_listener(const struct gb_conn *conn)
{
    return conn->listener;
}

bool gb_conn_is_closed(const struct gb_conn *conn)
{
    return conn->closed;
}

enum gb_conn_end gb_conn_why_closed(const struct gb_conn *conn)
{
    return conn->why;
}

const char *gb_conn_peer(const struct gb_conn *conn)
{
    return conn->peer;
}

int gb_conn_fd(const struct gb_conn *conn)
{
    return conn->fd;
}

int64_t gb_conn_idle_ms(const struct gb_conn *conn)
{
    return conn->loop->now_ms - conn->command_ms;
}

uint64_t gb_conn_bytes_in(const struct gb_conn *conn)
{
    return conn->bytes_in;
}

struct gb_conn *gb_conn_next(const struct gb_loop *loop, const struct gb_conn *conn)
{
    return conn == NULL ? loop->conns : conn->next;
}
