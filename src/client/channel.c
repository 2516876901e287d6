/* A gRPC channel over nghttp2: see channel.h. */
#include "client/channel.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"

#define OUTPUT_BYTES   (128 * GB_KIB)
#define FRAME_BYTES    (32 * GB_KIB) /* more than nghttp2 hands out at once */
#define WINDOW_BYTES   (8 << 20)
#define READS_PER_POLL 16
#define NO_STATUS      (-1)

/* ---- calls --------------------------------------------------------------------------------- */

static void set_status(struct gb_channel_call *call, int status, const char *text)
{
    call->status = status;
    (void)snprintf(call->text, sizeof(call->text), "%s", text);
}

static void detach(struct gb_channel *channel, struct gb_channel_call *call)
{
    if (channel->calls == call) {
        channel->calls = call->next;
    } else {
        call->prev->next = call->next;
    }
    if (call->next != NULL) {
        call->next->prev = call->prev;
    }
    free(call->message);
    call->message = NULL;
    call->channel = NULL;
}

void gb_channel_cancel(struct gb_channel_call *call)
{
    struct gb_channel *channel = call->channel;
    if (channel == NULL) {
        return;
    }
    if (channel->h2 != NULL) {
        (void)nghttp2_session_set_stream_user_data(channel->h2, call->stream_id, NULL);
        (void)nghttp2_submit_rst_stream(channel->h2, NGHTTP2_FLAG_NONE, call->stream_id,
                                        NGHTTP2_CANCEL);
    }
    detach(channel, call);
}

void gb_channel_drop(struct gb_channel *channel, const char *why)
{
    nghttp2_session_del(channel->h2);
    channel->h2 = NULL;
    free(channel->output);
    channel->output = NULL;
    channel->output_at = channel->output_len = 0;
    gb_transport_close(&channel->transport);
    channel->dropping = true;
    while (channel->calls != NULL) {
        struct gb_channel_call *call = channel->calls;
        detach(channel, call);
        set_status(call, GB_RPC_UNAVAILABLE, why);
        call->unsent = call->sent_bytes < call->request.len;
        call->on_end(call);
    }
    channel->dropping = false;
}

/* ---- nghttp2's callbacks ------------------------------------------------------------------- */

static struct gb_channel_call *call_of(nghttp2_session *h2, int32_t stream_id)
{
    return nghttp2_session_get_stream_user_data(h2, stream_id);
}

/* NOLINTNEXTLINE(readability-function-size): the signature is nghttp2's */
static ssize_t read_request(nghttp2_session *h2, int32_t stream_id, uint8_t *to, size_t room,
                            uint32_t *flags, nghttp2_data_source *source, void *arg)
{
    (void)source;
    (void)arg;
    struct gb_channel_call *call = call_of(h2, stream_id);
    if (call == NULL) {
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    size_t len = gb_min(room, call->request.len - call->sent_bytes);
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

static int on_header(nghttp2_session *h2, const nghttp2_frame *frame, nghttp2_rcbuf *name_buffer,
                     nghttp2_rcbuf *value_buffer, uint8_t flags, void *arg)
{
    (void)flags;
    (void)arg;
    struct gb_channel_call *call = call_of(h2, frame->hd.stream_id);
    nghttp2_vec name = nghttp2_rcbuf_get_buf(name_buffer);
    const char *value = (const char *)nghttp2_rcbuf_get_buf(value_buffer).base; /* terminated */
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
    gb_channel_cancel(call);
    set_status(call, GB_RPC_INTERNAL, why);
    call->on_end(call);
}

/* Returns how many bytes it took. The call may be gone afterwards. */
static size_t take(struct gb_channel_call *call, const unsigned char *data, size_t len)
{
    size_t taken = 0;
    while (call->received_bytes < GB_RPC_PREFIX_BYTES && taken < len) {
        call->prefix[call->received_bytes++] = data[taken++];
    }
    if (call->received_bytes < GB_RPC_PREFIX_BYTES) {
        return taken;
    }
    size_t size = gb_rpc_prefix_length(call->prefix);
    size_t have = call->received_bytes - GB_RPC_PREFIX_BYTES;
    size_t part = gb_min(len - taken, size - have);
    if (call->prefix[0] != 0 || size > GB_RPC_RESPONSE_MAX) {
        abort_call(call, "the response is compressed or too large");
        return len;
    }
    if (part < size && call->message == NULL && (call->message = malloc(size)) == NULL) {
        abort_call(call, "out of memory");
        return len;
    }
    unsigned char *message = call->message;
    if (message != NULL) {
        memcpy(message + have, data + taken, part);
    }
    call->received_bytes += part;
    if (have + part == size) {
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
    struct gb_channel_call *call = NULL;
    for (size_t at = 0; at < len && (call = call_of(h2, stream_id)) != NULL;) {
        at += take(call, data + at, len - at);
    }
    return 0;
}

static int on_stream_closed(nghttp2_session *h2, int32_t stream_id, uint32_t code, void *arg)
{
    struct gb_channel_call *call = call_of(h2, stream_id);
    if (call == NULL) {
        return 0;
    }
    detach(arg, call);
    if (call->status == NO_STATUS) {
        set_status(call, GB_RPC_UNAVAILABLE, "the stream ended without a gRPC status");
    }
    call->unsent = code == NGHTTP2_REFUSED_STREAM || call->sent_bytes < call->request.len;
    call->on_end(call);
    return 0;
}

/* ---- connecting and starting --------------------------------------------------------------- */

void gb_channel_init(struct gb_channel *channel, const char *address,
                     gnutls_certificate_credentials_t credentials)
{
    *channel = (struct gb_channel){.transport = {.fd = -1, .credentials = credentials}};
    (void)snprintf(channel->transport.address, sizeof(channel->transport.address), "%s", address);
}

static bool create_h2(struct gb_channel *channel)
{
    static const nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_BYTES},
    };
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_session *h2 = NULL;
    if (nghttp2_session_callbacks_new(&callbacks) != 0) {
        return false;
    }
    nghttp2_session_callbacks_set_on_header_callback2(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_closed);
    int rc = nghttp2_session_client_new(&h2, callbacks, channel);
    nghttp2_session_callbacks_del(callbacks);
    channel->h2 = rc == 0 ? h2 : NULL;
    channel->output = malloc(OUTPUT_BYTES);
    return rc == 0 && channel->output != NULL &&
           nghttp2_submit_settings(h2, NGHTTP2_FLAG_NONE, settings, 2) == 0 &&
           nghttp2_session_set_local_window_size(h2, NGHTTP2_FLAG_NONE, 0, WINDOW_BYTES) == 0;
}

/* Returns NULL, or why the channel cannot take a call. */
static const char *prepare(struct gb_channel *channel)
{
    if (channel->dropping ||
        (channel->h2 != NULL && nghttp2_session_check_request_allowed(channel->h2) == 0)) {
        return "the connection is closing";
    }
    const char *why = NULL;
    if (channel->h2 == NULL && gb_transport_open(&channel->transport) < 0) {
        why = channel->transport.why;
    } else if (channel->h2 == NULL && !create_h2(channel)) {
        why = "out of memory";
    }
    if (why != NULL) {
        gb_channel_drop(channel, why);
    }
    return why;
}

static nghttp2_nv field(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

bool gb_channel_start(struct gb_channel *channel, struct gb_channel_call *call,
                      const char *const *metadata)
{
    static const nghttp2_data_provider body = {.read_callback = read_request};
    nghttp2_nv fields[6 + GB_CHANNEL_METADATA_MAX] = {
        field(":method", "POST"),
        field(":scheme", channel->transport.credentials != NULL ? "https" : "http"),
        field(":path", call->path),
        field(":authority", channel->transport.address),
        field("content-type", "application/grpc"),
        field("te", "trailers"),
    };
    size_t count = 6;
    for (; metadata[0] != NULL; metadata += 2) {
        GB_ASSERT(count < 6 + GB_CHANNEL_METADATA_MAX);
        fields[count++] = field(metadata[0], metadata[1]);
    }
    const char *why = prepare(channel);
    if (why == NULL) {
        call->stream_id = nghttp2_submit_request(channel->h2, NULL, fields, count, &body, call);
        why = call->stream_id < 0 ? nghttp2_strerror(call->stream_id) : NULL;
    }
    call->unsent = why != NULL;
    if (why != NULL) {
        set_status(call, GB_RPC_UNAVAILABLE, why);
        return false;
    }
    call->status = NO_STATUS;
    call->text[0] = '\0';
    call->sent_bytes = call->received_bytes = 0;
    call->channel = channel;
    call->prev = NULL;
    call->next = channel->calls;
    if (call->next != NULL) {
        call->next->prev = call;
    }
    channel->calls = call;
    return true;
}

/* ---- I/O ----------------------------------------------------------------------------------- */

/* These return NULL, or why the connection is over. */

static const char *gather(struct gb_channel *channel)
{
    channel->output_at = channel->output_len = 0;
    while (channel->output_len <= OUTPUT_BYTES - FRAME_BYTES) {
        const uint8_t *data = NULL;
        ssize_t len = nghttp2_session_mem_send(channel->h2, &data);
        if (len <= 0 || (size_t)len > FRAME_BYTES) {
            return len == 0 ? NULL : "HTTP/2 failed";
        }
        memcpy(channel->output + channel->output_len, data, (size_t)len);
        channel->output_len += (size_t)len;
    }
    return NULL;
}

static const char *flush(struct gb_channel *channel)
{
    for (;;) {
        const char *why = channel->output_at == channel->output_len ? gather(channel) : NULL;
        if (why != NULL) {
            return why;
        }
        if (channel->output_len == 0) {
            bool used_up =
                channel->calls == NULL && nghttp2_session_check_request_allowed(channel->h2) == 0;
            return used_up || nghttp2_session_want_read(channel->h2) == 0
                       ? "the node closed the connection"
                       : NULL;
        }
        ssize_t sent = gb_transport_send(&channel->transport, channel->output + channel->output_at,
                                         channel->output_len - channel->output_at);
        if (sent <= 0) {
            return sent < 0 ? channel->transport.why : NULL;
        }
        channel->output_at += (size_t)sent;
    }
}

bool gb_channel_feed(struct gb_channel *channel, const unsigned char *data, size_t len)
{
    channel->received_bytes += len;
    return nghttp2_session_mem_recv(channel->h2, data, len) >= 0;
}

/* The buffer holds a whole TLS record, so none is left half read where poll cannot see it. */
static const char *receive(struct gb_channel *channel)
{
    unsigned char buffer[32 * GB_KIB];
    for (int i = 0; i < READS_PER_POLL; i++) {
        ssize_t len = gb_transport_receive(&channel->transport, buffer, sizeof(buffer));
        if (len <= 0) {
            return len < 0 ? channel->transport.why : NULL;
        }
        if (!gb_channel_feed(channel, buffer, (size_t)len)) {
            return "the node does not speak HTTP/2";
        }
        if (channel->transport.tls == NULL && (size_t)len < sizeof(buffer)) {
            break;
        }
    }
    return NULL;
}

static const char *handle(struct gb_channel *channel, short events)
{
    if (!channel->transport.ready) {
        return gb_transport_advance(&channel->transport) < 0 ? channel->transport.why : NULL;
    }
    return (events & ~POLLOUT) != 0 ? receive(channel) : NULL;
}

void gb_channel_poll(struct gb_channel *channels, size_t count, int timeout_ms)
{
    struct pollfd fds[GB_CHANNEL_POLL_MAX];
    GB_ASSERT(count <= GB_CHANNEL_POLL_MAX);
    for (size_t i = 0; i < count; i++) {
        struct gb_channel *channel = &channels[i];
        const struct gb_channel_call *first = channel->calls;
        const char *why = channel->transport.ready ? flush(channel) : NULL;
        if (why != NULL) {
            gb_channel_drop(channel, why);
        }
        if (why != NULL || channel->calls != first) {
            timeout_ms = 0; /* callbacks may have run */
        }
        fds[i] = (struct pollfd){.fd = channel->transport.fd, .events = POLLIN};
        if (!channel->transport.ready) {
            fds[i].events = gb_transport_events(&channel->transport);
        } else if (channel->output_at < channel->output_len) {
            fds[i].events |= POLLOUT;
        }
    }
    if (poll(fds, count, timeout_ms) <= 0) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        const char *why = fds[i].revents != 0 ? handle(&channels[i], fds[i].revents) : NULL;
        if (why != NULL) {
            gb_channel_drop(&channels[i], why);
        }
    }
}
