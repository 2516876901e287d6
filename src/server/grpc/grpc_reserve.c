/*
 * Reserves the memory for the response of a unary call.
 *
 * Problem: A short request can have a response of megabytes. Once a write has committed, it is too
 * late to refuse it. And a client that stops reading must not hold the whole pool.
 *
 * Method: Before a request is submitted, it reserves the present size of the values that it
 * returns. It waits in its connection's queue while the pool lacks that much, or while the
 * connection holds its share. Only the first call in a queue polls. A response that is longer than
 * expected, as that of any range is, takes the rest when it is encoded.
 *
 * Invariants: A session's `bytes` are the sum of those of its calls, which keep them until they are
 * freed. A waiting call has no reservation, and has had no effect.
 */
#include "base/bits.h"
#include "server/grpc/grpc_session.h"

#define RESULT_BYTES 32u /* of an operation, without its value and metadata */
#define POLL_MS      5
#define POOL_WAIT_MS 5000

static bool holds_share(const struct gb_grpc_call *call)
{
    const struct gb_limits_options *set = &call->loop->limits->set;
    return call->session->reservations.bytes >= (set->network_bytes + set->loan_bytes) / 4;
}

static void add_bytes(struct gb_grpc_call *call, size_t bytes)
{
    call->reservation.bytes += bytes;
    call->session->reservations.bytes += bytes;
}

/* Takes memory only if that leaves some for new calls. */
static bool take_with_margin(struct gb_loop *loop, size_t bytes)
{
    uint64_t margin = gb_limits_budget(loop->limits) / 8;
    bool taken = gb_loop_take_or_borrow(loop, bytes + margin);
    gb_limits_give(loop->limits, taken ? margin : 0);
    return taken;
}

/* Takes memory also where long requests cannot, so it works in a pool that they have filled. */
static bool take_urgently(struct gb_loop *loop, size_t bytes)
{
    return gb_grpc_take_for_message(loop, bytes) || gb_grpc_take_reserve(loop, bytes);
}

/* ---- before the request --------------------------------------------------------------------- */

/* Results without values count only as far as they exceed the request, which they replace. */
static size_t expected_bytes(const struct gb_grpc_call *call, const struct gb_kv_request *request)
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
    size_t results = request->op_count * RESULT_BYTES;
    bool is_too_long = values > GB_KV_BYTES_MAX + GOBLIN_META_MAX; /* the backend will refuse it */
    return (is_too_long ? 0 : values) + results - gb_min(results, call->input->len);
}

static bool try_reserve(struct gb_grpc_call *call, size_t bytes)
{
    bool taken = call->session->reservations.bytes == 0
                     ? take_urgently(call->loop, bytes)
                     : !holds_share(call) && take_with_margin(call->loop, bytes);
    add_bytes(call, taken ? bytes : 0);
    return taken;
}

/* A call that only other connections can help gives up early. With a long request it does so at
 * once, because such requests could fill the memory that they all wait for. */
static bool has_waited_enough(const struct gb_grpc_call *call)
{
    int64_t waited_ms = call->loop->now_ms - call->reservation.since_ms;
    if (call->session->reservations.bytes == 0) {
        return waited_ms >= POOL_WAIT_MS || call->input->len > GB_GRPC_WINDOW_BYTES;
    }
    int64_t limit_ms = call->loop->limits->set.request_ms;
    return limit_ms > 0 && waited_ms >= limit_ms;
}

static void poll_later(struct gb_grpc_reservations *all)
{
    if (!TAILQ_EMPTY(&all->waiting)) {
        gb_grpc_tick_in(TAILQ_FIRST(&all->waiting), POLL_MS);
    }
}

void gb_grpc_reserve_end_wait(struct gb_grpc_call *call)
{
    if (gb_grpc_reserve_is_waiting(call)) {
        TAILQ_REMOVE(&call->session->reservations.waiting, call, reservation.link);
        call->reservation.wanted_bytes = 0;
        call->on_tick = NULL;
        call->tick_ms = INT64_MAX;
        poll_later(&call->session->reservations);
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

static void on_poll(struct gb_grpc_call *first)
{
    gb_grpc_reserve_admit(first->session);
}

bool gb_grpc_reserve_response(struct gb_grpc_call *call, const struct gb_kv_request *request)
{
    struct gb_grpc_reservations *all = &call->session->reservations;
    if (call->reservation.bytes > 0) {
        return true;
    }
    size_t bytes = GB_GRPC_SHORT_BYTES + expected_bytes(call, request);
    if (bytes <= GB_GRPC_CALL_BYTES || (TAILQ_EMPTY(&all->waiting) && try_reserve(call, bytes))) {
        return true;
    }
    gb_metrics_add(call->loop->metrics, GB_METRICS_waits_bytes, 1);
    call->reservation.wanted_bytes = bytes;
    call->reservation.since_ms = call->loop->now_ms;
    call->on_tick = on_poll;
    TAILQ_INSERT_TAIL(&all->waiting, call, reservation.link);
    poll_later(all);
    return false;
}

/* ---- at the response ------------------------------------------------------------------------ */

/* Takes memory that was not reserved. A write cannot be refused any more, so it may use the
 * listeners' reserves for as much as its request is about to free. A read beyond its connection's
 * share leaves a margin. */
static bool take_excess(struct gb_grpc_call *call, size_t bytes)
{
    struct gb_loop *loop = call->loop;
    if (call->effect == GB_GRPC_WRITES) {
        return take_urgently(loop, bytes) ||
               (bytes <= gb_rpc_prefix_length(call->prefix) && gb_limits_take(loop->limits, bytes));
    }
    if (bytes <= GB_GRPC_CALL_BYTES || !holds_share(call)) {
        return gb_grpc_call_take_bytes(call, bytes);
    }
    return take_with_margin(loop, bytes);
}

bool gb_grpc_reserve_extend(struct gb_grpc_call *call, size_t bytes)
{
    size_t excess = bytes - gb_min(bytes, call->reservation.bytes);
    bool taken = excess == 0 || take_excess(call, excess);
    add_bytes(call, taken ? excess : 0);
    return taken;
}

void gb_grpc_reserve_release(struct gb_grpc_call *call)
{
    struct gb_grpc_session *session = call->session;
    if (call->reservation.bytes == 0) {
        return;
    }
    session->reservations.bytes -= call->reservation.bytes;
    gb_loop_give_bytes(call->loop, call->reservation.bytes);
    if (session->h2 != NULL && !TAILQ_EMPTY(&session->reservations.waiting)) {
        gb_grpc_session_flush_soon(session);
    }
}
