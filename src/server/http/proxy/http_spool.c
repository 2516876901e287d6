/*
 * Moves the rest of a slow client's response to the spool (docs/adr/0069-slow-clients.md).
 *
 * Problem: A response that moves at its client's pace keeps its source for as long as the client
 * likes. An origin's worker then serves nobody else, and may be killed for taking too long. A cache
 * may evict the object before the client has read it.
 *
 * Method: When the client is slow and its source is at risk, the response's output is diverted to a
 * queue in the spool (http_response.h). Every producer then sees a client that is as fast as the
 * disk, and soon lets go of its source. The client is served from the queue. If it empties the
 * queue, the output goes to the socket again. A source is at risk in two cases:
 *
 * - The transfer from the origin has paused for this client.
 * - The source is the store, which has rewritten a sixteenth of its size since the client was found
 *   slow. A pin lasts until at least a quarter has been rewritten (docs/adr/0032-pins.md). Later
 *   pages of a hit have no pin, so they count as accessed when the client is found slow.
 *
 * A queue that has reached its bound, or finds the spool full, accepts bytes as fast as the client
 * takes them. The producer is then paced by the client again.
 *
 * Invariants: A client that keeps up never has a queue. While there is one, no byte of the body
 * reaches the socket except through it.
 */
#include "server/http/proxy/http_spool.h"

#include <goblin/stats.h>

#include "base/bits.h"
#include "base/macros.h"
#include "server/backend/spool_queue.h"
#include "server/http/proxy/http_origin.h"

/* A client keeps up if it takes this much in each millisecond, about 1 GiB in half a minute. */
#define KEEPING_UP_BYTES (32 * GB_KIB)

/* How long an origin waits for a client whose socket is full, at the first check and later. */
#define FIRST_CHECK_MS 1
#define CHECK_MS       64
#define RETRY_MS       500 /* of a queue that may have lacked memory or space */

#define TURNOVER_SHARE     16u
/* No store writes a sixteenth of its size sooner than in a millisecond for each of these. */
#define STORE_BYTES_PER_MS (64 * GB_MIB)

#define READ_MIN_BYTES (16 * GB_KIB)
#define READ_MAX_BYTES (256 * GB_KIB)

/* ---- when to begin -------------------------------------------------------------------------- */

static int64_t turnover_period_ms(const struct gb_loop *loop)
{
    return (int64_t)gb_max(CHECK_MS, loop->context->disk_bytes / STORE_BYTES_PER_MS);
}

/* Returns the bytes that the store has written. Counting them visits every segment, so the
 * connections of a loop share a recent count. */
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

static bool is_source_at_risk(struct gb_http_conn *conn)
{
    struct gb_origin_follower *follower = conn->request.origin->follower;
    /* A queue could not free the source of so many pages. It would only fetch some that a player,
     * which asks for the rest of a huge file, may never read. */
    if (gb_http_pages_unsent_bytes(conn) >
        gb_origin_options(conn->http->origin)->response_spool_bytes) {
        return false;
    }
    if (follower != NULL && gb_origin_is_held_up(follower)) {
        return true;
    }
    return conn->request.body.range_count > 0 && may_lose_stored_source(conn);
}

static void wake(void *arg)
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
        output->queue = gb_spool_queue_create(loop, max_bytes, 0, wake, conn);
    }
    if (output->queue != NULL) {
        gb_http_resume(conn);
    } else {
        arm_timer(conn,
                  conn->request.origin->follower != NULL ? CHECK_MS : turnover_period_ms(loop));
    }
}

/* Begins to watch a client whose socket is full. A hot object is sent from a copy that stays. */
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

/* Lets go of the transfer and of the stored object, once the producer has ended. */
static void release_source(struct gb_http_conn *conn)
{
    gb_http_body_clean(conn);
    gb_http_origin_leave(conn->request.origin);
    gb_origin_queue_entry_cancel(&conn->request.origin->queue_entry);
    gb_http_pages_clean(conn);
    gb_download_set_source(conn->socket, GB_BUFFER_LIMIT_FROM_SERVER);
}

/* Runs the producer into the queue, unless it has ended. */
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

/* Returns true if the client has emptied the queue and is ready for more, which ends the queue. */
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
