/*
 * A gRPC connection. This file passes the connection's bytes to and from nghttp2, turns nghttp2's
 * callbacks into operations on calls, and enforces the limits that keep a client from flooding the
 * server with streams.
 */
#include "server/grpc/grpc_session.h"

#include <errno.h>

#include "base/bits.h"
#include "base/clock.h"
#include "rpc/glitches.h"

/* The output that a connection may hold while memory is short: its limit, and one copied frame. */
#define REPLY_BYTES       1536u
/* After this much payload, other connections get their turn. */
#define TURN_BYTES        (128 * GB_KIB)
/* The flow-control window of the whole connection. The stream windows limit memory, so this one
 * only has to be large enough not to slow the client. */
#define CONNECTION_WINDOW (8 << 20)
/* The most input that is parsed between two checks of the amount of unsent output. */
#define INPUT_SLICE_BYTES (16 * GB_KIB)

/* The limit on open streams does not restrain a client that resets each stream at once. Such *rapid
 * resets*, within RAPID_RESET_NS and before any response, therefore have a rate limit of their own.
 * Other resets cost no more than a finished call, and are subject only to nghttp2's generous limit
 * (RESET_FRAMES_). */
#define RAPID_RESET_NS      10000000u
#define RAPID_RESET_BURST   (UINT64_C(16) * GB_GRPC_STREAMS_MAX)
#define RAPID_RESETS_PER_MS 8u
#define RESET_FRAMES_BURST  200000u
#define RESET_FRAMES_PER_S  100000u

/* ---- output -------------------------------------------------------------------------------- */

void gb_grpc_session_flush_soon(struct gb_grpc_session *session)
{
    gb_conn_flush_soon(session->conn);
}

void gb_grpc_session_check(struct gb_grpc_session *session, int result)
{
    if (nghttp2_is_fatal(result)) {
        session->fatal_error = result;
        gb_grpc_session_flush_soon(session);
    }
}

/* Appends nghttp2's next frame, or begins its payload. Returns false if it has none. */
static bool send_frame(struct gb_grpc_session *session)
{
    const uint8_t *data = NULL;
    ssize_t len = nghttp2_session_mem_send(session->h2, &data);
    if (len < 0) {
        gb_conn_abort(session->conn, GB_CONN_END_session);
    } else if (len > 0) {
        gb_conn_append(session->conn, data, (size_t)len);
    } else if (session->payload.call == NULL && !nghttp2_session_want_read(session->h2) &&
               !nghttp2_session_want_write(session->h2)) {
        gb_conn_finish(session->conn);
    }
    return len > 0 || session->payload.call != NULL;
}

void gb_grpc_session_flush(struct gb_grpc_session *session)
{
    struct gb_conn *conn = session->conn;
    size_t sent = 0;
    bool more = session->has_input; /* before that, a TLS handshake may be in progress */
    session->has_events = false;
    while (more && session->h2 != NULL && !gb_conn_full(conn)) {
        if (session->payload.call == NULL) {
            more = send_frame(session);
        } else if (gb_conn_is_blocked(conn) || sent >= TURN_BYTES) {
            gb_conn_yield_output(conn);
        } else {
            sent += gb_grpc_output_send_payload(session);
        }
    }
    if (session->fatal_error != 0 && session->h2 != NULL) {
        gb_conn_abort(conn, GB_CONN_END_session);
    }
}

const char *gb_grpc_session_explain(enum gb_limits_kind limit)
{
    return limit == GB_LIMITS_MEMORY ? GB_RPC_NO_CONNECTION_MEMORY : GB_RPC_NO_CONNECTION;
}

static void submit_goaway(struct gb_grpc_session *session)
{
    (void)nghttp2_submit_goaway(session->h2, NGHTTP2_FLAG_NONE,
                                nghttp2_session_get_last_proc_stream_id(session->h2),
                                NGHTTP2_NO_ERROR, NULL, 0);
}

void gb_grpc_session_dismiss(struct gb_grpc_session *session)
{
    if (nghttp2_session_get_last_proc_stream_id(session->h2) == 1) {
        submit_goaway(session);
    }
}

void gb_grpc_session_revoke(struct gb_grpc_session *session)
{
    for (struct gb_grpc_call *call = session->calls; call != NULL; call = call->next) {
        bool needs_token = call->method != NULL && call->method->role != GB_ROLE_NONE;
        bool has_run = call->requests > 0 && !gb_grpc_reserve_is_waiting(call);
        if (needs_token && (gb_grpc_call_is_endless(call) || !has_run)) {
            gb_grpc_finish(call, GB_RPC_UNAVAILABLE, "the tokens have changed; call again");
        }
    }
}

void gb_grpc_session_drain(struct gb_grpc_session *session)
{
    for (struct gb_grpc_call *call = session->calls; call != NULL; call = call->next) {
        if (gb_grpc_call_is_endless(call)) {
            gb_grpc_finish(call, GB_RPC_UNAVAILABLE, "the node is shutting down");
        }
    }
    if (session->has_input) {
        submit_goaway(session);
        gb_grpc_session_flush(session);
    }
}

/* ---- nghttp2's callbacks ------------------------------------------------------------------- */

static struct gb_grpc_call *call_of(nghttp2_session *h2, int32_t stream_id)
{
    return nghttp2_session_get_stream_user_data(h2, stream_id);
}

static bool is_request(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

/* Creates the call for a new stream, or refuses the stream if there are too many calls or no
 * memory. */
static int on_begin_headers(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    struct gb_grpc_session *session = arg;
    if (!is_request(frame)) {
        return 0;
    }
    /* A cancelled call no longer counts as an open stream, but costs work until the backend has
     * responded. So the number of calls has a limit too. */
    struct gb_grpc_call *call = session->call_count < 2 * GB_GRPC_STREAMS_MAX
                                    ? gb_grpc_call_create(session, frame->hd.stream_id)
                                    : NULL;
    session->headers = (struct gb_grpc_headers){};
    int rc;
    if (call != NULL) {
        rc = nghttp2_session_set_stream_user_data(h2, frame->hd.stream_id, call);
    } else {
        rc = nghttp2_submit_rst_stream(h2, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                       NGHTTP2_REFUSED_STREAM);
    }
    return rc == 0 ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static struct gb_http_text text_of(nghttp2_rcbuf *buffer)
{
    nghttp2_vec bytes = nghttp2_rcbuf_get_buf(buffer);
    return (struct gb_http_text){(const char *)bytes.base, bytes.len};
}

static int on_header(nghttp2_session *h2, const nghttp2_frame *frame, nghttp2_rcbuf *name,
                     nghttp2_rcbuf *value, uint8_t flags, void *arg)
{
    (void)flags;
    (void)arg;
    struct gb_grpc_call *call = call_of(h2, frame->hd.stream_id);
    if (call != NULL && is_request(frame)) {
        gb_grpc_headers_add(call, text_of(name), text_of(value));
    }
    return 0;
}

static int on_data(nghttp2_session *h2, uint8_t flags, int32_t stream_id, const uint8_t *data,
                   size_t len, void *arg)
{
    (void)flags;
    (void)arg;
    struct gb_grpc_call *call = call_of(h2, stream_id);
    if (call != NULL) {
        gb_grpc_input_add(call, data, len);
    }
    /* Reopen only the connection's window. grpc_input.c controls the windows of streams. */
    return nghttp2_session_consume_connection(h2, len) == 0 ? 0 : NGHTTP2_ERR_CALLBACK_FAILURE;
}

static bool ends_stream(const nghttp2_frame *frame)
{
    return (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
           (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
}

static int on_frame_received(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    struct gb_grpc_session *session = arg;
    struct gb_grpc_call *call = call_of(h2, frame->hd.stream_id);
    if (call != NULL && is_request(frame) && gb_conn_is_refused(session->conn)) {
        gb_grpc_finish(call, GB_RPC_UNAVAILABLE,
                       gb_grpc_session_explain(gb_conn_why_refused(session->conn)));
        submit_goaway(session);
    } else if (call != NULL && is_request(frame)) {
        gb_grpc_headers_end(call);
    }
    if (call != NULL && ends_stream(frame)) {
        gb_grpc_input_end(call);
    }
    return 0;
}

/* Tells a client that is still sending to stop, once the response is complete (RFC 9113, 8.1). */
static int on_frame_sent(nghttp2_session *h2, const nghttp2_frame *frame, void *arg)
{
    if (frame->hd.type != NGHTTP2_DATA) {
        gb_grpc_count_growth(arg);
    }
    if (ends_stream(frame) &&
        nghttp2_session_get_stream_remote_close(h2, frame->hd.stream_id) == 0) {
        int rc =
            nghttp2_submit_rst_stream(h2, NGHTTP2_FLAG_NONE, frame->hd.stream_id, NGHTTP2_NO_ERROR);
        if (rc != 0) {
            return NGHTTP2_ERR_CALLBACK_FAILURE;
        }
    }
    return 0;
}

/* Adds a reset to the leaky bucket, and ends the connection if the bucket overflows. */
static void count_rapid_reset(struct gb_grpc_session *session)
{
    struct gb_grpc_resets *resets = &session->rapid_resets;
    int64_t now_ms = session->loop_state->loop->now_ms;
    resets->count -=
        gb_min(resets->count, (uint64_t)(now_ms - resets->last_ms) * RAPID_RESETS_PER_MS);
    resets->last_ms = now_ms;
    if (++resets->count > RAPID_RESET_BURST) {
        gb_grpc_session_check(
            session, nghttp2_session_terminate_session(session->h2, NGHTTP2_ENHANCE_YOUR_CALM));
    }
}

static int on_stream_closed(nghttp2_session *h2, int32_t stream_id, uint32_t code, void *arg)
{
    (void)code;
    struct gb_grpc_call *call = call_of(h2, stream_id);
    /* A stream without a call is one that was refused. */
    if (call == NULL || (!call->responding && gb_clock_ns() - call->begun_ns < RAPID_RESET_NS)) {
        count_rapid_reset(arg);
    }
    if (call != NULL) {
        gb_grpc_call_close(call);
    }
    return 0;
}

/* ---- the connection's callbacks ------------------------------------------------------------ */

/* Creates the nghttp2 session, with manual flow control. Returns 0 or an nghttp2 error. */
static int create_h2(struct gb_grpc_session *session)
{
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *options = NULL;
    nghttp2_session *h2 = NULL;
    nghttp2_mem allocator = gb_grpc_heap_init(&session->heap, gb_conn_loop(session->conn));
    int rc = nghttp2_session_callbacks_new(&callbacks);
    if (rc == 0) {
        rc = nghttp2_option_new(&options);
    }
    if (rc == 0) {
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
        nghttp2_session_callbacks_set_on_header_callback2(callbacks, on_header);
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_received);
        nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_closed);
        nghttp2_session_callbacks_set_send_data_callback(callbacks, gb_grpc_output_begin_payload);
        nghttp2_option_set_no_auto_window_update(options, 1);
        nghttp2_option_set_no_closed_streams(options, 1);
        gb_glitches_limit_resets(options, RESET_FRAMES_BURST, RESET_FRAMES_PER_S);
        gb_glitches_raise_limit(options);
        rc = nghttp2_session_server_new3(&h2, callbacks, session, options, &allocator);
    }
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    session->h2 = rc == 0 ? h2 : NULL;
    return rc;
}

static int on_open(struct gb_conn *conn)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, GB_GRPC_STREAMS_MAX},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, GB_GRPC_HEADERS_MAX},
    };
    struct gb_grpc_session *session = gb_conn_state(conn);
    struct gb_loop *loop = gb_conn_loop(conn);
    session->conn = conn;
    TAILQ_INIT(&session->reservations.waiting);
    gb_grpc_frames_init(&session->frames);
    session->loop_state = gb_loop_protocol_state(loop, gb_conn_listener(conn)->protocol);
    /* The settings are only queued here. They are sent in response to the client's preface, and
     * thus after any TLS handshake. */
    int rc = create_h2(session);
    if (rc == 0) {
        rc = nghttp2_submit_settings(session->h2, NGHTTP2_FLAG_NONE, settings, 2);
    }
    if (rc == 0) {
        rc = nghttp2_session_set_local_window_size(session->h2, NGHTTP2_FLAG_NONE, 0,
                                                   CONNECTION_WINDOW);
    }
    return rc == 0 ? GOBLIN_OK : -ENOMEM;
}

/* Passes a slice of the input to nghttp2, except for the frames that grpc_frames.h drops. Returns
 * the number of bytes consumed, or GB_CONN_CLOSE after a fatal error. */
static ptrdiff_t on_bytes(struct gb_conn *conn, const unsigned char *data, size_t len)
{
    struct gb_grpc_session *session = gb_conn_state(conn);
    session->has_input = true;
    len = gb_min(len, INPUT_SLICE_BYTES);
    enum gb_grpc_frames_step step = gb_grpc_frames_next(&session->frames, data, &len);
    if (step == GB_GRPC_FRAMES_DROP) {
        count_rapid_reset(session);
    } else if (step == GB_GRPC_FRAMES_PASS &&
               nghttp2_session_mem_recv(session->h2, data, len) < 0) {
        gb_metrics_add(gb_conn_loop(conn)->metrics, GB_METRICS_bad_requests, 1);
        return GB_CONN_CLOSE;
    }
    gb_grpc_session_flush(session);
    return (ptrdiff_t)len;
}

static void on_flush(struct gb_conn *conn)
{
    struct gb_grpc_session *session = gb_conn_state(conn);
    gb_grpc_session_flush(session);
    if (!TAILQ_EMPTY(&session->reservations.waiting)) {
        gb_grpc_reserve_admit(session);
        gb_grpc_session_flush(session); /* for the calls that have failed */
    }
}

/* Sends GOAWAY before the server closes an idle connection. */
static void on_cut(struct gb_conn *conn, enum gb_conn_end why)
{
    struct gb_grpc_session *session = gb_conn_state(conn);
    if (why == GB_CONN_END_idle || why == GB_CONN_END_evicted) {
        submit_goaway(session);
        gb_grpc_session_flush(session);
    }
}

static bool is_busy(const struct gb_conn *conn)
{
    const struct gb_grpc_session *session = gb_conn_state((struct gb_conn *)(uintptr_t)conn);
    return session->calls != NULL || session->payload.call != NULL;
}

static bool is_unused(struct gb_conn *conn)
{
    const struct gb_grpc_session *session = gb_conn_state(conn);
    return nghttp2_session_get_last_proc_stream_id(session->h2) == 0;
}

static void on_close(struct gb_conn *conn)
{
    struct gb_grpc_session *session = gb_conn_state(conn);
    nghttp2_session_del(session->h2);
    session->h2 = NULL;
    while (session->calls != NULL) {
        gb_grpc_call_close(session->calls);
    }
    gb_grpc_output_end_payload(session);
}

const struct gb_conn_ops gb_grpc_session_ops = {
    .state_bytes = sizeof(struct gb_grpc_session),
    .library_bytes = GB_GRPC_HEAP_BYTES,
    .reply_bytes = REPLY_BYTES,
    .evictable = true,
    .on_open = on_open,
    .on_bytes = on_bytes,
    .on_drained = on_flush,
    .on_flush = on_flush,
    .on_cut = on_cut,
    .is_busy = is_busy,
    .is_unused = is_unused,
    .on_close = on_close,
};
