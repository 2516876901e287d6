/*
 * Assembles the request messages of a call from DATA frames, and passes them to the method's
 * handler. A message is a prefix (compressed flag and length) followed by a protobuf.
 *
 * Problem: a message must be complete in memory to be decoded, and the messages of all calls must
 * fit the network budget. A message that waits for memory must not hold up the other calls of its
 * connection.
 *
 * Method: when the prefix arrives, the message gets its whole buffer from the budget, and the
 * stream's flow-control window is opened by that size. If the budget cannot supply a long message,
 * the message gets a buffer of one initial window and waits in the loop's memory queue. Its window
 * stays closed meanwhile, so the client sends no more of it while other calls continue. Once a
 * compressed message is complete, its buffer is exchanged for one of the inflated size.
 *
 * Invariants: a call has at most one input buffer. A stream's window is opened only for a message
 * that has its whole buffer. Waiting messages hold at most an eighth of the budget.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/bits.h"
#include "server/grpc/grpc_gzip.h"
#include "server/grpc/grpc_session.h"

/* The limit on a compressed message. It has a margin, because compression makes random bytes
 * slightly longer. */
#define COMPRESSED_MAX (GB_RPC_REQUEST_MAX + GB_RPC_REQUEST_MAX / 64)
#define GZIP_RATIO_MAX 1000u

void gb_grpc_input_drop(struct gb_grpc_call *call)
{
    gb_grpc_reserve_end_wait(call);
    if (call->waiting) {
        gb_loop_leave(&call->loop->memory_queue, &call->waiter);
        call->session->loop_state->waiting--;
        call->waiting = false;
    }
    gb_grpc_buffer_destroy(call->loop, gb_grpc_keep_request(call));
}

struct gb_grpc_buffer *gb_grpc_keep_request(struct gb_grpc_call *call)
{
    struct gb_grpc_buffer *input = call->input;
    call->input = NULL;
    return input;
}

static void open_window(struct gb_grpc_call *call, size_t bytes)
{
    if (bytes > 0 && nghttp2_submit_window_update(call->session->h2, NGHTTP2_FLAG_NONE,
                                                  call->stream_id, (int32_t)bytes) != 0) {
        gb_grpc_finish_no_memory(call);
    }
    gb_grpc_session_flush_soon(call->session);
}

/* Lets the client send a message that has its whole buffer, by opening the stream's window by the
 * message's size. A short unary request fits the initial window and needs no update. */
static void admit_message(struct gb_grpc_call *call)
{
    size_t bytes = GB_RPC_PREFIX_BYTES + call->input->size;
    if (call->method->streams || bytes > GB_GRPC_WINDOW_BYTES / 2) {
        open_window(call, bytes);
    }
}

/* Tries again to allocate the whole buffer of a waiting message. On success, moves the bytes
 * received so far into it and lets the client continue. */
static void on_budget_available(struct gb_waiter *waiter)
{
    struct gb_grpc_call *call = GB_GRPC_CALL_OF(waiter, waiter);
    struct gb_grpc_buffer *whole =
        gb_grpc_buffer_create(call->loop, gb_rpc_prefix_length(call->prefix));
    if (whole == NULL) {
        gb_loop_wait(&call->loop->memory_queue, waiter);
        return;
    }
    whole->len = call->input->len;
    memcpy(whole->bytes, call->input->bytes, whole->len);
    gb_grpc_buffer_destroy(call->loop, call->input);
    call->session->loop_state->waiting--;
    call->waiting = false;
    call->input = whole;
    gb_grpc_call_set_stall_timeout(call, call->loop->limits->set.request_ms);
    admit_message(call);
}

static void refuse_too_large(struct gb_grpc_call *call)
{
    gb_grpc_finish(call, GB_RPC_RESOURCE_EXHAUSTED, "the request is larger than 4 MiB");
}

/* Finishes the call if a message that got no buffer is larger than half the budget, and so cannot
 * get one later either. */
static void refuse_if_it_never_fits(struct gb_grpc_call *call, size_t len)
{
    if (len > gb_limits_share(call->loop->limits, GB_SHARE_MESSAGE)) {
        gb_grpc_finish(call, GB_RPC_RESOURCE_EXHAUSTED,
                       "the request is too large for this node's network memory");
    }
}

static bool is_compressed(const struct gb_grpc_call *call)
{
    return call->prefix[0] != 0;
}

/* Checks the compressed flag and the length. Returns false if it has finished the call with an
 * error. */
static bool accept_prefix(struct gb_grpc_call *call)
{
    if (call->prefix[0] > 1) {
        gb_grpc_finish(call, GB_RPC_INTERNAL, "the compressed flag is neither 0 nor 1");
    } else if (is_compressed(call) && call->encoding == GB_GRPC_IDENTITY) {
        gb_grpc_finish(call, GB_RPC_INTERNAL, "a compressed message needs a grpc-encoding");
    } else if (is_compressed(call) && call->encoding != GB_GRPC_GZIP) {
        gb_grpc_finish(call, GB_RPC_UNIMPLEMENTED, "the only supported compression is gzip");
    } else if (gb_rpc_prefix_length(call->prefix) >
               (is_compressed(call) ? COMPRESSED_MAX : GB_RPC_REQUEST_MAX)) {
        refuse_too_large(call);
    }
    return !call->finished;
}

/* Allocates the buffer for a message whose prefix is complete. If the budget has no space, makes
 * the message wait or finishes the call. */
static void begin_message(struct gb_grpc_call *call)
{
    uint32_t len = gb_rpc_prefix_length(call->prefix);
    if (!accept_prefix(call)) {
        return;
    }
    call->input = gb_grpc_buffer_create(call->loop, len);
    if (call->input != NULL) {
        admit_message(call);
        return;
    }
    refuse_if_it_never_fits(call, len);
    if (call->finished) {
        return;
    }
    /* Only a message longer than one window may wait. Limit the number of waiting messages, so that
     * their temporary buffers do not use up the memory that they wait for. */
    uint64_t max_waiting = gb_limits_share(call->loop->limits, GB_SHARE_UNREAD) /
                           GB_GRPC_WINDOW_BYTES / call->loop->context->loop_count;
    if (len > GB_GRPC_WINDOW_BYTES && call->session->loop_state->waiting < max_waiting) {
        call->input = gb_grpc_buffer_create(call->loop, GB_GRPC_WINDOW_BYTES);
    }
    if (call->input == NULL) {
        gb_grpc_finish_no_memory(call);
        return;
    }
    gb_metrics_add(call->loop->metrics, GB_METRICS_waits_bytes, 1);
    call->waiting = true;
    call->session->loop_state->waiting++;
    call->waiter.wake = on_budget_available;
    gb_loop_wait(&call->loop->memory_queue, &call->waiter);
    gb_grpc_call_set_stall_timeout(call, call->loop->limits->set.request_ms);
}

static bool is_complete(const struct gb_grpc_call *call)
{
    return call->input != NULL && !call->waiting && call->input->len == call->input->size;
}

/* Replaces the input buffer with a copy of `data`, or finishes the call if there is no space. */
static void replace_input(struct gb_grpc_call *call, const unsigned char *data, size_t len)
{
    gb_grpc_input_drop(call);
    call->input = gb_grpc_buffer_create(call->loop, len);
    if (call->input == NULL) {
        refuse_if_it_never_fits(call, len);
        gb_grpc_finish_no_memory(call);
        return;
    }
    memcpy(call->input->bytes, data, len);
    call->input->len = len;
}

/* Replaces a compressed message with its inflated form. Returns false if it has finished the call
 * with an error. The scratch buffer is not charged to the budget, nor is the arena for decoding. */
static bool inflate_input(struct gb_grpc_call *call)
{
    const struct goblin_slice compressed = {call->input->bytes, call->input->len};
    unsigned char *scratch = malloc(GB_RPC_REQUEST_MAX);
    ssize_t len = -ENOMEM;
    if (scratch != NULL) {
        len = gb_grpc_gzip_inflate(scratch, GB_RPC_REQUEST_MAX, compressed);
    }
    if (len >= 0) {
        replace_input(call, scratch, (size_t)len);
    } else if (len == -EMSGSIZE) {
        refuse_too_large(call);
    } else if (len == -EBADMSG) {
        gb_grpc_finish(call, GB_RPC_INTERNAL, "the request is not valid gzip");
    } else {
        gb_grpc_finish_no_memory(call);
    }
    free(scratch);
    call->prefix[0] = 0;
    return !call->finished;
}

void gb_grpc_input_handle_locked(struct gb_grpc_call *call)
{
    /* The client owes no more bytes. Cancel the stall timeout, unless it is timing queued
     * output. */
    if (call->output == NULL) {
        gb_grpc_call_set_stall_timeout(call, 0);
    }
    if ((is_compressed(call) && !inflate_input(call)) || !gb_grpc_reserve_may_decode(call)) {
        return;
    }
    struct gb_rpc_arena arena;
    gb_rpc_arena_init(&arena, call->input->len);
    const void *request = gb_rpc_decode(
        &arena, call->method->request, (struct goblin_slice){call->input->bytes, call->input->len});
    call->requests++;
    call->prefix_len = 0;
    if (request == NULL && arena.exhausted) {
        gb_grpc_finish(call, GB_RPC_RESOURCE_EXHAUSTED, "the request has too many fields");
    } else if (request == NULL) {
        gb_grpc_finish(call, GB_RPC_INTERNAL, "the request is not a valid protobuf message");
    } else if (call->loop->now_ms >= call->deadline_ms) {
        gb_grpc_finish(call, GB_RPC_DEADLINE_EXCEEDED, "the deadline has passed");
    } else {
        call->method->handle(call, request, &arena);
    }
    gb_rpc_arena_fini(&arena);
    if (!gb_grpc_reserve_is_waiting(call)) {
        gb_grpc_input_drop(call);
    }
}

void gb_grpc_begin_decoding(struct gb_loop *loop, size_t len)
{
    if (len >= GB_GRPC_LOCKED_BYTES) {
        (void)pthread_mutex_lock(&loop->limits->decode_lock);
    }
}

void gb_grpc_end_decoding(struct gb_loop *loop, size_t len)
{
    if (len >= GB_GRPC_LOCKED_BYTES) {
        (void)pthread_mutex_unlock(&loop->limits->decode_lock);
    }
}

static void dispatch_message(struct gb_grpc_call *call)
{
    size_t len = call->input->len * (is_compressed(call) ? GZIP_RATIO_MAX : 1);
    gb_grpc_begin_decoding(call->loop, len);
    gb_grpc_input_handle_locked(call);
    gb_grpc_end_decoding(call->loop, len);
}

/* Copies bytes into the prefix or, once that is complete, into the message's buffer. Returns the
 * number consumed, which is 0 only if it has finished the call. */
static size_t consume_bytes(struct gb_grpc_call *call, const unsigned char *data, size_t len)
{
    if (call->input == NULL) {
        /* A further message of a stream begins, so restart the request timeout. */
        if (call->prefix_len == 0 && call->requests > 0 && call->output == NULL) {
            gb_grpc_call_set_stall_timeout(call, call->loop->limits->set.request_ms);
        }
        len = gb_min(len, GB_RPC_PREFIX_BYTES - call->prefix_len);
        memcpy(call->prefix + call->prefix_len, data, len);
        call->prefix_len = (uint8_t)(call->prefix_len + len);
        if (call->prefix_len == GB_RPC_PREFIX_BYTES) {
            begin_message(call);
        }
        return len;
    }
    struct gb_grpc_buffer *input = call->input;
    len = gb_min(len, input->size - input->len);
    /* If the buffer is full, either a waiting message has overrun its temporary buffer, or a unary
     * call is sending a second message. */
    if (len == 0 && call->waiting) {
        gb_grpc_finish_no_memory(call);
    } else if (len == 0) {
        gb_grpc_finish(call, GB_RPC_INTERNAL, "this method takes one request only");
    } else {
        memcpy(input->bytes + input->len, data, len);
        input->len += len;
    }
    return len;
}

void gb_grpc_input_add(struct gb_grpc_call *call, const unsigned char *data, size_t len)
{
    if (call->output == NULL) {
        gb_grpc_call_progress(call, len, call->loop->limits->set.request_ms);
    }
    while (len > 0 && !call->finished) {
        size_t taken = consume_bytes(call, data, len);
        data += taken;
        len -= taken;
        /* A unary request is dispatched later, by gb_grpc_input_end. */
        if (!call->finished && call->method->streams && is_complete(call)) {
            dispatch_message(call);
        }
    }
}

void gb_grpc_input_end(struct gb_grpc_call *call)
{
    if (call->finished) {
        return;
    }
    if (is_complete(call)) {
        dispatch_message(call);
    } else if (call->prefix_len > 0 || call->requests == 0) {
        gb_grpc_finish(call, GB_RPC_INTERNAL, "the request is missing or cut short");
    } else if (call->on_end != NULL) {
        call->on_end(call);
    }
}
