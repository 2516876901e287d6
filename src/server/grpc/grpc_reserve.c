/*
 * Reserves the memory for the response of a unary call.
 *
 * Problem: A short request can have a response of megabytes. Once a write has committed, it is too
 * late to refuse it. And a client that stops reading must not hold the whole pool.
 *
 * Method: Before a request is submitted, it reserves the present size of the values that it
 * returns, less its own size: the response takes over the memory of a kept request. The call waits
 * in its connection's queue while the pool lacks that much and a margin, or while the connection
 * holds its share. Short reservations have a share of their own, and overtake the queue. A response
 * that is longer than expected, as that of any range is, takes the rest when it is encoded.
 *
 * Invariants: A call keeps its reservation until it is freed. A waiting call has none, and has had
 * no effect. No write overtakes a waiting write.
 */
#include "base/bits.h"
#include "server/grpc/grpc_session.h"

#define RESULT_BYTES 32u /* of an operation, without its value and metadata */
#define SHORT_BYTES  (32 * GB_KIB)
#define POLL_MS      5
#define POOL_WAIT_MS 5000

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
    const struct gb_limits_options *set = &call->loop->limits->set;
    unsigned divisor = length_of(bytes) == GB_GRPC_SHORT ? 8 : 4;
    return held_bytes(call, bytes) >= (set->network_bytes + set->loan_bytes) / divisor;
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

/* Leaves `min_bytes`, and at least an eighth of the pool for new connections and calls. */
static bool take_with_margin(struct gb_loop *loop, size_t bytes, uint64_t min_bytes)
{
    uint64_t margin_bytes = gb_max(min_bytes, gb_limits_budget(loop->limits) / 8);
    bool taken = gb_loop_take_or_borrow(loop, bytes + margin_bytes);
    gb_limits_give(loop->limits, taken ? margin_bytes : 0);
    return taken;
}

/* Takes memory also where long requests cannot, so it works in a pool that they have filled. */
static bool take_urgently(struct gb_loop *loop, size_t bytes)
{
    return gb_grpc_take_for_message(loop, bytes) || gb_grpc_take_reserve(loop, bytes);
}

/* ---- before the request --------------------------------------------------------------------- */

static size_t needed_bytes(const struct gb_grpc_call *call, const struct gb_kv_request *request)
{
    uint64_t values = 0;
    for (size_t i = 0; i < request->op_count; i++) {
        const struct gb_kv_op *op = &request->ops[i];
        struct goblin_info info;
        if ((op->options & GB_KV_WANT_VALUE) != 0 &&
            goblin_stat(call->loop->store, op->key, &info) == GOBLIN_OK) {
            values += info.size + info.meta_len;
        }
    }
    bool is_too_long = values > GB_KV_BYTES_MAX + GOBLIN_META_MAX; /* the backend will refuse it */
    size_t bytes = (is_too_long ? 0 : values) + request->op_count * RESULT_BYTES;
    return GB_GRPC_SHORT_BYTES + bytes - gb_min(bytes, call->input->len);
}

/* For the first half of its wait, a call also leaves space for long requests. A connection that
 * holds nothing needs no margin for a short response, or if no other response will free memory. */
static bool try_reserve(struct gb_grpc_call *call, size_t bytes)
{
    struct gb_loop *loop = call->loop;
    bool is_late = loop->now_ms - call->reservation.since_ms >= POOL_WAIT_MS / 2;
    uint64_t for_requests = is_late ? 0 : gb_min(4 * bytes, gb_limits_writer_bytes(loop->limits));
    bool is_urgent = held_bytes(call, bytes) == 0 &&
                     (length_of(bytes) == GB_GRPC_SHORT || loop->limits->long_response_bytes == 0);
    bool taken = is_urgent
                     ? take_urgently(loop, bytes)
                     : !holds_share(call, bytes) && take_with_margin(loop, bytes, for_requests);
    set_bytes(call, taken ? bytes : 0);
    return taken;
}

/* A call that only other connections can help gives up early. */
static bool has_waited_enough(const struct gb_grpc_call *call)
{
    int64_t waited_ms = call->loop->now_ms - call->reservation.since_ms;
    int64_t limit_ms = held_bytes(call, call->reservation.wanted_bytes) == 0
                           ? POOL_WAIT_MS
                           : call->loop->limits->set.request_ms;
    return limit_ms > 0 && waited_ms >= limit_ms;
}

/* Only the first call in a queue polls. */
static void poll_later(struct gb_grpc_reservations *all)
{
    struct gb_grpc_call *first = TAILQ_FIRST(&all->waiting);
    if (first != NULL && first->tick_ms == INT64_MAX) {
        gb_grpc_tick_in(first, POLL_MS);
    }
}

static void on_poll(struct gb_grpc_call *first)
{
    gb_grpc_reserve_admit(first->session);
}

/* Waiting calls keep their requests, which must not fill the memory that they all wait for. */
static void wait_or_refuse(struct gb_grpc_call *call, size_t bytes)
{
    struct gb_grpc_reservations *all = &call->session->reservations;
    struct gb_limits *limits = call->loop->limits;
    if (limits->waiting_request_bytes + call->input->len > gb_limits_budget(limits) / 2) {
        gb_grpc_finish_no_memory(call);
        return;
    }
    gb_metrics_add(call->loop->metrics, GB_METRICS_waits_bytes, 1);
    limits->waiting_request_bytes += call->input->len;
    all->waiting_writes += call->effect == GB_GRPC_WRITES;
    call->reservation.wanted_bytes = bytes;
    call->on_tick = on_poll;
    TAILQ_INSERT_TAIL(&all->waiting, call, reservation.link);
    poll_later(all);
}

void gb_grpc_reserve_end_wait(struct gb_grpc_call *call)
{
    struct gb_grpc_reservations *all = &call->session->reservations;
    if (gb_grpc_reserve_is_waiting(call)) {
        TAILQ_REMOVE(&all->waiting, call, reservation.link);
        call->loop->limits->waiting_request_bytes -= call->input->len;
        all->waiting_writes -= call->effect == GB_GRPC_WRITES;
        call->reservation.wanted_bytes = 0;
        call->on_tick = NULL;
        call->tick_ms = INT64_MAX;
        poll_later(all);
    }
}

void gb_grpc_reserve_admit(struct gb_grpc_session *session)
{
    struct gb_grpc_reservations *all = &session->reservations;
    for (struct gb_grpc_call *call = NULL; (call = TAILQ_FIRST(&all->waiting)) != NULL;) {
        if (try_reserve(call, call->reservation.wanted_bytes)) {
            gb_grpc_reserve_end_wait(call);
            gb_grpc_input_end(call);
        } else if (has_waited_enough(call)) {
            gb_grpc_reserve_end_wait(call);
            gb_grpc_finish_no_memory(call);
        } else {
            break;
        }
    }
    poll_later(all);
}

bool gb_grpc_reserve_response(struct gb_grpc_call *call, const struct gb_kv_request *request)
{
    const struct gb_grpc_reservations *all = &call->session->reservations;
    if (call->reservation.bytes > 0) {
        return true;
    }
    size_t bytes = needed_bytes(call, request);
    call->effect = gb_kv_is_read_only(request) ? GB_GRPC_ONLY_READS : GB_GRPC_WRITES;
    call->reservation.since_ms = call->loop->now_ms;
    bool overtakes = length_of(bytes) == GB_GRPC_SHORT &&
                     (call->effect == GB_GRPC_ONLY_READS || all->waiting_writes == 0);
    bool runs = (overtakes || TAILQ_EMPTY(&all->waiting)) &&
                (bytes <= GB_GRPC_CALL_BYTES || try_reserve(call, bytes));
    if (!runs) {
        wait_or_refuse(call, bytes);
    }
    return runs;
}

/* ---- at the response ------------------------------------------------------------------------ */

/* Takes memory that was not reserved. A read beyond its connection's share leaves a margin. */
static bool take_excess(struct gb_grpc_call *call, size_t bytes)
{
    if (call->effect == GB_GRPC_WRITES) {
        return take_urgently(call->loop, bytes);
    }
    if (bytes <= GB_GRPC_CALL_BYTES || !holds_share(call, bytes)) {
        return gb_grpc_call_take_bytes(call, bytes);
    }
    return take_with_margin(call->loop, bytes, 0);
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
    gb_loop_give_bytes(call->loop, call->reservation.bytes);
    set_bytes(call, 0);
    if (session->h2 != NULL && !TAILQ_EMPTY(&session->reservations.waiting)) {
        gb_grpc_session_flush_soon(session);
    }
}
