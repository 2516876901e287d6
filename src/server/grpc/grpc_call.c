/* The life of a gRPC call: its buffers, responses and deadlines. */
#include <stdlib.h>

#include "base/bits.h"
#include "base/clock.h"
#include "server/grpc/grpc_session.h"

/* With no output queued, a response up to this size is accepted even if the budget is used up. */
#define SHORT_BYTES   256u
#define BACKLOG_BYTES (8 * GB_MIB) /* of responses that the client has not taken */

/* ---- buffers ------------------------------------------------------------------------------- */

static struct gb_grpc_buffer *allocate(struct gb_loop *loop, size_t size)
{
    struct gb_grpc_buffer *buffer = malloc(sizeof(*buffer) + size);
    if (buffer == NULL) {
        gb_limits_give(loop->limits, sizeof(*buffer) + size);
        return NULL;
    }
    *buffer = (struct gb_grpc_buffer){.size = size};
    return buffer;
}

struct gb_grpc_buffer *gb_grpc_buffer_create(struct gb_loop *loop, size_t size)
{
    size_t bytes = sizeof(struct gb_grpc_buffer) + size;
    /* Long messages leave the last quarter of the budget to short ones. */
    if (size > 4 * GB_KIB && !gb_limits_may_read(loop->limits, bytes)) {
        return NULL;
    }
    return gb_limits_take(loop->limits, bytes) ? allocate(loop, size) : NULL;
}

void gb_grpc_buffer_destroy(struct gb_loop *loop, struct gb_grpc_buffer *buffer)
{
    if (buffer != NULL) {
        size_t bytes = sizeof(*buffer) + buffer->size;
        free(buffer);
        gb_loop_give_bytes(loop, bytes);
    }
}

static void drop_first_output(struct gb_grpc_call *call)
{
    struct gb_grpc_buffer *buffer = call->output;
    call->output = buffer->next;
    call->output_bytes -= buffer->size;
    gb_grpc_buffer_destroy(call->loop, buffer);
}

/* ---- deadlines ----------------------------------------------------------------------------- */

static void arm(struct gb_grpc_call *call)
{
    int64_t at_ms = call->stall_ms;
    if (!call->finished) {
        at_ms = call->tick_ms < at_ms ? call->tick_ms : at_ms;
        at_ms = call->deadline_ms < at_ms ? call->deadline_ms : at_ms;
    }
    if (at_ms == INT64_MAX || call->closed) {
        gb_wheel_drop(&call->loop->wheel, &call->timer);
    } else {
        gb_loop_arm(call->loop, &call->timer, at_ms);
    }
}

void gb_grpc_call_expect(struct gb_grpc_call *call, int64_t within_ms)
{
    call->stall_ms = within_ms > 0 ? call->loop->now_ms + within_ms : INT64_MAX;
    call->moved_bytes = 0;
    arm(call);
}

void gb_grpc_call_progress(struct gb_grpc_call *call, size_t bytes, int64_t within_ms)
{
    call->moved_bytes += bytes;
    if (call->moved_bytes >= GB_LIMITS_PROGRESS_BYTES && !call->closed) {
        gb_grpc_call_expect(call, within_ms);
    }
}

void gb_grpc_tick_in(struct gb_grpc_call *call, int64_t delay_ms)
{
    call->tick_ms = call->loop->now_ms + delay_ms;
    arm(call);
}

static void reset(struct gb_grpc_call *call, uint32_t code)
{
    call->finished = true;
    call->stall_ms = INT64_MAX;
    if (nghttp2_submit_rst_stream(call->session->h2, NGHTTP2_FLAG_NONE, call->stream_id, code) !=
        0) {
        (void)nghttp2_session_terminate_session(call->session->h2, NGHTTP2_INTERNAL_ERROR);
    }
    gb_grpc_session_mark(call->session);
}

bool gb_grpc_call_is_endless(const struct gb_grpc_call *call)
{
    return call->on_tick != NULL || (call->method != NULL && call->method->streams);
}

static void timer_fired(struct gb_deadline *timer)
{
    struct gb_grpc_call *call = GB_GRPC_CALL_OF(timer, timer);
    int64_t now_ms = call->loop->now_ms;
    if (now_ms >= call->stall_ms && (call->finished || call->output != NULL)) {
        /* Trailers cannot follow half a message. REFUSED_STREAM is the only code that clients
         * report as UNAVAILABLE, but it lets them repeat the call, so a write must not get it. */
        reset(call, gb_grpc_call_is_endless(call) ? NGHTTP2_REFUSED_STREAM : NGHTTP2_CANCEL);
    } else if (now_ms >= call->stall_ms && call->waiting) {
        gb_grpc_finish_no_memory(call);
    } else if (now_ms >= call->stall_ms) {
        gb_grpc_finish(call, GB_RPC_DEADLINE_EXCEEDED, "the request did not arrive in time");
    } else if (now_ms >= call->deadline_ms) {
        gb_grpc_finish(call, GB_RPC_DEADLINE_EXCEEDED, "the deadline has passed");
    } else if (now_ms >= call->tick_ms && !call->finished) {
        call->tick_ms = INT64_MAX;
        call->on_tick(call);
    }
    arm(call);
}

/* ---- life ---------------------------------------------------------------------------------- */

struct gb_grpc_call *gb_grpc_call_create(struct gb_grpc_session *session, int32_t stream_id)
{
    struct gb_loop *loop = session->home->loop;
    if (!gb_limits_take(loop->limits, GB_GRPC_CALL_BYTES)) {
        return NULL;
    }
    struct gb_grpc_call *call = malloc(sizeof(*call));
    if (call == NULL) {
        gb_loop_give_bytes(loop, GB_GRPC_CALL_BYTES);
        return NULL;
    }
    *call = (struct gb_grpc_call){
        .loop = loop,
        .session = session,
        .deadline_ms = INT64_MAX,
        .next = session->calls,
        .stream_id = stream_id,
        .holds = 1, /* the stream's */
        .begun_ns = gb_clock_ns(),
        .timer.fire = timer_fired,
        .tick_ms = INT64_MAX,
    };
    if (call->next != NULL) {
        call->next->prev = call;
    }
    session->calls = call;
    session->call_count++;
    gb_conn_ref(session->conn);
    gb_grpc_call_expect(call, loop->limits->set.request_ms);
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
    gb_loop_give_bytes(call->loop, GB_GRPC_CALL_BYTES);
    free(call);
    session->call_count--;
    gb_conn_unref(session->conn);
}

void gb_grpc_call_close(struct gb_grpc_call *call)
{
    call->closed = true;
    call->finished = true;
    arm(call);
    gb_grpc_input_drop(call);
    while (call->output != NULL) {
        drop_first_output(call);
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

/* Of two static texts. */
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

static size_t status_fields(const struct gb_grpc_call *call, nghttp2_nv fields[2])
{
    fields[0] = field("grpc-status", status_number(call));
    if (call->status_text == NULL) {
        return 1;
    }
    fields[1] = field("grpc-message", call->status_text);
    return 2;
}

/* NOLINTNEXTLINE(readability-function-size): the signature is nghttp2's */
static ssize_t read_output(nghttp2_session *h2, int32_t stream_id, uint8_t *to, size_t room,
                           uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    (void)arg;
    struct gb_grpc_call *call = source->ptr;
    size_t filled = 0;
    while (call->output != NULL && filled < room) {
        struct gb_grpc_buffer *buffer = call->output;
        size_t len = gb_min(room - filled, buffer->size - buffer->len);
        memcpy(to + filled, buffer->bytes + buffer->len, len);
        filled += len;
        buffer->len += len;
        if (buffer->len == buffer->size) {
            drop_first_output(call);
        }
    }
    const struct gb_limits_options *limits = &call->loop->limits->set;
    if (call->output != NULL) {
        gb_grpc_call_progress(call, filled, limits->stall_ms);
        return (ssize_t)filled;
    }
    if (!call->finished) {
        gb_grpc_call_expect(call, call->prefix_len > 0 ? limits->request_ms : 0);
        return filled > 0 ? (ssize_t)filled : NGHTTP2_ERR_DEFERRED;
    }
    nghttp2_nv fields[2];
    *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return nghttp2_submit_trailer(h2, stream_id, fields, status_fields(call, fields)) == 0
               ? (ssize_t)filled
               : NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
}

/* Submits the response headers, or has nghttp2 ask for output again. */
static void wake(struct gb_grpc_call *call)
{
    nghttp2_session *h2 = call->session->h2;
    gb_grpc_session_mark(call->session);
    if (call->responding) {
        (void)nghttp2_session_resume_data(h2, call->stream_id); /* fails if it is not deferred */
        return;
    }
    nghttp2_nv fields[5] = {field(":status", "200"), field("content-type", "application/grpc"),
                            field("grpc-accept-encoding", "identity,gzip")};
    const nghttp2_data_provider body = {.source.ptr = call, .read_callback = read_output};
    bool has_body = call->output != NULL;
    size_t count = has_body ? 3 : 3 + status_fields(call, fields + 3);
    call->responding = true;
    if (nghttp2_submit_response(h2, call->stream_id, fields, count, has_body ? &body : NULL) != 0) {
        reset(call, NGHTTP2_INTERNAL_ERROR);
    }
}

void gb_grpc_send(struct gb_grpc_call *call, const ProtobufCMessage *message)
{
    if (call->finished) {
        return;
    }
    size_t size = gb_rpc_encoded_bytes(message);
    uint64_t backlog_bytes = gb_min(BACKLOG_BYTES, call->loop->limits->set.network_bytes / 4);
    struct gb_grpc_buffer *buffer = NULL;
    if (call->output != NULL && call->output_bytes + size > backlog_bytes) {
        gb_grpc_finish(call, GB_RPC_UNAVAILABLE, "the client reads its responses too slowly");
        return;
    }
    if (call->output == NULL && size <= SHORT_BYTES) {
        gb_limits_take_anyway(call->loop->limits, sizeof(*buffer) + size);
        buffer = allocate(call->loop, size);
    } else {
        buffer = gb_grpc_buffer_create(call->loop, size);
    }
    if (buffer == NULL) {
        gb_grpc_finish_no_memory(call);
        return;
    }
    gb_rpc_encode(message, buffer->bytes);
    if (call->output == NULL) {
        call->output = buffer;
        gb_grpc_call_expect(call, call->loop->limits->set.stall_ms);
    } else {
        call->output_last->next = buffer;
    }
    call->output_last = buffer;
    call->output_bytes += size;
    wake(call);
}

static void account(const struct gb_grpc_call *call)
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
    gb_metrics_time(loop->metrics, method->op, GB_METRICS_TIER_none, duration_ns);
    if (gb_log_wants_access(loop->log, duration_ns)) {
        const struct gb_log_access access = {
            .protocol = "grpc",
            .peer = gb_conn_peer(call->session->conn),
            .command = strrchr(method->path, '/') + 1,
            .status = status_number(call),
            .key = {"", 0},
            .bytes_in = gb_rpc_prefix_length(call->prefix),
            .bytes_out = call->output_bytes,
            .tier = GB_METRICS_TIER_none,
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
    account(call);
    gb_grpc_input_drop(call);
    gb_grpc_call_expect(call, call->loop->limits->set.stall_ms);
    wake(call);
}

void gb_grpc_finish_no_memory(struct gb_grpc_call *call)
{
    gb_grpc_finish(call, GB_RPC_UNAVAILABLE, "the node is out of network memory");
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
        reset(call, NGHTTP2_INTERNAL_ERROR);
    }
}

void gb_grpc_note_event(struct gb_grpc_call *call)
{
    call->session->has_events = true;
}

void gb_grpc_flush_events(struct gb_grpc_call *call)
{
    if (call->session->has_events) {
        gb_grpc_session_flush(call->session);
    }
}
