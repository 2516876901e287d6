/*
 * Paces a *download*, the sending of a stored value to a client, so that the value is read from the
 * drive only as fast as the socket takes it. All protocols use it.
 *
 * The caller submits a read *request* to its event loop's store reader, which delivers the value in
 * *chunks*: from a read buffer, or straight from the store's RAM if the bytes are *resident*. A
 * request reads only up to a limit, which this file sets.
 *
 * Problem: A loop has a few read buffers for any number of downloads. A download that keeps a
 * buffer while it waits for its client stops the others. A download that drops what it has read
 * multiplies the drive's work.
 *
 * Method: A download reads only as much as its socket is known to accept, the socket's *capacity*
 * (loop/buffer_limit.h). Each chunk raises the request's limit by the present capacity, so a client
 * that keeps up is served by a single request. For a slower client, the request reaches its limit
 * and ends. The download then waits for the socket, holding only a *pin* that keeps the value
 * readable, and resumes with a new request. Meanwhile the socket's send queue hides the drive's
 * latency.
 *
 * If the drive is the bottleneck, so that reads wait for the reader, a request's limit stops rising
 * after TURN_BYTES. Resumed reads start in the order of their arrival, so the downloads take turns.
 *
 * Chunks can remain unsent all the same: a resident chunk has any length, a read is at least
 * UNIT_BYTES, and the capacity is an estimate. Unsent chunks *vacate* their memory, the scarcest
 * first:
 * - A read buffer is vacated at once. The bytes are copied if the *pool*, the server's memory for
 *   network buffers, has space.
 * - The store's RAM is vacated when nothing has been written for a short time, limits.hold_ms.
 * - A copy in the pool is dropped when the peer has paused.
 *
 * Dropped bytes are read again later.
 *
 * Invariants: A blocked download holds no read buffer when its loop sleeps. Every request delivers
 * at least one byte, and a download waits for space at most once between two writes.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/conn/conn_internal.h"

#define UNIT_BYTES  (16 * GB_KIB) /* the store verifies, and so reads, this much at a time */
#define SHORT_BYTES (64 * GB_KIB) /* fits the first window of a client */
#define TURN_BYTES  GB_MIB
#define AHEAD_BYTES (3 * GB_MIB) /* what a request at full speed reads ahead */

void gb_download_set_source(struct gb_conn *conn, enum gb_buffer_limit_source source)
{
    conn->socket.out.source = (uint8_t)source;
}

void gb_download_prepare(struct goblin_request *request, bool continues)
{
    request->ahead = GB_LOOP_READ_AHEAD;
    request->flags |= GOBLIN_GET_ADAPTIVE | GOBLIN_GET_LIMITED;
    request->flags |= continues ? (unsigned)GOBLIN_GET_CONTINUES : 0;
}

/* Returns the space that the socket has left after `pending` bytes, which are read but not yet
 * written. `left` bytes of the value remain to be read. Asking the kernel costs system calls, so it
 * is done only if the known space is too small for the next read-ahead. */
static uint64_t find_space(struct gb_conn *conn, uint64_t pending, uint64_t left)
{
    uint64_t space = gb_buffer_limit_capacity(&conn->socket);
    if (left > 0 && space < pending + gb_min(left, AHEAD_BYTES) && !gb_conn_is_blocked(conn)) {
        space = gb_buffer_limit_raise_capacity(&conn->socket, pending + gb_min(left, AHEAD_BYTES));
    }
    return space - gb_min(space, pending);
}

/* Lets the request read up to `offset`, but at most TURN_BYTES in all if other reads wait. */
static void read_until(const struct gb_conn *conn, struct goblin_request *request, uint64_t offset)
{
    if (gb_loop_is_reader_crowded(conn->loop)) {
        offset = gb_min(offset, request->offset + TURN_BYTES);
    }
    goblin_read_until(conn->loop->reader, request, offset);
}

void gb_download_submitted(struct gb_conn *conn, struct goblin_request *request, uint64_t pending)
{
    GB_DEV_ASSERT((request->flags & GOBLIN_GET_LIMITED) != 0);
    /* The length of a whole value is not known yet, and most are short. */
    const bool is_short =
        request->length <= SHORT_BYTES && (request->flags & GOBLIN_GET_CONTINUES) == 0;
    const uint64_t space = find_space(conn, pending, is_short ? 0 : request->length);
    read_until(conn, request, request->offset + gb_max(space, UNIT_BYTES));
}

void gb_download_on_chunk(struct gb_conn *conn, struct goblin_request *request,
                          const struct goblin_chunk *chunk, uint64_t pending)
{
    if (chunk->last) {
        return;
    }
    const uint64_t at = chunk->offset + chunk->len;
    const uint64_t rest = chunk->info->size - request->offset;
    const uint64_t len = request->length == 0 ? rest : gb_min(request->length, rest);
    GB_DEV_ASSERT(at < request->offset + len);
    const uint64_t left = request->offset + len - at;
    const bool is_short = len <= SHORT_BYTES && (request->flags & GOBLIN_GET_CONTINUES) == 0;
    read_until(conn, request,
               at + (is_short ? left : find_space(conn, pending + chunk->len, left)));
}

uint64_t gb_download_space(struct gb_conn *conn, uint64_t wanted)
{
    return find_space(conn, 0, wanted);
}

bool gb_download_keeps_up(struct gb_conn *conn, uint64_t pending)
{
    return !gb_loop_is_reader_crowded(conn->loop) &&
           find_space(conn, pending, AHEAD_BYTES) >= TURN_BYTES / 2;
}

bool gb_download_await_space(struct gb_conn *conn, uint64_t left)
{
    if (!gb_conn_is_blocked(conn) && conn->download.waited_bytes_out != conn->bytes_out &&
        find_space(conn, 0, left) < gb_min(left, UNIT_BYTES)) {
        conn->blocked = true;
        gb_conn_watch_blocked(conn);
        gb_conn_mark_dirty(conn); /* to poll for UV_WRITABLE */
    }
    return gb_conn_is_blocked(conn);
}

/* ---- unsent chunks -------------------------------------------------------------------------- */

/* Vacates unsent chunks if the connection has written nothing since the timer was armed. The peer
 * has *paused* if the socket is full and no byte has reached the peer since the timer last fired.
 * Only then are the copies vacated too. */
static void on_timer(struct gb_deadline *timer)
{
    struct gb_conn *conn = GB_CONTAINER_OF(timer, struct gb_conn, download.timer);
    struct gb_download *download = &conn->download;
    if (conn->bytes_out != download->timer_bytes_out) {
        gb_download_watch(conn, download->vacate);
        return;
    }
    const int64_t delivered = gb_conn_delivered(conn);
    const bool has_paused = conn->blocked && delivered == download->timer_delivered;
    download->timer_delivered = delivered;
    if (download->vacate(conn, has_paused ? GB_DOWNLOAD_COPY : GB_DOWNLOAD_RESIDENT) &&
        !has_paused && !conn->closed) {
        gb_loop_arm(conn->loop, timer, conn->loop->now_ms + GB_BUFFER_LIMIT_PERIOD_MS);
    }
}

void gb_download_watch(struct gb_conn *conn, gb_download_vacate_fn vacate)
{
    struct gb_download *download = &conn->download;
    const int64_t at_ms = conn->loop->now_ms + conn->loop->limits->set.hold_ms;
    if (!conn->closed && (!gb_wheel_is_armed(&download->timer) || at_ms < download->timer.at_ms)) {
        download->vacate = vacate;
        download->timer_bytes_out = conn->bytes_out;
        download->timer_delivered = INT64_MIN;
        download->timer.fire = on_timer;
        gb_loop_arm(conn->loop, &download->timer, at_ms);
    }
}

void gb_download_blocked(struct gb_conn *conn, gb_download_vacate_fn vacate)
{
    /* A resident chunk may occupy one of the reader's limited requests. So if other reads are
     * waiting (their circular list is not empty), resident chunks are vacated at once too. */
    const struct gb_waiter *waiters = &conn->loop->reader_queue.head;
    if (vacate(conn, waiters->next != waiters ? GB_DOWNLOAD_RESIDENT : GB_DOWNLOAD_BUFFER)) {
        gb_download_watch(conn, vacate);
    }
}

enum gb_download_action gb_download_choose(const struct gb_conn *conn,
                                           enum gb_download_place vacated,
                                           enum gb_download_place place, uint64_t pending)
{
    if (place > vacated) {
        return GB_DOWNLOAD_KEEP;
    }
    /* Copying a chunk saves a read from the drive only if the chunk is in a read buffer. But the
     * shortest values have no pin with which to read them again, so they are always kept as
     * copies. */
    const uint64_t max_bytes =
        place == GB_DOWNLOAD_BUFFER
            ? gb_max(gb_limits_spare(conn->loop->limits, GB_LIMITS_FOR_SPEED), SHORT_BYTES)
            : GB_CONN_COPY_BYTES;
    if (pending > max_bytes) {
        return GB_DOWNLOAD_DROP;
    }
    return place == GB_DOWNLOAD_COPY ? GB_DOWNLOAD_KEEP : GB_DOWNLOAD_MAKE_COPY;
}
