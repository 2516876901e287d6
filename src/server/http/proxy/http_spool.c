/*
 * Moves the rest of a slow client's response to the *spool*, the server's temporary file
 * (docs/adr/0069-slow-clients.md). The proxy's session calls this file whenever a response can
 * continue (http_spool.h).
 *
 * Problem: A response's *producer*, the function that writes its body, reads from a *source*: a
 * transfer from the origin server, or an object in the store. If the response moves at its client's
 * pace, it needs that source for as long as the client likes. A worker of the origin then serves no
 * other client, and may be killed for taking too long. A cache may evict the object before the
 * client has read it.
 *
 * Method: While the client's socket is full, a timer measures the client's speed. When the client
 * is slow and its source is at risk, the producer's output is diverted to a queue in the spool
 * (http_response.h). The producer then sees a client that is as fast as the disk, so it soon
 * finishes and releases its source. The client is served from the queue. If it empties the queue,
 * the output goes to the socket again. A source is at risk in two cases:
 *
 * - The transfer from the origin has paused for this client.
 * - The source is the store, and the store has written a sixteenth of its size since the client was
 *   found slow. The response holds a *pin*, which keeps a value readable until at least a quarter
 *   of the store has been rewritten (docs/adr/0032-pins.md). A large object may be stored as many
 *   *pages*, and the later pages of a hit have no pin. So those pages are marked as accessed when
 *   the client is found slow.
 *
 * A queue that has reached --response-spool, or finds the spool full, accepts bytes only as fast as
 * the client takes them. The producer is then paced by the client again.
 *
 * Invariants: A client that keeps up never has a queue. While a response has a queue, no byte of
 * its body reaches the socket except through the queue.
 */
#include "server/http/proxy/http_spool.h"

#include <goblin/stats.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/spool_queue.h"
#include "server/http/proxy/http_origin.h"

/* A client keeps up if it takes this much in each millisecond, about 1 GiB in half a minute. */
#define KEEPING_UP_BYTES (32 * GB_KIB)

/* The delay before the speed of a client with a full socket is checked: the first time, and later.
 * The origin may be waiting meanwhile. */
#define FIRST_CHECK_MS 1
#define CHECK_MS       64
#define RETRY_MS       500 /* between attempts to fill a queue that lacked memory or space */

/* The *turnover* is the number of bytes that the store has written to its drives. A stored source
 * is at risk once the turnover has grown by 1/TURNOVER_SHARE of the store's size. */
#define TURNOVER_SHARE     16u
/* Writing a sixteenth of a store takes at least a millisecond for each STORE_BYTES_PER_MS of the
 * store's size. That sets how often the turnover must be checked. */
#define STORE_BYTES_PER_MS (64 * GB_MIB)

#define READ_MIN_BYTES (16 * GB_KIB)
#define READ_MAX_BYTES (256 * GB_KIB)

/* ---- when to begin -------------------------------------------------------------------------- */

static int64_t turnover_period_ms(const struct gb_loop *loop)
{
    return (int64_t)gb_max(CHECK_MS, loop->context->disk_bytes / STORE_BYTES_PER_MS);
}

/* Returns the turnover. Computing it visits every segment of the store's log, so the connections of
 * an event loop share a recent result. */
static uint64_t read_turnover(struct gb_http *http)
{
    if (http->loop->now_ms >= http->turnover.expires_ms) {
        struct goblin_stats stats;
        goblin_stats(http->loop->store, &stats);
        http->turnover.bytes = stats.device_write_bytes;
        http->turnover.expires_ms = http->loop->now_ms + turnover_period_ms(http->loop) / 2;
    }
    return http->turnover.bytes;
}

/* Returns whether the store has written so much, since the first call for this response, that the
 * object may soon be evicted. That first call also marks the next pages of a hit as accessed.
 * `first_turnover` holds the turnover plus 1, so that 0 can mean that there was no call yet. */
static bool may_lose_stored_source(struct gb_http_conn *conn)
{
    struct gb_http_spool *spool = &conn->request.origin->spool;
    const uint64_t turnover = 1 + read_turnover(conn->http);
    if (spool->first_turnover == 0) {
        spool->first_turnover = turnover;
        if (conn->request.origin->follower == NULL) {
            gb_http_pages_keep_next(conn,
                                    gb_origin_options(conn->http->origin)->response_spool_bytes);
        }
    }
    return turnover - spool->first_turnover >
           conn->http->loop->context->disk_bytes / TURNOVER_SHARE;
}

/* Applies the two cases at the top of this file. `follower` is the request's handle on a transfer
 * from the origin, and NULL if it has none. */
static bool is_source_at_risk(struct gb_http_conn *conn)
{
    struct gb_origin_follower *follower = conn->request.origin->follower;
    /* If more bytes of pages remain than a queue may hold, a queue could not release the source. It
     * would only fetch pages that may never be read, as when a video player requests the rest of a
     * huge file. */
    if (gb_http_pages_unsent_bytes(conn) >
        gb_origin_options(conn->http->origin)->response_spool_bytes) {
        return false;
    }
    if (follower != NULL && gb_origin_is_held_up(follower)) {
        return true;
    }
    return conn->request.body.range_count > 0 && may_lose_stored_source(conn);
}

static void resume_request(void *arg)
{
    gb_http_resume(arg);
}

static void on_timer(struct gb_deadline *timer);

static void arm_timer(struct gb_http_conn *conn, int64_t delay_ms)
{
    struct gb_loop *loop = conn->http->loop;
    struct gb_http_spool *spool = &conn->request.origin->spool;
    spool->conn = conn;
    spool->since_ms = loop->now_ms;
    spool->bytes_out = conn->request.bytes_out;
    spool->timer.fire = on_timer;
    gb_loop_arm(loop, &spool->timer, loop->now_ms + delay_ms);
}

/* Checks the client's speed since the timer was armed, and creates the queue if it is needed. If
 * the queue exists already, resumes the request so that it tries to fill the queue again. */
static void on_timer(struct gb_deadline *timer)
{
    struct gb_http_spool *spool = GB_CONTAINER_OF(timer, struct gb_http_spool, timer);
    struct gb_http_conn *conn = spool->conn;
    struct gb_http_output *output = &conn->request.output;
    struct gb_loop *loop = conn->http->loop;
    if (output->queue != NULL) {
        gb_http_resume(conn); /* memory or space in the spool may have returned */
        return;
    }
    if (!gb_conn_is_blocked(conn->socket)) {
        return;
    }
    const uint64_t elapsed_ms = (uint64_t)(loop->now_ms - spool->since_ms);
    const bool is_slow = conn->request.bytes_out - spool->bytes_out < elapsed_ms * KEEPING_UP_BYTES;
    if (is_slow && is_source_at_risk(conn)) {
        const uint64_t max_bytes = gb_origin_options(conn->http->origin)->response_spool_bytes;
        output->queue = gb_spool_queue_create(loop, max_bytes, 0, resume_request, conn);
    }
    if (output->queue != NULL) {
        gb_http_resume(conn);
    } else {
        arm_timer(conn,
                  conn->request.origin->follower != NULL ? CHECK_MS : turnover_period_ms(loop));
    }
}

/* Begins to measure the speed of a client whose socket is full. A hot object needs no queue,
 * because it is sent from a copy in RAM that stays valid (http_hot.h). */
static void watch_client(struct gb_http_conn *conn)
{
    if (gb_conn_is_blocked(conn->socket) && !gb_conn_is_closed(conn->socket) &&
        !gb_wheel_is_armed(&conn->request.origin->spool.timer) && conn->request.body.hot == NULL &&
        gb_origin_options(conn->http->origin)->response_spool_bytes > 0) {
        arm_timer(conn, FIRST_CHECK_MS);
    }
}

/* ---- with a queue --------------------------------------------------------------------------- */

/* Sends from the queue until the socket is full, or the next bytes have to be read first. Only as
 * much is read as the socket will take, so a waiting client holds no buffer. */
static void send_queued(struct gb_http_conn *conn)
{
    struct gb_spool_queue *queue = conn->request.output.queue;
    while (gb_spool_queue_len(queue) > 0 && !gb_spool_queue_is_busy(queue)) {
        const bool must_wait = gb_download_await_space(conn->socket, gb_spool_queue_len(queue));
        if (must_wait) {
            break;
        }
        const uint64_t space = gb_download_space(conn->socket, READ_MAX_BYTES);
        const struct goblin_slice bytes =
            gb_spool_queue_peek(queue, gb_min(gb_max(space, READ_MIN_BYTES), READ_MAX_BYTES));
        if (bytes.len == 0) {
            return;
        }
        gb_spool_queue_take(queue, gb_http_response_send_queued(conn, bytes.data, bytes.len));
    }
    if (gb_conn_is_blocked(conn->socket)) {
        gb_spool_queue_release(queue);
    }
}

/* Releases the transfer from the origin and the stored object, once the producer has ended. */
static void release_source(struct gb_http_conn *conn)
{
    gb_http_body_clean(conn);
    gb_http_origin_leave(conn->request.origin);
    gb_origin_queue_entry_cancel(&conn->request.origin->queue_entry);
    gb_http_pages_clean(conn);
    gb_download_set_source(conn->socket, GB_BUFFER_LIMIT_FROM_SERVER);
}

/* Lets the producer append to the queue, unless it has finished or has aborted the response
 * (`is_cut`). Then starts writing the appended bytes to the spool. */
static void fill_queue(struct gb_http_conn *conn)
{
    struct gb_http_spool *spool = &conn->request.origin->spool;
    struct gb_http_output *output = &conn->request.output;
    if (!spool->is_complete && !output->is_cut) {
        spool->is_complete = output->produce(conn);
        if (spool->is_complete || output->is_cut) {
            release_source(conn);
        } else if (!gb_wheel_is_armed(&spool->timer)) {
            arm_timer(conn, RETRY_MS);
        }
    }
    gb_spool_queue_run(output->queue, GB_SPOOL_QUEUE_WRITE_ALL);
}

/* Sends from the queue, and refills it. Returns true if the client has emptied the queue, and
 * either is ready for more or needs no more. The queue is then destroyed. */
static bool serve_from_queue(struct gb_http_conn *conn)
{
    struct gb_http_output *output = &conn->request.output;
    const bool has_ended = conn->request.origin->spool.is_complete || output->is_cut;
    send_queued(conn);
    if (gb_spool_queue_error(output->queue) < 0) {
        gb_conn_abort(conn->socket, GB_CONN_END_broken);
        return false;
    }
    if (gb_spool_queue_len(output->queue) == 0 &&
        (has_ended || !gb_conn_is_blocked(conn->socket))) {
        gb_http_spool_clean(conn);
        return true;
    }
    if (!gb_conn_is_closed(conn->socket)) {
        fill_queue(conn);
    }
    return false;
}

bool gb_http_spool_produce(struct gb_http_conn *conn)
{
    struct gb_http_output *output = &conn->request.output;
    if (output->queue != NULL) {
        const bool is_drained = serve_from_queue(conn);
        if (!is_drained) {
            return false;
        }
    }
    if (output->is_cut) {
        gb_http_abort(conn, output->cut_reason);
        return false;
    }
    if (conn->request.origin->spool.is_complete) {
        return true;
    }
    const bool is_complete = output->produce(conn);
    if (!is_complete) {
        watch_client(conn);
    }
    return is_complete;
}

void gb_http_spool_clean(struct gb_http_conn *conn)
{
    gb_wheel_drop(&conn->http->loop->wheel, &conn->request.origin->spool.timer);
    gb_spool_queue_destroy(conn->request.output.queue);
    conn->request.output.queue = NULL;
}
