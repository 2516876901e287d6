/*
 * Queues the responses of calls, and moves their bytes to the connection.
 *
 * Problem: One long value can be due to thousands of watchers, and any of them may stop reading.
 * The pool has no space for a copy of the value for each, nor even for one frame each.
 *
 * Method: A response is encoded without the value of its event, and holds a reference to the event
 * instead. nghttp2 only decides the length of each DATA frame. The payload goes from the queue to
 * the socket, and a frame that the socket takes in part is resumed later. Short payloads are copied
 * to the connection's output, so that they share a system call; so are those of unary calls while
 * memory is spare.
 *
 * Invariants: No other frame is sent while session->payload is unfinished. Its call is held, and
 * keeps its queue even if its stream closes.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/grpc/grpc_session.h"

#define SHARED_MIN_BYTES 64u /* a shorter value is copied */
#define FEW_WATCHERS     2u
#define PARTS            3u /* before the shared value, the value, and after it */

/* A message with its prefix. The bytes of `value` belong at the offset `value_at` of `bytes`. */
struct gb_grpc_response {
    struct gb_grpc_response *next;
    const struct gb_watch_event *event; /* held, and owns `value`; NULL: `value` is empty */
    struct goblin_slice value;
    size_t value_at;
    size_t len; /* of `bytes` */
    size_t sent_bytes;
    size_t charge; /* taken from the pool; 0: memory that its call has reserved covers it */
    unsigned char bytes[];
};

/* ---- the queue ----------------------------------------------------------------------------- */

struct encoder {
    ProtobufCBuffer base; /* must be first */
    struct gb_grpc_response *response;
    size_t capacity;
};

static void append_encoded(ProtobufCBuffer *base, size_t len, const uint8_t *data)
{
    const struct encoder *encoder = (const void *)base;
    struct gb_grpc_response *response = encoder->response;
    if (data == response->value.data && len == response->value.len) {
        response->value_at = response->len;
    } else if (len > 0) {
        GB_ASSERT(len <= encoder->capacity - response->len);
        memcpy(response->bytes + response->len, data, len);
        response->len += len;
    }
}

static void encode_shared(struct gb_grpc_response *response, const ProtobufCMessage *message,
                          const struct gb_watch_event *event)
{
    struct encoder encoder = {{append_encoded}, response, response->len};
    response->event = event;
    response->value = event->value;
    response->len = GB_RPC_PREFIX_BYTES;
    size_t len = protobuf_c_message_pack_to_buffer(message, &encoder.base);
    response->bytes[0] = 0;
    gb_store_le32(response->bytes + 1, __builtin_bswap32((uint32_t)len));
}

static bool take_memory(struct gb_grpc_call *call, size_t bytes)
{
    bool is_watch = call->watch_bytes > 0;
    if (is_watch && !gb_loop_begin_watch(call->loop, bytes, GB_LIMITS_WATCH_OUTPUT)) {
        return false;
    }
    bool taken = gb_grpc_call_take_bytes(call, bytes);
    if (is_watch && !taken) {
        gb_limits_end_watch(call->loop->limits, bytes, GB_LIMITS_WATCH_OUTPUT);
    }
    return taken;
}

static void give_memory(struct gb_grpc_call *call, size_t bytes)
{
    if (bytes > 0 && call->watch_bytes > 0) {
        gb_limits_end_watch(call->loop->limits, bytes, GB_LIMITS_WATCH_OUTPUT);
    }
    gb_loop_give_bytes(call->loop, bytes);
}

/* Returns whether a response should refer to the value of its event. When the memory for events is
 * short, a value with few watchers moves to the pool, where a stalled client keeps no event out. */
static bool should_share(struct gb_grpc_call *call, const struct gb_watch_event *event, size_t size)
{
    if (event == NULL || event->value.len < SHARED_MIN_BYTES) {
        return false;
    }
    bool is_short = event->spare_bytes != 0 && event->spare_bytes < 2 * (uint64_t)GB_KV_BYTES_MAX;
    /* Twice the size, to leave memory for the responses that have no choice. */
    bool copies = is_short && event->watchers <= FEW_WATCHERS && take_memory(call, 2 * size);
    give_memory(call, copies ? 2 * size : 0);
    return !copies;
}

bool gb_grpc_output_add(struct gb_grpc_call *call, const ProtobufCMessage *message, size_t size,
                        const struct gb_watch_event *event)
{
    bool shares = should_share(call, event, size);
    size_t len = size - (shares ? event->value.len : 0);
    size_t bytes = sizeof(struct gb_grpc_response) + len;
    GB_ASSERT(bytes > len);
    size_t charge = call->output == NULL && bytes <= GB_GRPC_SHORT_BYTES ? 0 : bytes;
    bool is_unary = call->watch_bytes == 0 && !gb_grpc_call_is_endless(call);
    if (charge > 0) {
        bool is_taken;
        if (is_unary) {
            is_taken = gb_grpc_reserve_extend(call, charge);
        } else {
            is_taken = take_memory(call, charge);
        }
        if (!is_taken) {
            return false;
        }
    }
    charge = is_unary ? 0 : charge;
    struct gb_grpc_response *response = malloc(bytes);
    if (response == NULL) {
        give_memory(call, charge);
        return false;
    }
    *response = (struct gb_grpc_response){.len = len, .charge = charge};
    if (shares) {
        gb_grpc_backend(call)->hold_event(event);
        encode_shared(response, message, event);
    } else {
        gb_rpc_encode(message, response->bytes);
    }
    *(call->output == NULL ? &call->output : &call->output_last->next) = response;
    call->output_last = response;
    call->output_bytes += size;
    return true;
}

static size_t unsent_bytes(const struct gb_grpc_response *response)
{
    return response->len + response->value.len - response->sent_bytes;
}

size_t gb_grpc_output_backlog(const struct gb_grpc_call *call)
{
    return call->output_bytes - unsent_bytes(call->output);
}

static void free_response(struct gb_grpc_call *call, struct gb_grpc_response *response)
{
    if (response->event != NULL) {
        gb_grpc_backend(call)->release_event(call->loop, response->event);
    }
    give_memory(call, response->charge);
    free(response);
}

void gb_grpc_output_drop(struct gb_grpc_call *call, size_t bytes)
{
    call->output_bytes -= bytes;
    while (bytes > 0) {
        struct gb_grpc_response *response = call->output;
        size_t left = unsent_bytes(response);
        if (bytes < left) {
            response->sent_bytes += bytes;
            return;
        }
        bytes -= left;
        call->output = response->next;
        free_response(call, response);
    }
}

void gb_grpc_output_truncate(struct gb_grpc_call *call)
{
    const struct gb_grpc_payload *payload = &call->session->payload;
    struct gb_grpc_response *last = call->output;
    call->output_bytes = unsent_bytes(last);
    while (payload->call == call && call->output_bytes < payload->left_bytes) {
        last = last->next;
        call->output_bytes += unsent_bytes(last);
    }
    call->output_last = last;
    while (last->next != NULL) {
        struct gb_grpc_response *response = last->next;
        last->next = response->next;
        free_response(call, response);
    }
}

/* ---- payloads ------------------------------------------------------------------------------ */

/* Lists the next unsent bytes of a call, at most `bytes`. Returns the number of parts. */
static size_t gather(const struct gb_grpc_call *call, size_t bytes,
                     struct iovec out[GB_CONN_WRITE_PARTS])
{
    size_t count = 0;
    for (const struct gb_grpc_response *at = call->output;
         bytes > 0 && count + PARTS <= GB_CONN_WRITE_PARTS; at = at->next) {
        const struct goblin_slice parts[PARTS] = {
            {at->bytes, at->value_at},
            at->value,
            {at->bytes + at->value_at, at->len - at->value_at}};
        size_t sent = at->sent_bytes;
        for (size_t i = 0; i < PARTS; i++) {
            size_t skipped = gb_min(sent, parts[i].len);
            size_t len = gb_min(parts[i].len - skipped, bytes);
            if (len > 0) {
                out[count++] = (struct iovec){(void *)((uintptr_t)parts[i].data + skipped), len};
            }
            sent -= skipped;
            bytes -= len;
        }
    }
    return count;
}

/* NOLINTNEXTLINE(readability-function-size): the signature is nghttp2's */
int gb_grpc_output_begin_payload(nghttp2_session *h2, nghttp2_frame *frame, const uint8_t *header,
                                 size_t len, nghttp2_data_source *source, void *arg)
{
    (void)h2;
    (void)frame;
    struct gb_grpc_payload *payload = &((struct gb_grpc_session *)arg)->payload;
    *payload = (struct gb_grpc_payload){
        .call = source->ptr, .left_bytes = len, .header_len = sizeof(payload->header)};
    memcpy(payload->header, header, sizeof(payload->header));
    gb_grpc_hold(payload->call);
    return NGHTTP2_ERR_PAUSE; /* a write can close the connection, and so delete `h2` */
}

void gb_grpc_output_end_payload(struct gb_grpc_session *session)
{
    struct gb_grpc_call *call = session->payload.call;
    session->payload.call = NULL;
    if (call != NULL) {
        gb_grpc_release(call);
    }
}

static bool should_copy(const struct gb_grpc_session *session)
{
    const struct gb_grpc_payload *payload = &session->payload;
    return payload->left_bytes <= GB_GRPC_COPIED_BYTES ||
           (payload->call->watch_bytes == 0 && !gb_conn_is_short_of_memory(session->conn));
}

size_t gb_grpc_output_send_payload(struct gb_grpc_session *session)
{
    struct gb_grpc_payload *payload = &session->payload;
    struct gb_grpc_call *call = payload->call;
    struct iovec parts[GB_CONN_WRITE_PARTS];
    size_t count = gather(call, payload->left_bytes, parts);
    bool copies = should_copy(session);
    gb_grpc_hold(call); /* keeps `parts` valid if the connection closes */
    gb_conn_append(session->conn, payload->header, payload->header_len);
    payload->header_len = 0;
    size_t sent = 0;
    if (!copies) {
        sent = gb_conn_write(session->conn, parts, count);
    }
    for (size_t i = 0; copies && i < count; i++) {
        gb_conn_append(session->conn, parts[i].iov_base, parts[i].iov_len);
        sent += parts[i].iov_len;
    }
    gb_grpc_output_drop(call, sent);
    gb_grpc_call_on_sent(call, sent);
    payload->left_bytes -= sent;
    if (payload->left_bytes == 0) {
        gb_grpc_output_end_payload(session);
    }
    gb_grpc_release(call);
    return sent;
}
