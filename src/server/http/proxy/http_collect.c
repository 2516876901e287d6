/*
 * Collects the body of a request before the proxy forwards it, so that the origin server does not
 * wait for a slow client. The bytes wait in a queue that keeps them in RAM or in the *spool*, the
 * server's temporary file (spool_queue.h). The queue reads and writes that file on a worker thread;
 * the client's request is suspended meanwhile, and the queue resumes it.
 *
 * gb_http_collect_begin creates the queue, and gb_http_collect_add appends each piece of the body.
 * Collecting ends with the body, or earlier if the queue is full; the rest then follows at the
 * client's pace. gb_http_collect_send passes the collected bytes to the request's *follower*, its
 * handle on the exchange with the origin (origin.h). Both return true when their stage is finished.
 * http_collect.h has the limits.
 */
#include "server/http/proxy/http_collect.h"

#include "base/bits.h"
#include "server/backend/spool_queue.h"
#include "server/http/proxy/http_origin.h"

/* The limits on the size of a buffer in the queue. A client that pauses keeps its buffer, so a
 * buffer is only as large as the input that has arrived. */
#define BUFFER_MIN_BYTES (32 * GB_KIB)
#define BUFFER_MAX_BYTES (128 * GB_KIB)

static void resume_request(void *arg)
{
    gb_http_resume(arg);
}

/* Returns whether there is enough memory to collect a body. Uploads must leave memory for cache
 * hits, so this tries to reserve the body's memory under the limit that applies to all requests for
 * the origin, and releases it at once. If that fails, the upload is not collected, so that it is
 * refused like those other requests. */
static bool is_memory_available(struct gb_http_conn *conn)
{
    const uint64_t bytes = gb_http_reserved_body_bytes(conn);
    if (!gb_loop_take_reservation(conn->http->loop, bytes, GB_LIMITS_LEVEL_ORIGIN)) {
        return false;
    }
    gb_loop_give_fixed(conn->http->loop, bytes);
    return true;
}

bool gb_http_collect_begin(struct gb_http_conn *conn)
{
    const uint64_t max_bytes = gb_origin_options(conn->http->origin)->request_spool_bytes;
    const uint64_t len = conn->session.unread.bytes;
    if (max_bytes == 0 || !gb_http_has_body(conn) ||
        (len != GB_HTTP_LENGTH_UNKNOWN && len > max_bytes) || !is_memory_available(conn)) {
        return false;
    }
    conn->request.origin->collected = gb_spool_queue_create(
        conn->http->loop, max_bytes, gb_http_reserved_body_bytes(conn), resume_request, conn);
    return conn->request.origin->collected != NULL;
}

static size_t choose_buffer_bytes(const struct gb_http_conn *conn, size_t input_bytes)
{
    const uint64_t bytes = gb_min(gb_max(input_bytes, BUFFER_MIN_BYTES), BUFFER_MAX_BYTES);
    return gb_min(bytes, conn->session.unread.bytes);
}

bool gb_http_collect_add(struct gb_http_conn *conn, struct gb_http_input *input)
{
    struct gb_spool_queue *queue = conn->request.origin->collected;
    if (input->len == 0) {
        return true;
    }
    while (input->len > 0) {
        const size_t buffer_bytes = choose_buffer_bytes(conn, input->len);
        size_t space = gb_spool_queue_space(queue, buffer_bytes);
        if (space == 0) {
            gb_spool_queue_run(queue, GB_SPOOL_QUEUE_WRITE_ALL);
            space = gb_spool_queue_space(queue, buffer_bytes);
        }
        if (space == 0 && !gb_spool_queue_is_busy(queue)) {
            return true; /* the queue is full, and no pending write will make space */
        }
        if (space == 0) {
            gb_http_suspend(conn);
            return false;
        }
        const size_t len = gb_min(space, input->len);
        gb_spool_queue_append(queue, input->data, len);
        input->data += len;
        input->len -= len;
    }
    return false;
}

bool gb_http_collect_send(struct gb_http_conn *conn)
{
    struct gb_http_origin *origin = conn->request.origin;
    struct gb_spool_queue *queue = origin->collected;
    if (queue == NULL) {
        return true;
    }
    while (gb_spool_queue_len(queue) > 0 && gb_origin_takes_body(origin->follower)) {
        if (gb_spool_queue_error(queue) < 0) {
            gb_http_origin_leave(origin);
            (void)gb_http_respond_error(conn, gb_spool_queue_error(queue));
            return false;
        }
        const struct goblin_slice bytes = gb_spool_queue_peek(queue, BUFFER_MAX_BYTES);
        size_t taken = 0;
        if (bytes.len > 0) {
            taken = gb_origin_send(origin->follower, bytes.data, bytes.len);
        }
        if (taken == 0) {
            gb_spool_queue_run(queue, GB_SPOOL_QUEUE_WRITE_NOTHING);
            gb_http_suspend(conn);
            return false;
        }
        gb_spool_queue_take(queue, taken);
    }
    gb_spool_queue_destroy(queue);
    origin->collected = NULL;
    return true;
}

bool gb_http_collect_has_unsent(const struct gb_http_conn *conn)
{
    const struct gb_http_origin *origin = conn->request.origin;
    return origin->collected != NULL ||
           (conn->session.unread.bytes == 0 && origin->follower != NULL &&
            gb_origin_has_unsent_body(origin->follower));
}
