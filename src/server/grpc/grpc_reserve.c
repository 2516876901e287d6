/*
 * Admits unary calls, and reserves the memory for their responses.
 *
 * Problem: A short request can have a response of megabytes. Once a write has committed, it is too
 * late to refuse it. And a client that stops reading must not hold the whole pool.
 *
 * Method: Before a request is submitted, it reserves the present size of the values that it
 * returns, less its own size: the response takes over the memory of a kept request. The call waits
 * in its connection's queue while the backend has no space for it, while the pool lacks that much
 * and a margin, or while the connection holds its share. Short reservations have a share of their
 * own, and overtake the queue. A response that is longer than expected, as that of any range is,
 * takes the rest when it is encoded. If the pool is full, that of a write borrows from the backend.
 *
 * Invariants: A call keeps its reservation until it is freed. A waiting call has none, and has had
 * no effect. No write overtakes a waiting write.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/codec.h"
#include "base/macros.h"
#include "server/grpc/grpc_session.h"

#define RESULT_BYTES        32u /* of an operation, without its value and metadata */
#define SHORT_BYTES         (32 * GB_KIB)
#define WAIT_MS             5000
#define VALUES_MAX          (GB_KV_BYTES_MAX + GOBLIN_META_MAX) /* in one response */
/* The backend has a reserve for short requests. Any request may take GROWTH_BYTES more there. */
#define SHORT_REQUEST_BYTES (8 * GB_KIB)
#define GROWTH_BYTES        (160 * GB_KIB)

static enum gb_grpc_length length_of(size_t bytes)
{
    return bytes <= SHORT_BYTES ? GB_GRPC_SHORT : GB_GRPC_LONG;
}

/* Returns what the connection holds for responses like one of `bytes`. */
static size_t held_bytes(const struct gb_grpc_call *call, size_t bytes)
{
    return call->session->reservations.bytes[length_of(bytes)];
}

static bool holds_share(const struct gb_grpc_call *call, size_t bytes)
{
    return held_bytes(call, bytes) >= gb_limits_share(call->loop->limits, GB_SHARE_RESPONSES);
}

static void set_bytes(struct gb_grpc_call *call, size_t bytes)
{
    size_t *held = call->session->reservations.bytes;
    size_t long_before = held[GB_GRPC_LONG];
    held[length_of(call->reservation.bytes)] -= call->reservation.bytes;
    held[length_of(bytes)] += bytes;
    call->reservation.bytes = bytes;
    if (held[GB_GRPC_LONG] != long_before) {
        call->loop->limits->long_response_bytes += (uint64_t)held[GB_GRPC_LONG] - long_before;
    }
}

/* Returns the margin for new connections and calls. */
static uint64_t base_margin(const struct gb_loop *loop)
{
    return gb_limits_share(loop->limits, GB_SHARE_NEW_CALLS);
}

/* Takes memory also where long requests cannot, so it works in a pool that they have filled. */
static bool take_urgently(struct gb_loop *loop, size_t bytes)
{
    return gb_grpc_take_for_message(loop, bytes, 0) || gb_grpc_take_reserve(loop, bytes);
}

/* ---- before the request --------------------------------------------------------------------- */

/* Groups operations by key, and keeps the order of each key's. */
static int compare_ops(const void *left, const void *right)
{
    const struct gb_kv_op *a = *(const struct gb_kv_op *const *)left;
    const struct gb_kv_op *b = *(const struct gb_kv_op *const *)right;
    if (a->key.len != b->key.len) {
        return a->key.len < b->key.len ? -1 : 1;
    }
    int order = a->key.len > 0 ? memcmp(a->key.data, b->key.data, a->key.len) : 0;
    return order != 0 ? order : gb_order_u64((uintptr_t)a, (uintptr_t)b);
}

/* Returns the maximum size of the values in the response. A put may be skipped, so a read
 * returns the stored value or that of any earlier put. */
static uint64_t value_bytes(const struct gb_grpc_call *call, const struct gb_kv_request *request)
{
    const struct gb_kv_op *ops[GB_KV_ITEMS_MAX];
    size_t count = 0; /* up to the last that returns a value */
    GB_ASSERT(request->op_count <= GB_KV_ITEMS_MAX);
    for (size_t i = 0; i < request->op_count; i++) {
        ops[i] = &request->ops[i];
        count = (ops[i]->options & GB_KV_WANT_VALUE) != 0 ? i + 1 : count;
    }
    if (count > 1 && call->effect != GB_GRPC_ONLY_READS) {
        qsort((void *)ops, count, sizeof(void *), compare_ops);
    }
    uint64_t bytes = 0;
    uint64_t put_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        const struct gb_kv_op *op = ops[i];
        put_bytes = put_bytes > 0 && gb_codec_equal(op->key, ops[i - 1]->key) ? put_bytes : 0;
        put_bytes = gb_max(put_bytes, op->value.len + op->meta.len);
        if ((op->options & GB_KV_WANT_VALUE) != 0) {
            struct goblin_info info;
            bool exists = goblin_stat(call->loop->store, op->key, &info) == GOBLIN_OK;
            bytes += gb_max(put_bytes, exists ? info.size + info.meta_len : 0);
        }
    }
    /* The backend refuses more. A write may pass all the same, if it shortens its values. */
    return bytes > VALUES_MAX && call->effect == GB_GRPC_ONLY_READS ? 0 : gb_min(bytes, VALUES_MAX);
}

static size_t response_bytes(const struct gb_grpc_call *call, const struct gb_kv_request *request)
{
    size_t bytes = value_bytes(call, request);
    for (size_t i = 0; i < request->op_count; i++) {
        /* A transaction lists the keys of the puts that its conditions skip. */
        bool is_listed = request->condition_count > 0 && request->ops[i].kind == GB_KV_PUT;
        bytes += RESULT_BYTES + (is_listed ? request->ops[i].key.len : 0);
    }
    return bytes;
}

static int64_t waited_ms(const struct gb_grpc_call *call)
{
    return call->loop->now_ms - call->reservation.since_ms;
}

/* For the first half of its wait, a call also leaves space for long requests. A connection's only
 * response needs no margin if it is short. If it is long, its margin grows with the other long
 * ones, so that a few stalled clients cannot keep it out and a crowd cannot fill the pool. */
static uint64_t margin_bytes(const struct gb_grpc_call *call, size_t bytes)
{
    const struct gb_limits *limits = call->loop->limits;
    bool is_late = waited_ms(call) >= WAIT_MS / 2;
    uint64_t for_requests = is_late ? 0 : gb_min(4 * bytes, gb_limits_writer_bytes(limits));
    uint64_t margin = gb_max(for_requests, base_margin(call->loop));
    if (held_bytes(call, bytes) > 0) {
        return margin;
    }
    uint64_t others = length_of(bytes) == GB_GRPC_LONG ? limits->long_response_bytes : 0;
    return gb_min(margin, is_late ? gb_shares_part(GB_SHARE_NEW_CALLS, others) : others);
}

static bool try_reserve(struct gb_grpc_call *call, size_t bytes)
{
    uint64_t margin = margin_bytes(call, bytes);
    bool taken;
    if (margin == 0) {
        taken = take_urgently(call->loop, bytes);
    } else {
        taken = !holds_share(call, bytes) && gb_grpc_take_for_message(call->loop, bytes, margin);
    }
    set_bytes(call, taken ? bytes : 0);
    return taken;
}

/* Returns the space that the call needs in the backend, or 0 if it does not wait for any. After
 * WAIT_MS, a full backend refuses the call itself. */
static uint64_t backend_bytes(const struct gb_grpc_call *call)
{
    size_t len = call->input->len;
    return len > SHORT_REQUEST_BYTES && gb_grpc_backend(call)->has_space != NULL &&
                   waited_ms(call) < WAIT_MS
               ? len + GROWTH_BYTES + GB_GRPC_LOCKED_BYTES
               : 0;
}

/* The caller has begun decoding, so another loop can add only a shorter request meanwhile. */
static bool awaits_backend(const struct gb_grpc_call *call)
{
    const uint64_t bytes = backend_bytes(call);
    return bytes > 0 && !gb_grpc_backend(call)->has_space(call->loop->backend, bytes);
}

/* Returns GB_GRPC_ADMITTED, or the reason to wait. */
static enum gb_grpc_admission try_admit(struct gb_grpc_call *call)
{
    if (awaits_backend(call)) {
        return GB_GRPC_AWAITS_BACKEND;
    }
    size_t bytes = call->reservation.wanted_bytes;
    return bytes <= GB_GRPC_CALL_BYTES || try_reserve(call, bytes) ? GB_GRPC_ADMITTED
                                                                   : GB_GRPC_AWAITS_POOL;
}

/* A call gives up early if only other connections can help it, or if it delays a renewal. */
static bool has_waited_enough(const struct gb_grpc_call *call)
{
    bool is_early = held_bytes(call, call->reservation.wanted_bytes) == 0 ||
                    call->session->reservations.waiting_count[GB_GRPC_RENEWS] > 0;
    int64_t limit_ms = is_early ? WAIT_MS : call->loop->limits->set.request_ms;
    return limit_ms > 0 && waited_ms(call) >= limit_ms;
}

static void on_retry(struct gb_retry *retry)
{
    gb_grpc_reserve_admit(GB_CONTAINER_OF(retry, struct gb_grpc_session, reservations.retry));
}

static void enqueue(struct gb_grpc_call *call)
{
    struct gb_grpc_reservations *all = &call->session->reservations;
    gb_metrics_add(call->loop->metrics, GB_METRICS_waits_bytes, 1);
    all->waiting_count[call->effect]++;
    if (call->reservation.state == GB_GRPC_ADMITTED) { /* it has left only to be decoded */
        TAILQ_INSERT_HEAD(&all->waiting, call, reservation.link);
    } else {
        TAILQ_INSERT_TAIL(&all->waiting, call, reservation.link);
    }
    call->reservation.state = GB_GRPC_AWAITS_BACKEND;
    gb_retry_join(call->loop, &all->retry, on_retry);
}

void gb_grpc_reserve_end_wait(struct gb_grpc_call *call)
{
    struct gb_grpc_reservations *all = &call->session->reservations;
    if (call->reservation.state == GB_GRPC_AWAITS_POOL) {
        call->loop->limits->waiting_request_bytes -= call->input->len;
    }
    if (gb_grpc_reserve_is_waiting(call)) {
        if (call == TAILQ_FIRST(&all->waiting)) {
            gb_retry_leave(call->loop, &all->retry);
            gb_turn_end(call->loop, &all->turn);
        }
        TAILQ_REMOVE(&all->waiting, call, reservation.link);
        all->waiting_count[call->effect]--;
        call->reservation.state = GB_GRPC_NEW;
        if (!TAILQ_EMPTY(&all->waiting)) {
            gb_retry_join(call->loop, &all->retry, on_retry);
        }
    }
}

static void refuse(struct gb_grpc_call *call)
{
    gb_grpc_reserve_end_wait(call);
    gb_grpc_finish_no_memory(call);
}

/* Makes a queued call wait for the pool, or refuses it. Such calls keep their requests, which must
 * not fill the memory that they all wait for. */
static void await_pool(struct gb_grpc_call *call)
{
    struct gb_limits *limits = call->loop->limits;
    if (call->reservation.state == GB_GRPC_AWAITS_POOL) {
        return;
    }
    if (limits->waiting_request_bytes + call->input->len >
        gb_limits_share(limits, GB_SHARE_WAITING)) {
        refuse(call);
    } else {
        limits->waiting_request_bytes += call->input->len;
        call->reservation.state = GB_GRPC_AWAITS_POOL;
    }
}

static enum gb_grpc_admission try_resume(struct gb_grpc_call *call)
{
    size_t len = call->input->len;
    struct gb_turn *turn = &call->session->reservations.turn;
    const uint64_t bytes = backend_bytes(call);
    /* A call that waits for the pool takes no place, or two such calls would wake each other. */
    if (bytes > 0 && call->reservation.state != GB_GRPC_AWAITS_POOL &&
        !gb_turn_try(call->loop, turn, bytes)) {
        return GB_GRPC_AWAITS_BACKEND;
    }
    gb_grpc_begin_decoding(call->loop, len);
    enum gb_grpc_admission state = try_admit(call);
    if (state == GB_GRPC_AWAITS_POOL) {
        gb_turn_end(call->loop, turn);
    } else if (state == GB_GRPC_ADMITTED) {
        gb_grpc_reserve_end_wait(call);
        call->reservation.state = state;
        gb_grpc_input_handle_locked(call);
    }
    gb_grpc_end_decoding(call->loop, len);
    return state;
}

void gb_grpc_reserve_admit(struct gb_grpc_session *session)
{
    struct gb_grpc_reservations *all = &session->reservations;
    struct gb_grpc_call *call = NULL;
    enum gb_grpc_admission state = GB_GRPC_ADMITTED;
    while ((call = TAILQ_FIRST(&all->waiting)) != NULL) {
        state = try_resume(call);
        if (state == GB_GRPC_AWAITS_POOL && has_waited_enough(call)) {
            refuse(call);
        } else if (state != GB_GRPC_ADMITTED) {
            break;
        }
    }
    for (struct gb_grpc_call *next = NULL; call != NULL && state == GB_GRPC_AWAITS_POOL;
         call = next) {
        next = TAILQ_NEXT(call, reservation.link);
        await_pool(call);
    }
}

bool gb_grpc_reserve_may_decode(struct gb_grpc_call *call)
{
    if (call->method->streams || call->reservation.state == GB_GRPC_ADMITTED) {
        return true;
    }
    call->reservation.since_ms = call->loop->now_ms;
    if (!awaits_backend(call)) {
        return true;
    }
    call->effect = GB_GRPC_WRITES; /* until its handler knows */
    enqueue(call);
    return false;
}

bool gb_grpc_reserve_response(struct gb_grpc_call *call, const struct gb_kv_request *request,
                              size_t kept_bytes)
{
    struct gb_grpc_reservations *all = &call->session->reservations;
    bool has_turn = call->reservation.state == GB_GRPC_ADMITTED;
    if (has_turn && call->reservation.wanted_bytes > 0) {
        return true;
    }
    size_t bytes = response_bytes(call, request);
    call->reservation.wanted_bytes = GB_GRPC_SHORT_BYTES + bytes - gb_min(bytes, kept_bytes);
    unsigned writes = all->waiting_count[GB_GRPC_WRITES] + all->waiting_count[GB_GRPC_RENEWS];
    bool overtakes = length_of(call->reservation.wanted_bytes) == GB_GRPC_SHORT &&
                     (call->effect == GB_GRPC_ONLY_READS || writes == 0);
    const struct gb_grpc_call *first = TAILQ_FIRST(&all->waiting);
    enum gb_grpc_admission state =
        has_turn || overtakes || first == NULL ? try_admit(call) : first->reservation.state;
    if (state == GB_GRPC_ADMITTED) {
        call->reservation.state = state;
        return true;
    }
    enqueue(call);
    if (state == GB_GRPC_AWAITS_POOL) {
        await_pool(call);
    }
    return false;
}

/* ---- at the response ------------------------------------------------------------------------ */

static bool borrow_from_backend(struct gb_grpc_call *call, size_t bytes)
{
    const struct gb_replicated_ops *ops = gb_grpc_backend(call);
    bool is_lent = ops->lend != NULL && ops->lend(call->loop->backend, bytes);
    call->reservation.lent_bytes += is_lent ? bytes : 0;
    return is_lent;
}

/* Takes memory that was not reserved. A read beyond its connection's share leaves a margin. */
static bool take_excess(struct gb_grpc_call *call, size_t bytes)
{
    if (call->effect != GB_GRPC_ONLY_READS) {
        return take_urgently(call->loop, bytes) || borrow_from_backend(call, bytes);
    }
    if (bytes <= GB_GRPC_CALL_BYTES || !holds_share(call, bytes)) {
        return gb_grpc_call_take_bytes(call, bytes);
    }
    return gb_grpc_take_for_message(call->loop, bytes, base_margin(call->loop));
}

bool gb_grpc_reserve_extend(struct gb_grpc_call *call, size_t bytes)
{
    struct gb_grpc_buffer *request = call->reservation.request;
    size_t missing = bytes - gb_min(bytes, call->reservation.bytes);
    size_t reused = request != NULL ? gb_min(missing, request->size) : 0;
    if (missing > reused && !take_excess(call, missing - reused)) {
        return false;
    }
    if (request != NULL) {
        request->size -= reused;
    }
    set_bytes(call, call->reservation.bytes + missing);
    return true;
}

void gb_grpc_reserve_release(struct gb_grpc_call *call)
{
    struct gb_grpc_session *session = call->session;
    if (call->reservation.bytes == 0) {
        return;
    }
    gb_loop_give_bytes(call->loop, call->reservation.bytes - call->reservation.lent_bytes);
    if (call->reservation.lent_bytes > 0) {
        gb_grpc_backend(call)->take_back(call->loop->backend, call->reservation.lent_bytes);
        gb_retry_notify(call->loop);
    }
    set_bytes(call, 0);
    if (session->h2 != NULL && !TAILQ_EMPTY(&session->reservations.waiting)) {
        gb_grpc_session_flush_soon(session);
    }
}
