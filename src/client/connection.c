/*
 * A client's HTTP/2 connection, built on nghttp2. It maps each gRPC call to a stream, reassembles
 * response messages, and detects a dead server with pings. See connection.h.
 */
#include "client/connection.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "rpc/glitches.h"

#define OUTPUT_BYTES   (128 * GB_KIB)
#define FRAME_BYTES    (32 * GB_KIB) /* more than nghttp2 returns at once */
#define WINDOW_BYTES   (8 << 20)
#define READS_PER_POLL 16
#define NO_STATUS      (-1)
/* Concurrent streams that a node allows. Assumed until the server's settings arrive. */
#define STREAMS_MAX    1024u
#define QUIET_MS       1000 /* silence before a ping is sent */

/* ---- calls --------------------------------------------------------------------------------- */

static void set_status(struct gb_channel_call *call, int status, const char *text)
{
    call->status = status;
    (void)snprintf(call->text, sizeof(call->text), "%s", text);
}

/* Makes a call active: resets its progress and adds it to the connection's list. */
static void attach_call(struct gb_connection *connection, struct gb_channel_call *call)
{
    call->status = NO_STATUS;
    call->text[0] = '\0';
    call->sent_bytes = call->received_bytes = 0;
    call->connection = connection;
    call->prev = NULL;
    call->next = connection->calls;
    if (call->next != NULL) {
        call->next->prev = call;
    }
    connection->calls = call;
    if (call->long_lived) {
        connection->long_lived_calls++;
    }
}

/* Makes a call inactive, without running its callback. */
static void detach_call(struct gb_connection *connection, struct gb_channel_call *call)
{
    if (connection->calls == call) {
        connection->calls = call->next;
    } else {
        call->prev->next = call->next;
    }
    if (call->next != NULL) {
        call->next->prev = call->prev;
    }
    if (call->long_lived) {
        connection->long_lived_calls--;
    }
    connection->channel->ended_calls++;
    free(call->message);
    call->message = NULL;
    call->connection = NULL;
}

void gb_connection_cancel(struct gb_channel_call *call)
{
    struct gb_connection *connection = call->connection;
    if (connection->h2 != NULL) {
        (void)nghttp2_session_set_stream_user_data(connection->h2, call->stream_id, NULL);
        (void)nghttp2_submit_rst_stream(connection->h2, NGHTTP2_FLAG_NONE, call->stream_id,
                                        NGHTTP2_CANCEL);
    }
    detach_call(connection, call);
}

/* ---- nghttp2's callbacks ------------------------------------------------------------------- */

/* Returns the call of a stream, or NULL if the call was cancelled. */
static struct gb_channel_call *call_of(nghttp2_session *h2, int32_t stream_id)
{
    return nghttp2_session_get_stream_user_data(h2, stream_id);
}

/* NOLINTNEXTLINE(readability-function-size): the signature is nghttp2's */
static ssize_t read_request(nghttp2_session *h2, int32_t stream_id, uint8_t *to, size_t capacity,
                            uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    (void)source;
    (void)arg;
    struct gb_channel_call *call = call_of(h2, stream_id);
    if (call == NULL) {
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    size_t len = gb_min(capacity, call->request.len - call->sent_bytes);
    memcpy(to, (const unsigned char *)call->request.data + call->sent_bytes, len);
    call->sent_bytes += len;
    if (call->sent_bytes == call->request.len) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
    }
    return (ssize_t)len;
}

static bool is_name(nghttp2_vec name, const char *text)
{
    return name.len == strlen(text) && memcmp(name.base, text, name.len) == 0;
}

/* Records the gRPC status and message, from headers or trailers. */
static int on_header(nghttp2_session *h2, const nghttp2_frame *frame, nghttp2_rcbuf *name_buffer,
                     nghttp2_rcbuf *value_buffer, uint8_t flags, void *arg)
{
    (void)flags;
    (void)arg;
    struct gb_channel_call *call = call_of(h2, frame->hd.stream_id);
    nghttp2_vec name = nghttp2_rcbuf_get_buf(name_buffer);
    /* nghttp2 terminates the value with a zero byte. */
    const char *value = (const char *)nghttp2_rcbuf_get_buf(value_buffer).base;
    if (call != NULL && is_name(name, "grpc-status")) {
        char *end = NULL;
        unsigned long status = strtoul(value, &end, 10);
        call->status = end != value && status < 100 ? (int)status : GB_RPC_INTERNAL;
    } else if (call != NULL && is_name(name, "grpc-message")) {
        set_status(call, call->status, value);
    }
    return 0;
}

static void abort_call(struct gb_channel_call *call, const char *why)
{
    gb_connection_cancel(call);
    set_status(call, GB_RPC_INTERNAL, why);
    call->on_end(call);
}

/* Consumes bytes of at most one response message, and passes the message to on_message once it is
 * complete. Returns the number of bytes consumed. A callback may have freed the call by then. */
static size_t consume_message_bytes(struct gb_channel_call *call, const unsigned char *data,
                                    size_t len)
{
    size_t taken = 0;
    while (call->received_bytes < GB_RPC_PREFIX_BYTES && taken < len) {
        call->prefix[call->received_bytes++] = data[taken++];
    }
    if (call->received_bytes < GB_RPC_PREFIX_BYTES) {
        return taken;
    }
    size_t size = gb_rpc_prefix_length(call->prefix);
    size_t received = call->received_bytes - GB_RPC_PREFIX_BYTES;
    size_t part = gb_min(len - taken, size - received);
    /* The first byte of the prefix is the compression flag. */
    if (call->prefix[0] != 0 || size > GB_RPC_RESPONSE_MAX) {
        abort_call(call, "the response is compressed or too large");
        return len;
    }
    /* Only a message that spans chunks needs a buffer. Others are delivered in place. */
    if (part < size && call->message == NULL) {
        call->message = malloc(size);
        if (call->message == NULL) {
            abort_call(call, "out of memory");
            return len;
        }
    }
    unsigned char *message = call->message;
    if (message != NULL) {
        memcpy(message + received, data + taken, part);
    }
    call->received_bytes += part;
    if (received + part == size) {
        call->received_bytes = 0;
        call->message = NULL;
        call->on_message(call,
                         (struct goblin_slice){message != NULL ? message : data + taken, size});
        free(message);
    }
    return taken + part;
}

static int on_data(nghttp2_session *h2, uint8_t flags, int32_t stream_id, const uint8_t *data,
                   size_t len, void *arg)
{
    (void)flags;
    (void)arg;
    /* Look the call up again after each message, because its callback may have cancelled it. */
    for (size_t at = 0; at < len;) {
        struct gb_channel_call *call = call_of(h2, stream_id);
        if (call == NULL) {
            break;
        }
        at += consume_message_bytes(call, data + at, len - at);
    }
    return 0;
}

static int on_stream_closed(nghttp2_session *h2, int32_t stream_id, uint32_t code, void *arg)
{
    struct gb_channel_call *call = call_of(h2, stream_id);
    if (call == NULL) {
        return 0;
    }
    detach_call(arg, call);
    if (call->status == NO_STATUS) {
        set_status(call, GB_RPC_UNAVAILABLE, "the stream ended without a gRPC status");
    }
    /* The server cannot have processed a refused stream (RFC 9113, 8.7) or an incomplete
     * request. */
    call->unsent = code == NGHTTP2_REFUSED_STREAM || call->sent_bytes < call->request.len;
    call->on_end(call);
    return 0;
}

/* ---- opening and closing ------------------------------------------------------------------- */

/* Creates the nghttp2 session and the output buffer, and queues the client's settings. Returns
 * false if memory ran out. */
static bool create_h2(struct gb_connection *connection)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES},
    };
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *options = NULL;
    nghttp2_session *h2 = NULL;
    if (nghttp2_session_callbacks_new(&callbacks) != 0 || nghttp2_option_new(&options) != 0) {
        nghttp2_session_callbacks_del(callbacks);
        return false;
    }
    gb_glitches_raise_limit(options);
    nghttp2_session_callbacks_set_on_header_callback2(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_closed);
    int rc = nghttp2_session_client_new2(&h2, callbacks, connection, options);
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    connection->h2 = rc == 0 ? h2 : NULL;
    connection->output = malloc(OUTPUT_BYTES);
    return rc == 0 && connection->output != NULL &&
           nghttp2_submit_settings(h2, NGHTTP2_FLAG_NONE, settings, 2) == 0 &&
           nghttp2_session_set_local_window_size(h2, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES) == 0;
}

const char *gb_connection_create(struct gb_connection **out, struct gb_channel *channel)
{
    struct gb_connection *connection = malloc(sizeof(*connection));
    if (connection == NULL) {
        return "out of memory";
    }
    *connection = (struct gb_connection){
        .channel = channel,
        .transport = {.address = channel->address,
                      .credentials = channel->credentials,
                      .insecure = channel->insecure,
                      .fd = -1,
                      .connect_failures = &channel->connect_failures},
    };
    const char *why = NULL;
    if (gb_transport_open(&connection->transport) < 0) {
        why = connection->transport.why;
    } else if (!create_h2(connection)) {
        why = "out of memory";
    } else {
        connection->liveness.received_ms = gb_now_ns() / 1000000;
        *out = connection;
        return NULL;
    }
    gb_connection_close(connection, why);
    gb_connection_destroy(connection);
    return why;
}

void gb_connection_close(struct gb_connection *connection, const char *why)
{
    nghttp2_session_del(connection->h2);
    connection->h2 = NULL;
    gb_transport_close(&connection->transport);
    while (connection->calls != NULL) {
        struct gb_channel_call *call = connection->calls;
        detach_call(connection, call);
        set_status(call, GB_RPC_UNAVAILABLE, why);
        call->unsent = call->sent_bytes < call->request.len;
        call->on_end(call);
    }
}

void gb_connection_destroy(struct gb_connection *connection)
{
    GB_ASSERT(connection->h2 == NULL && connection->calls == NULL);
    free(connection->output);
    free(connection);
}

/* ---- starting a call ----------------------------------------------------------------------- */

bool gb_connection_is_open(const struct gb_connection *connection)
{
    return !connection->retired && connection->h2 != NULL &&
           nghttp2_session_check_request_allowed(connection->h2) != 0;
}

bool gb_connection_has_capacity(const struct gb_connection *connection, bool long_lived)
{
    if (!gb_connection_is_open(connection)) {
        return false;
    }
    uint64_t streams =
        gb_min(STREAMS_MAX, nghttp2_session_get_remote_settings(
                                connection->h2, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS));
    streams = connection->has_received ? streams : STREAMS_MAX;
    uint64_t long_lived_calls = connection->long_lived_calls;
    if (long_lived) {
        long_lived_calls++;
    }
    return connection->long_lived_calls == 0 || long_lived_calls <= streams / 2;
}

static nghttp2_nv make_header(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

const char *gb_connection_start(struct gb_connection *connection, struct gb_channel_call *call,
                                const char *const *metadata)
{
    static const nghttp2_data_provider body = {.read_callback = read_request};
    nghttp2_nv fields[6 + GB_CHANNEL_METADATA_MAX] = {
        make_header(":method", "POST"),
        make_header(":scheme", connection->transport.credentials != NULL ? "https" : "http"),
        make_header(":path", call->path),
        make_header(":authority", connection->transport.address),
        make_header("content-type", "application/grpc"),
        make_header("te", "trailers"),
    };
    size_t count = 6;
    for (; metadata[0] != NULL; metadata += 2) {
        GB_ASSERT(count < 6 + GB_CHANNEL_METADATA_MAX);
        fields[count++] = make_header(metadata[0], metadata[1]);
    }
    call->stream_id = nghttp2_submit_request(connection->h2, NULL, fields, count, &body, call);
    if (call->stream_id < 0) {
        return nghttp2_strerror(call->stream_id);
    }
    attach_call(connection, call);
    return NULL;
}

/* ---- pings --------------------------------------------------------------------------------- */

int64_t gb_connection_wake_ms(const struct gb_connection *connection)
{
    const struct gb_liveness *liveness = &connection->liveness;
    uint32_t timeout_ms = connection->channel->ping_timeout_ms;
    if (liveness->pinged_ms != 0) {
        return liveness->pinged_ms + timeout_ms + (int64_t)(liveness->sent_bytes / GB_KIB);
    }
    return timeout_ms != 0 && connection->calls != NULL ? liveness->received_ms + QUIET_MS
                                                        : INT64_MAX;
}

static void ping_if_quiet(struct gb_connection *connection, int64_t now_ms)
{
    if (connection->liveness.pinged_ms == 0 && now_ms >= gb_connection_wake_ms(connection)) {
        (void)nghttp2_submit_ping(connection->h2, NGHTTP2_FLAG_NONE, NULL);
        connection->liveness.pinged_ms = now_ms;
    }
}

/* ---- I/O ----------------------------------------------------------------------------------- */

/* Refills the output buffer with nghttp2's pending frames. Returns NULL or an error text. */
static const char *fill_output(struct gb_connection *connection)
{
    connection->output_at = connection->output_len = 0;
    while (connection->output_len <= OUTPUT_BYTES - FRAME_BYTES) {
        const uint8_t *data = NULL;
        ssize_t len = nghttp2_session_mem_send(connection->h2, &data);
        if (len <= 0 || (size_t)len > FRAME_BYTES) {
            return len == 0 ? NULL : "HTTP/2 failed";
        }
        memcpy(connection->output + connection->output_len, data, (size_t)len);
        connection->output_len += (size_t)len;
    }
    return NULL;
}

/* Sends until nghttp2 has no more output or the socket is full. Returns NULL or an error text, also
 * when the session has ended. */
static const char *flush_output(struct gb_connection *connection)
{
    for (;;) {
        const char *why = NULL;
        if (connection->output_at == connection->output_len) {
            why = fill_output(connection);
        }
        if (why != NULL) {
            return why;
        }
        if (connection->output_len == 0) {
            return nghttp2_session_want_read(connection->h2) == 0 ? "the node closed the connection"
                                                                  : NULL;
        }
        ssize_t sent =
            gb_transport_send(&connection->transport, connection->output + connection->output_at,
                              connection->output_len - connection->output_at);
        if (sent <= 0) {
            return sent < 0 ? connection->transport.why : NULL;
        }
        connection->output_at += (size_t)sent;
        connection->liveness.sent_bytes += (size_t)sent;
    }
}

const char *gb_connection_send(struct gb_connection *connection, int64_t now_ms)
{
    ping_if_quiet(connection, now_ms);
    if (connection->transport.ready) {
        return flush_output(connection);
    }
    return NULL;
}

struct pollfd gb_connection_events(const struct gb_connection *connection)
{
    struct pollfd fd = {.fd = connection->transport.fd, .events = POLLIN};
    if (!connection->transport.ready) {
        fd.events = gb_transport_events(&connection->transport);
    } else if (connection->output_at < connection->output_len) {
        fd.events |= POLLOUT;
    }
    return fd;
}

bool gb_connection_feed(struct gb_connection *connection, const unsigned char *data, size_t len)
{
    connection->channel->received_bytes += len;
    connection->has_received = true;
    return nghttp2_session_mem_recv(connection->h2, data, len) >= 0;
}

/* Reads and processes the available input, in at most READS_PER_POLL reads. The buffer holds a
 * whole TLS record, so no part of a record stays inside GnuTLS, where poll cannot see it. */
static const char *read_input(struct gb_connection *connection)
{
    unsigned char buffer[32 * GB_KIB];
    for (int i = 0; i < READS_PER_POLL; i++) {
        ssize_t len = gb_transport_receive(&connection->transport, buffer, sizeof(buffer));
        if (len <= 0) {
            return len < 0 ? connection->transport.why : NULL;
        }
        if (!gb_connection_feed(connection, buffer, (size_t)len)) {
            return "the node does not speak HTTP/2";
        }
        /* Without TLS, a short read means that the socket is drained. */
        if (connection->transport.tls == NULL && (size_t)len < sizeof(buffer)) {
            break;
        }
    }
    return NULL;
}

/* The ping timeout is checked only here, right after a poll. An application that was too busy to
 * poll therefore does not mistake its own delay for a dead server. */
const char *gb_connection_receive(struct gb_connection *connection, short events, int64_t now_ms)
{
    struct gb_transport *transport = &connection->transport;
    /* Nothing has arrived. Once the connection is established, POLLOUT is no sign of life. */
    if (transport->ready ? (events & ~POLLOUT) == 0 : events == 0) {
        bool silent =
            connection->liveness.pinged_ms != 0 && now_ms >= gb_connection_wake_ms(connection);
        return silent ? "the node does not answer" : NULL;
    }
    connection->liveness = (struct gb_liveness){.received_ms = now_ms};
    if (!transport->ready) {
        return gb_transport_advance(transport) < 0 ? transport->why : NULL;
    }
    return read_input(connection);
}
