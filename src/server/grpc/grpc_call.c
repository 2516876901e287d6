/*
 * The lifetime, timeouts and responses of a gRPC call; see grpc_call.h.
 *
 * Responses are encoded into a queue (grpc_output.c), and sent as flow control allows. The status
 * follows in the trailers once the call is finished and the queue is empty. One timer serves the
 * call's three times: the client's deadline, the stall timeout and the service's next tick.
 */
#include <stdlib.h>

#include "base/bits.h"
#include "base/clock.h"
#include "server/grpc/grpc_session.h"

#define BACKLOG_BYTES       (8 * GB_MIB) /* limit on a call's queued responses */
#define FAILED_SENDS_MAX    20u          /* in a row; the response may never fit */
#define UNCOUNTED_BYTES     (4 * GB_KIB) /* by which a watching connection may grow */
#define SHORT_MESSAGE_BYTES (32 * GB_KIB)

/* While others lack memory, a watcher may stall for only this fraction of the stall timeout.
 * Libraries buffer megabytes, so even a client that keeps reading can be silent for seconds. */
#define SHORTAGE_DIVISOR  3
#define SHORTAGE_CHECK_MS 500

/* ---- buffers ------------------------------------------------------------------------------- */

bool gb_grpc_take_reserve(struct gb_loop *loop, size_t bytes)
{
    enum gb_limits_level level =
        bytes <= GB_GRPC_CALL_BYTES ? GB_LIMITS_LEVEL_RUNNING : GB_LIMITS_LEVEL_INPUT;
    return gb_limits_fits(loop->limits, bytes, level, gb_limits_budget(loop->limits)) &&
           gb_limits_take(loop->limits, bytes);
}

static bool take_with_margin(struct gb_loop *loop, size_t bytes, uint64_t margin_bytes)
{
    if (gb_limits_spare(loop->limits, GB_LIMITS_FOR_LINE) >= bytes + margin_bytes) {
        margin_bytes = 0; /* taking it for a moment could refuse another loop */
    }
    bool taken = gb_loop_take_or_borrow(loop, bytes + margin_bytes);
    if (taken && margin_bytes > 0) {
        gb_limits_give(loop->limits, margin_bytes);
    }
    return taken;
}

bool gb_grpc_take_for_message(struct gb_loop *loop, size_t bytes, uint64_t margin_bytes)
{
    const struct gb_limits *limits = loop->limits;
    while (!take_with_margin(loop, bytes, margin_bytes)) {
        uint64_t usable = gb_shares_level(GB_LIMITS_LEVEL_CONNECTION, gb_limits_budget(limits));
        if (bytes <= SHORT_MESSAGE_BYTES || limits->connection_bytes + bytes <= usable ||
            !gb_loop_close_idle(loop)) {
            return false;
        }
    }
    return true;
}

uint64_t gb_grpc_watch_margin(const struct gb_loop *loop, size_t bytes)
{
    const struct gb_limits *limits = loop->limits;
    const uint64_t output_bytes = limits->watch_bytes[GB_LIMITS_WATCH_OUTPUT];
    if (output_bytes + bytes <= gb_limits_share(limits, GB_SHARE_EVENTS)) {
        return 0;
    }
    /* The pool may not hold both the longest write and one long response, which must still go. */
    const uint64_t writer_bytes = gb_limits_writer_bytes(limits);
    return output_bytes > bytes ? writer_bytes
                                : gb_min(writer_bytes, gb_limits_share(limits, GB_SHARE_WRITERS));
}

static bool take_for_watch(struct gb_loop *loop, size_t bytes)
{
    return take_with_margin(loop, bytes, gb_grpc_watch_margin(loop, bytes));
}

bool gb_grpc_watch_has_space(struct gb_grpc_call *call, size_t bytes)
{
    bool fits = take_for_watch(call->loop, bytes);
    gb_limits_give(call->loop->limits, fits ? bytes : 0);
    return fits;
}

bool gb_grpc_call_take_bytes(struct gb_grpc_call *call, size_t bytes)
{
    if (call->watch_bytes > 0) {
        return take_for_watch(call->loop, bytes);
    }
    /* The last eighth of the pool is for short messages. */
    return gb_grpc_take_for_message(call->loop, bytes, 0) ||
           (bytes <= SHORT_MESSAGE_BYTES && gb_grpc_take_reserve(call->loop, bytes));
}

struct gb_grpc_buffer *gb_grpc_buffer_create(struct gb_loop *loop, size_t size)
{
    size_t bytes = sizeof(struct gb_grpc_buffer) + size;
    if (!gb_grpc_take_for_message(loop, bytes, 0) &&
        (bytes > SHORT_MESSAGE_BYTES || !gb_grpc_take_reserve(loop, bytes))) {
        return NULL;
    }
    struct gb_grpc_buffer *buffer = malloc(bytes);
    if (buffer == NULL) {
        gb_limits_give(loop->limits, bytes);
        return NULL;
    }
    *buffer = (struct gb_grpc_buffer){.size = size};
    return buffer;
}

void gb_grpc_buffer_destroy(struct gb_loop *loop, struct gb_grpc_buffer *buffer)
{
    if (buffer != NULL) {
        size_t bytes = sizeof(*buffer) + buffer->size;
        free(buffer);
        gb_loop_give_bytes(loop, bytes);
    }
}

/* ---- deadlines ----------------------------------------------------------------------------- */

/* Sets the timer to the earliest of the stall timeout, the tick and the deadline. For a finished
 * call only the stall timeout counts. A watch with output is also checked for a shortage, and a
 * waiting request for memory. */
static void arm_timer(struct gb_grpc_call *call)
{
    int64_t at_ms = call->stall_ms;
    if (!call->finished) {
        at_ms = call->tick_ms < at_ms ? call->tick_ms : at_ms;
        at_ms = call->deadline_ms < at_ms ? call->deadline_ms : at_ms;
    }
    if (call->waiting || (call->watch_bytes > 0 && call->output != NULL)) {
        int64_t check_ms = (call->loop->now_ms / SHORTAGE_CHECK_MS + 1) * SHORTAGE_CHECK_MS;
        at_ms = check_ms < at_ms ? check_ms : at_ms;
    }
    if (at_ms == INT64_MAX || call->closed) {
        gb_wheel_drop(&call->loop->wheel, &call->timer);
    } else {
        gb_loop_arm(call->loop, &call->timer, at_ms);
    }
}

void gb_grpc_call_set_stall_timeout(struct gb_grpc_call *call, int64_t within_ms)
{
    call->stall_ms = within_ms > 0 ? call->loop->now_ms + within_ms : INT64_MAX;
    call->progress_bytes = 0;
    arm_timer(call);
}

void gb_grpc_call_progress(struct gb_grpc_call *call, size_t bytes, int64_t within_ms)
{
    call->progress_bytes += bytes;
    if (call->progress_bytes >= GB_LIMITS_PROGRESS_BYTES && !call->closed) {
        gb_grpc_call_set_stall_timeout(call, within_ms);
    }
}

void gb_grpc_tick_in(struct gb_grpc_call *call, int64_t delay_ms)
{
    call->tick_ms = call->loop->now_ms + delay_ms;
    arm_timer(call);
}

/* Aborts the call's stream with RST_STREAM. If that fails, ends the whole connection. */
static void reset_stream(struct gb_grpc_call *call, uint32_t code)
{
    call->finished = true;
    call->stall_ms = INT64_MAX;
    if (nghttp2_submit_rst_stream(call->session->h2, NGHTTP2_FLAG_NONE, call->stream_id, code) !=
        0) {
        int rc = nghttp2_session_terminate_session(call->session->h2, NGHTTP2_INTERNAL_ERROR);
        gb_grpc_session_check(call->session, rc);
    }
    gb_grpc_session_flush_soon(call->session);
}

bool gb_grpc_call_is_endless(const struct gb_grpc_call *call)
{
    return call->on_tick != NULL || (call->method != NULL && call->method->streams);
}

void gb_grpc_report_watch_shortage(struct gb_grpc_call *call)
{
    call->loop->limits->watch_shortage_ms = call->loop->now_ms;
}

/* Returns whether a watch holds unread output that others have lacked memory for since. */
static bool blocks_other_watches(const struct gb_grpc_call *call)
{
    const struct gb_limits *limits = call->loop->limits;
    if (call->watch_bytes == 0 || call->output == NULL || call->stall_ms == INT64_MAX) {
        return false;
    }
    int64_t since_ms = call->stall_ms - limits->set.stall_ms;
    return call->output_bytes > GB_GRPC_SHORT_BYTES && limits->watch_shortage_ms >= since_ms &&
           call->loop->now_ms - since_ms >= limits->set.stall_ms / SHORTAGE_DIVISOR;
}

/* Handles the first of these that is due: the stall timeout, the deadline, the tick. A stall means
 * that the client is not reading, that the request is still waiting for the budget, or that the
 * client is not sending. */
static void on_timer(struct gb_deadline *timer)
{
    struct gb_grpc_call *call = GB_GRPC_CALL_OF(timer, timer);
    int64_t now_ms = call->loop->now_ms;
    if (blocks_other_watches(call)) {
        gb_loop_report_limit(call->loop, GB_LIMITS_MEMORY);
        if (call->session->payload.call != NULL) { /* the socket takes no reset either */
            gb_conn_abort(call->session->conn, GB_CONN_END_stalled);
            return;
        }
        reset_stream(call, NGHTTP2_REFUSED_STREAM);
    } else if (now_ms >= call->stall_ms && (call->finished || call->output != NULL)) {
        /* The client is not reading. Trailers cannot follow a partly sent message, so reset the
         * stream. REFUSED_STREAM is the only code that clients report as UNAVAILABLE, but it also
         * allows them to repeat the call, so it must not be used for a call that may write. */
        reset_stream(call, gb_grpc_call_is_endless(call) ? NGHTTP2_REFUSED_STREAM : NGHTTP2_CANCEL);
    } else if (now_ms >= call->stall_ms && call->waiting) {
        gb_grpc_finish_no_memory(call);
    } else if (now_ms >= call->stall_ms) {
        gb_grpc_finish(call, GB_RPC_DEADLINE_EXCEEDED, "the request did not arrive in time");
    } else if (now_ms >= call->deadline_ms) {
        gb_grpc_finish(call, GB_RPC_DEADLINE_EXCEEDED, "the deadline has passed");
    } else if (now_ms >= call->tick_ms && !call->finished) {
        call->tick_ms = INT64_MAX;
        call->on_tick(call);
    } else if (call->waiting) { /* idle connections may have become old enough to close */
        gb_loop_leave(&call->loop->memory_queue, &call->waiter);
        call->waiter.wake(&call->waiter);
    }
    arm_timer(call);
}

/* ---- the share of watches ------------------------------------------------------------------- */

static bool refuse_watch(struct gb_grpc_call *call, enum gb_limits_kind limit)
{
    gb_metrics_add(call->loop->metrics, GB_METRICS_watches_refused, 1);
    gb_loop_report_refusal(call->loop, limit);
    gb_grpc_finish(call, GB_RPC_RESOURCE_EXHAUSTED,
                   limit == GB_LIMITS_MEMORY ? GB_RPC_NO_WATCH "network memory"
                                             : GB_RPC_NO_WATCH "connections");
    gb_grpc_session_dismiss(call->session);
    return false;
}

bool gb_grpc_admit_watch(struct gb_grpc_call *call, size_t state_bytes)
{
    struct gb_grpc_session *session = call->session;
    struct gb_loop *loop = call->loop;
    size_t bytes = GB_GRPC_CALL_BYTES + state_bytes;
    if (session->watch_count == 0) {
        session->watch_bytes = gb_conn_idle_bytes(session->conn) + session->heap.extra_bytes;
    }
    size_t counted = bytes + (session->watch_count == 0 ? session->watch_bytes : 0);
    if (!gb_loop_begin_watch(loop, counted, GB_LIMITS_WATCH_STATE)) {
        return refuse_watch(call, GB_LIMITS_MEMORY);
    }
    bool is_reserved = gb_loop_take_reservation(loop, state_bytes, GB_LIMITS_LEVEL_INPUT);
    if (!is_reserved) { /* requests hold the pool, which will pass */
        gb_limits_end_watch(loop->limits, counted, GB_LIMITS_WATCH_STATE);
        gb_grpc_finish_no_memory(call);
        gb_grpc_session_dismiss(session);
        return false;
    }
    if (session->watch_count == 0 && !gb_conn_begin_watching(session->conn)) {
        gb_loop_give_fixed(loop, state_bytes);
        gb_limits_end_watch(loop->limits, counted, GB_LIMITS_WATCH_STATE);
        return refuse_watch(call, GB_LIMITS_CONNECTIONS);
    }
    session->watch_count++;
    call->watch_bytes = bytes;
    return true;
}

static void end_watch(struct gb_grpc_call *call)
{
    struct gb_grpc_session *session = call->session;
    size_t counted = call->watch_bytes;
    if (counted == 0) {
        return;
    }
    if (--session->watch_count == 0) {
        counted += session->watch_bytes;
        gb_conn_end_watching(session->conn);
    }
    gb_limits_end_watch(call->loop->limits, counted, GB_LIMITS_WATCH_STATE);
    gb_loop_give_fixed(call->loop, call->watch_bytes - GB_GRPC_CALL_BYTES);
}

void gb_grpc_count_growth(struct gb_grpc_session *session)
{
    /* Other calls and queued frames, such as the resets of refused streams, hold memory briefly. */
    if (session->h2 == NULL || session->watch_count == 0 ||
        session->call_count > session->watch_count ||
        nghttp2_session_get_outbound_queue_size(session->h2) > 0) {
        return;
    }
    struct gb_loop *loop = session->loop_state->loop;
    size_t bytes = gb_conn_idle_bytes(session->conn) + session->heap.extra_bytes;
    if (bytes < session->watch_bytes + UNCOUNTED_BYTES) {
        return;
    }
    if (gb_loop_begin_watch(loop, bytes - session->watch_bytes, GB_LIMITS_WATCH_STATE)) {
        session->watch_bytes = bytes;
        return;
    }
    gb_loop_report_refusal(loop, GB_LIMITS_MEMORY);
    for (struct gb_grpc_call *call = session->calls; call != NULL; call = call->next) {
        gb_grpc_finish(call, GB_RPC_UNAVAILABLE, GB_RPC_NO_MEMORY);
    }
}

/* ---- lifetime ------------------------------------------------------------------------------- */

struct gb_grpc_call *gb_grpc_call_create(struct gb_grpc_session *session, int32_t stream_id)
{
    struct gb_loop *loop = session->loop_state->loop;
    /* Connections with many calls must leave memory for the first call of the others. */
    enum gb_limits_level level = session->call_count == session->watch_count
                                     ? GB_LIMITS_LEVEL_RESERVE
                                     : GB_LIMITS_LEVEL_REQUEST;
    if (!gb_loop_take_reservation(loop, GB_GRPC_CALL_BYTES, level)) {
        gb_loop_report_limit(loop, GB_LIMITS_MEMORY);
        return NULL;
    }
    struct gb_grpc_call *call = malloc(sizeof(*call));
    if (call == NULL) {
        gb_loop_give_fixed(loop, GB_GRPC_CALL_BYTES);
        return NULL;
    }
    *call = (struct gb_grpc_call){
        .loop = loop,
        .session = session,
        .deadline_ms = INT64_MAX,
        .next = session->calls,
        .stream_id = stream_id,
        .holds = 1, /* released by gb_grpc_call_close */
        .begun_ns = gb_clock_ns(),
        .tier = GB_METRICS_TIER_none,
        .timer.fire = on_timer,
        .tick_ms = INT64_MAX,
    };
    if (call->next != NULL) {
        call->next->prev = call;
    }
    session->calls = call;
    session->call_count++;
    session->heap.reserved_bytes += GB_GRPC_STREAM_BYTES;
    gb_conn_ref(session->conn);
    gb_grpc_call_set_stall_timeout(call, loop->limits->set.request_ms);
    return call;
}

void gb_grpc_hold(struct gb_grpc_call *call)
{
    call->holds++;
}

void gb_grpc_release(struct gb_grpc_call *call)
{
    if (--call->holds > 0) {
        return;
    }
    struct gb_grpc_session *session = call->session;
    if (call->on_free != NULL) {
        call->on_free(call);
    }
    gb_grpc_output_drop(call, call->output_bytes);
    gb_grpc_reserve_release(call);
    end_watch(call);
    gb_loop_give_fixed(call->loop, GB_GRPC_CALL_BYTES);
    session->heap.reserved_bytes -= GB_GRPC_STREAM_BYTES;
    free(call);
    session->call_count--;
    gb_grpc_count_growth(session);
    gb_conn_unref(session->conn);
}

void gb_grpc_call_close(struct gb_grpc_call *call)
{
    call->closed = true;
    call->finished = true;
    arm_timer(call);
    gb_grpc_input_drop(call);
    if (call->session->payload.call != call) {
        gb_grpc_output_drop(call, call->output_bytes);
    }
    if (call->prev != NULL) {
        call->prev->next = call->next;
    } else {
        call->session->calls = call->next;
    }
    if (call->next != NULL) {
        call->next->prev = call->prev;
    }
    gb_grpc_release(call);
}

/* ---- responses ----------------------------------------------------------------------------- */

/* Returns a header field that refers to two static strings without copying them. */
static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value),
                        NGHTTP2_NV_FLAG_NO_COPY_NAME | NGHTTP2_NV_FLAG_NO_COPY_VALUE};
}

static const char *status_number(const struct gb_grpc_call *call)
{
    static const char *const numbers[] = {"0", "1",  "2",  "3",  "4",  "5",  "6",  "7", "8",
                                          "9", "10", "11", "12", "13", "14", "15", "16"};
    return numbers[call->status];
}

/* Fills in grpc-status and, if there is a text, grpc-message. Returns the number of fields. */
static size_t status_fields(const struct gb_grpc_call *call, nghttp2_nv fields[2])
{
    fields[0] = field("grpc-status", status_number(call));
    if (call->status_text == NULL) {
        return 1;
    }
    fields[1] = field("grpc-message", call->status_text);
    return 2;
}

void gb_grpc_call_on_sent(struct gb_grpc_call *call, size_t bytes)
{
    const struct gb_limits_options *limits = &call->loop->limits->set;
    if (call->output != NULL) {
        gb_grpc_call_progress(call, bytes, limits->stall_ms);
    } else if (!call->finished) {
        /* More responses may follow. Only a partly received request needs a timeout now. */
        gb_grpc_call_set_stall_timeout(call, call->prefix_len > 0 ? limits->request_ms : 0);
    }
}

/* NOLINTNEXTLINE(readability-function-size): the signature is nghttp2's */
static ssize_t read_output(nghttp2_session *h2, int32_t stream_id,
                           uint8_t *to, /* NOLINT(readability-non-const-parameter) */
                           size_t capacity, uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    (void)arg;
    (void)to;
    /* nghttp2 calls this for the length of each DATA frame. */
    struct gb_grpc_call *call = source->ptr;
    size_t filled = gb_min(capacity, call->output_bytes);
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (filled < call->output_bytes || !call->finished) {
        /* A deferred stream is resumed by submit_output. */
        return call->output != NULL ? (ssize_t)filled : NGHTTP2_ERR_DEFERRED;
    }
    /* All responses are sent: end the data, and let the trailers end the stream. */
    nghttp2_nv fields[2];
    *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return nghttp2_submit_trailer(h2, stream_id, fields, status_fields(call, fields)) == 0
               ? (ssize_t)filled
               : NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

/* Notifies nghttp2 of new output or of the final status. The first call submits the response
 * headers; later calls resume the stream's data. */
static void submit_output(struct gb_grpc_call *call)
{
    nghttp2_session *h2 = call->session->h2;
    gb_grpc_session_flush_soon(call->session);
    if (call->responding) {
        /* Fails harmlessly unless deferred. */
        gb_grpc_session_check(call->session, nghttp2_session_resume_data(h2, call->stream_id));
        return;
    }
    nghttp2_nv fields[5] = {field(":status", "200"), field("content-type", "application/grpc"),
                            field("grpc-accept-encoding", "identity,gzip")};
    const nghttp2_data_provider body = {.source.ptr = call, .read_callback = read_output};
    /* A call that finishes without a message carries its status in the headers (gRPC's
     * "Trailers-Only" response). */
    bool has_body = call->output != NULL;
    size_t count = has_body ? 3 : 3 + status_fields(call, fields + 3);
    call->responding = true;
    if (nghttp2_submit_response(h2, call->stream_id, fields, count, has_body ? &body : NULL) != 0) {
        reset_stream(call, NGHTTP2_INTERNAL_ERROR);
    }
}

static bool queue_response(struct gb_grpc_call *call, const ProtobufCMessage *message,
                           const struct gb_watch_event *event)
{
    size_t size = gb_rpc_encoded_bytes(message);
    if (!gb_grpc_output_add(call, message, size, event)) {
        return false;
    }
    if (call->output_bytes == size) {
        gb_grpc_call_set_stall_timeout(call, call->loop->limits->set.stall_ms);
    }
    submit_output(call);
    return true;
}

bool gb_grpc_try_send(struct gb_grpc_call *call, const ProtobufCMessage *message)
{
    if (call->finished || queue_response(call, message, NULL)) {
        call->failed_sends = 0;
        return true;
    }
    if (++call->failed_sends > FAILED_SENDS_MAX) {
        gb_grpc_finish_no_memory(call);
    }
    return false;
}

void gb_grpc_send(struct gb_grpc_call *call, const ProtobufCMessage *message)
{
    gb_grpc_send_event(call, message, NULL);
}

/* Slow watchers end before the memory for events does, which would end the others. A short event
 * may follow one response of any length. */
static bool holds_spare(const struct gb_grpc_call *call, const struct gb_watch_event *event)
{
    if (event == NULL || event->spare_bytes == 0) {
        return false;
    }
    bool is_short = event->value.len <= GB_WATCH_SHORT_BYTES;
    return (is_short ? gb_grpc_output_backlog(call) : call->output_bytes) > event->spare_bytes;
}

void gb_grpc_send_event(struct gb_grpc_call *call, const ProtobufCMessage *message,
                        const struct gb_watch_event *event)
{
    if (call->finished) {
        return;
    }
    uint64_t backlog_bytes =
        gb_min(BACKLOG_BYTES, gb_limits_share(call->loop->limits, GB_SHARE_VALUE));
    if (call->output != NULL &&
        (holds_spare(call, event) || gb_grpc_output_backlog(call) > backlog_bytes)) {
        gb_grpc_output_truncate(call);
        gb_grpc_finish(call, GB_RPC_UNAVAILABLE, "the client reads its responses too slowly");
        return;
    }
    if (!queue_response(call, message, event)) {
        gb_grpc_finish_no_memory(call);
    }
}

/* Counts a finished call in the metrics. Unless it is a long-lived stream, also records its
 * duration and writes the access log. */
static void record_finished_call(const struct gb_grpc_call *call)
{
    struct gb_loop *loop = call->loop;
    const struct gb_grpc_method *method = call->method;
    uint64_t duration_ns = gb_clock_ns() - call->begun_ns;
    gb_metrics_add(loop->metrics, GB_METRICS_requests, 1);
    if (call->status == GB_RPC_INTERNAL || call->status == GB_RPC_INVALID_ARGUMENT) {
        gb_metrics_add(loop->metrics, GB_METRICS_bad_requests, 1);
    }
    if (method == NULL || method->streams || call->on_tick != NULL) {
        return;
    }
    gb_metrics_time(loop->metrics, method->op, call->tier, duration_ns);
    if (gb_log_wants_access(loop->log, duration_ns)) {
        const struct gb_log_access access = {
            .protocol = "grpc",
            .peer = gb_conn_peer(call->session->conn),
            .command = strrchr(method->path, '/') + 1,
            .status = status_number(call),
            .key = {"", 0},
            .bytes_in = gb_rpc_prefix_length(call->prefix),
            .bytes_out = call->output_bytes,
            .tier = call->tier,
            .duration_ns = duration_ns,
        };
        gb_log_access(loop, &access);
    }
}

void gb_grpc_finish(struct gb_grpc_call *call, enum gb_rpc_status status, const char *text)
{
    if (call->finished) {
        return;
    }
    call->finished = true;
    call->status = status;
    call->status_text = text;
    record_finished_call(call);
    gb_grpc_input_drop(call);
    gb_grpc_call_set_stall_timeout(call, call->loop->limits->set.stall_ms);
    submit_output(call);
}

void gb_grpc_finish_no_memory(struct gb_grpc_call *call)
{
    gb_grpc_report_watch_shortage(call);
    gb_grpc_finish(call, GB_RPC_UNAVAILABLE, GB_RPC_NO_MEMORY);
}

void gb_grpc_reply(struct gb_grpc_call *call, const ProtobufCMessage *message)
{
    gb_grpc_send(call, message);
    gb_grpc_finish(call, GB_RPC_OK, NULL);
}

void gb_grpc_call_refuse_http(struct gb_grpc_call *call, const char *status)
{
    const nghttp2_nv fields[] = {field(":status", status)};
    gb_metrics_add(call->loop->metrics, GB_METRICS_bad_requests, 1);
    call->finished = true;
    if (nghttp2_submit_response(call->session->h2, call->stream_id, fields, 1, NULL) != 0) {
        reset_stream(call, NGHTTP2_INTERNAL_ERROR);
    }
}

void gb_grpc_mark_event_queued(struct gb_grpc_call *call)
{
    call->session->has_events = true;
}

void gb_grpc_end_event(struct gb_grpc_call *call)
{
    const struct gb_limits *limits = call->loop->limits;
    uint64_t budget = gb_limits_budget(limits);
    /* A few short events wait for more, unless the next one would hardly fit. */
    bool is_bulk = call->output_bytes > GB_GRPC_COPIED_BYTES && call->output != call->output_last;
    uint64_t margin = gb_limits_share(limits, is_bulk ? GB_SHARE_WATCH_OUTPUT : GB_SHARE_EVENTS);
    if (!gb_limits_watches_fit(limits, margin, GB_LIMITS_WATCH_OUTPUT, budget) ||
        gb_limits_spare(limits, GB_LIMITS_FOR_LINE) < gb_limits_writer_bytes(limits) + margin) {
        gb_grpc_hold(call);
        gb_grpc_session_flush(call->session);
        gb_grpc_release(call);
    }
}

void gb_grpc_flush_events(struct gb_grpc_call *call)
{
    if (call->session->has_events) {
        gb_grpc_session_flush(call->session);
    }
}
