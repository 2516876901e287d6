/*
 * Reads objects from the store into a connection's output. Each object in progress is a "send".
 *
 * Problem: A pipeline's objects should be read concurrently and without copies, but must be sent in
 * request order. The loop's reader has few buffers, and neither a slow client nor a send that is
 * waiting for earlier ones may keep them.
 *
 * Method: conn->main holds the output that can be written now, and the sends follow it in order.
 * Only the first send writes to `main`, where its large chunks are held instead of copied. Later
 * sends copy their chunks into their `own` lists while memory allows, and otherwise are parked:
 * they stop reading until they are first. Output that the session appends after a send waits in
 * that send's `after` list. When the first send has delivered everything and holds no chunk, its
 * `trailer` and `after` move to `main`, and the next send becomes the first. A read ends where the
 * socket has no more space (conn_download.h), which also parks the send. Once `main` is empty and
 * there is space, it rereads from the first missing byte. A reread uses a pin if there is one; if
 * it finds another version, the connection is aborted.
 *
 * Invariants: All held pieces are in `main` and belong to the first send. Only bytes of the same
 * value follow them, so `main` can be truncated at any held piece. on_body is called once, however
 * often the value is reread. Any callback may close the connection, so the sends of a closed
 * connection are freed only after the stack has unwound to the event loop.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/conn/conn_internal.h"
#include "server/loop/context.h"
#include "server/util/metrics.h"

#define CHUNK_MIN_BYTES 4096u /* except at the two ends of a read */

static bool is_first(const struct gb_send *send)
{
    return send->conn->sends == send;
}

static bool writes_to_main(const struct gb_send *send)
{
    return is_first(send) && send->flow == GB_SEND_STREAMING;
}

/* Ends GB_SEND_BUFFERING, and moves the first send's collected output to `main`. */
static void stop_buffering(struct gb_send *send)
{
    send->flow = GB_SEND_STREAMING;
    if (is_first(send)) {
        gb_conn_splice(&send->conn->main, &send->own);
    }
}

static void end_reread(struct gb_send *send)
{
    if (send->rereading) {
        send->rereading = false;
        gb_loop_end_reread(send->conn->loop);
    }
}

static void leave_queues(struct gb_send *send)
{
    gb_loop_leave(&send->conn->loop->reader_queue, &send->waiter);
    gb_loop_leave(&send->conn->loop->reread_queue, &send->waiter);
}

/* Frees a send that is no longer in its connection's list, and drops its reference. */
static void free_send(struct gb_send *send)
{
    struct gb_conn *conn = send->conn;
    GB_DEV_ASSERT(!send->reading && !send->submitting);
    leave_queues(send);
    free(send->key);
    goblin_unpin(conn->loop->reader, send->pin);
    if (conn->loop->pools->spare_send == NULL) {
        conn->loop->pools->spare_send = send;
    } else {
        free(send);
    }
    gb_account_refund(&conn->account, GB_CONN_SEND_CHARGE);
    gb_conn_unref(conn);
}

static struct gb_send *new_send(struct gb_conn *conn)
{
    struct gb_conn_pools *pools = conn->loop->pools;
    struct gb_send *send = pools->spare_send != NULL ? pools->spare_send : malloc(sizeof(*send));
    pools->spare_send = NULL;
    if (send != NULL && !gb_account_spend(&conn->account, GB_CONN_SEND_CHARGE)) {
        free(send);
        return NULL;
    }
    return send;
}

/* ---- submitting reads ----------------------------------------------------------------------- */

static int on_chunk(void *arg, const struct goblin_chunk *chunk);
static void on_done(void *arg, int result, const struct goblin_info *info);

/* Builds the reader's request, for the first read or for a reread. */
static void fill_request(struct gb_send *send)
{
    const struct gb_send_request *params = &send->params;
    send->request = (struct goblin_request){
        .key = params->key,
        .offset = params->offset,
        .length = params->length,
        .flags = params->flags | GOBLIN_GET_LATER,
        .on_chunk = on_chunk,
        .on_done = on_done,
        .arg = send,
    };
    if (send->head_called) { /* a reread: continue at the first missing byte */
        send->request.offset = send->next_offset;
        send->request.length = send->end_offset - send->next_offset;
        send->request.flags =
            (params->flags & ~(unsigned)GOBLIN_GET_META) | GOBLIN_GET_QUIET | GOBLIN_GET_LATER;
    }
    gb_download_prepare(&send->request, send->head_called);
}

/* Returns the unsent bytes that precede the send's next chunk, as far as they are known. */
static uint64_t bytes_before(const struct gb_send *send)
{
    uint64_t bytes = 0;
    if (!writes_to_main(send)) {
        for (const struct gb_send *at = send->conn->sends; at != NULL && at != send;
             at = at->next) {
            bytes += at->end_offset - at->next_offset;
        }
        return bytes + send->conn->unsent;
    }
    for (const struct gb_piece_out *at = send->conn->main.first; at != NULL; at = at->next) {
        bytes += at->len;
    }
    return bytes;
}

/* A buffered value is read beyond the socket's space, but only into memory that is reserved for it.
 * Many sends would otherwise count on the same spare bytes, and then drop what they have read. */
static void reserve_rest(struct gb_send *send, uint64_t arrived_bytes)
{
    struct gb_conn *conn = send->conn;
    const uint64_t rest = send->end_offset - send->next_offset;
    if (rest <= arrived_bytes ||
        conn->unsent + rest <=
            gb_max(gb_buffer_limit_capacity(&conn->socket), GB_SOCKET_FIRST_BYTES)) {
        return;
    }
    const uint64_t bytes = rest + (rest / CHUNK_MIN_BYTES + 2) * sizeof(struct gb_piece_out);
    if (bytes <= UINT32_MAX &&
        gb_limits_take_spare(conn->loop->limits, bytes, GB_LIMITS_FOR_COPY)) {
        send->reserved_bytes = (uint32_t)bytes;
        goblin_read_until(conn->loop->reader, &send->request, send->end_offset);
    } else if (arrived_bytes > 0 && send->params.withhold_bytes != UINT64_MAX) {
        stop_buffering(send); /* but a suspect's damage may lie within the part that fits */
    }
}

static void release_reserved(struct gb_send *send)
{
    if (send->reserved_bytes > 0) {
        gb_loop_give_bytes(send->conn->loop, send->reserved_bytes);
        send->reserved_bytes = 0;
    }
}

/* Lets the read go on after `chunk`, or after its start if that is NULL. */
static void allow_more(struct gb_send *send, const struct goblin_chunk *chunk)
{
    if (chunk == NULL) {
        gb_download_submitted(send->conn, &send->request, bytes_before(send));
    } else if (!chunk->last) {
        gb_download_on_chunk(send->conn, &send->request, chunk, bytes_before(send));
    }
    if (send->flow == GB_SEND_BUFFERING && is_first(send) && send->reserved_bytes == 0) {
        reserve_rest(send, chunk != NULL ? chunk->len : 0);
    }
}

static void on_reader_available(struct gb_waiter *waiter);

/* Submits the send's read, or queues the send if the reader is full or too many rereads are in
 * progress. The reader's callbacks may run during this call. Returns false if the connection has
 * closed. */
static bool submit_read(struct gb_send *send)
{
    GB_DEV_ASSERT(!send->reading && !send->submitting);
    struct gb_loop *loop = send->conn->loop;
    send->waiter.wake = on_reader_available;
    if (send->head_called) {
        send->rereading = gb_loop_begin_reread(loop, &send->waiter);
        if (!send->rereading) {
            return true;
        }
    }
    fill_request(send);
    send->reading = true;
    send->submitting = true;
    int rc = gb_backend_read_pinned(loop, &send->request, send->pin);
    if (rc == -EAGAIN) {
        send->reading = false;
        end_reread(send);
        gb_metrics_add(loop->metrics, GB_METRICS_waits_request, 1);
        gb_loop_wait(&loop->reader_queue, &send->waiter);
    } else if (rc < 0) {
        on_done(send, rc, NULL);
    } else if (send->reading) {
        allow_more(send, NULL);
        gb_loop_schedule_poll(loop); /* reads the tail later, after the head has been sent */
    }
    send->submitting = false;
    if (send->conn->closed && send->reading) {
        goblin_cancel(loop->reader, &send->request); /* gb_conn_send_close has skipped it */
    }
    return !send->conn->closed;
}

/* Retries the read of a send that was waiting in the reader_queue or reread_queue. */
static void on_reader_available(struct gb_waiter *waiter)
{
    struct gb_send *send = GB_CONTAINER_OF(waiter, struct gb_send, waiter);
    struct gb_conn *conn = send->conn;
    gb_conn_ref(conn);
    if (submit_read(send)) {
        gb_conn_send_advance(conn);
    }
    gb_conn_unref(conn);
}

/* Returns whether the send will never read from the store again. `done` is not enough, because held
 * pieces may still be dropped and reread. */
static bool is_final(const struct gb_send *send)
{
    return send->done && send->holds == 0;
}

/* Copies the caller's key if the send may need it later. Returns false if malloc fails. */
static bool copy_key(struct gb_send *send)
{
    if (is_final(send) || send->key != NULL) {
        return true;
    }
    size_t len = send->params.key.len;
    send->key = malloc(len == 0 ? 1 : len);
    if (send->key == NULL) {
        return false;
    }
    memcpy(send->key, send->params.key.data, len);
    send->params.key.data = send->key;
    return true;
}

void gb_conn_send(struct gb_conn *conn, const struct gb_send_request *request)
{
    struct gb_send *send = conn->closed ? NULL : new_send(conn);
    if (send == NULL) {
        goblin_unpin(conn->loop->reader, request->pin);
        gb_conn_abort(conn, GB_CONN_END_session);
        return;
    }
    /* The send holds one reference to the connection. The second one below covers this call. */
    *send = (struct gb_send){.conn = conn, .params = *request, .pin = request->pin};
    gb_conn_ref(conn);
    if (conn->sends_last == NULL) {
        conn->sends = send;
    } else {
        conn->sends_last->next = send;
    }
    conn->sends_last = send;
    conn->send_count++;
    gb_conn_ref(conn);
    if (submit_read(send)) {
        if (copy_key(send)) {
            gb_conn_send_advance(conn);
        } else {
            gb_conn_abort(conn, GB_CONN_END_session);
        }
    }
    gb_conn_unref(conn);
}

/* ---- the reader's callbacks ----------------------------------------------------------------- */

/* Returns whether a chunk is copied to the output whatever its position. While memory is short, the
 * request's reservation covers only the shortest. */
static bool is_short(const struct gb_conn *conn, const struct goblin_chunk *chunk)
{
    return chunk->len <= GB_CONN_REPLY_BYTES / 2 ||
           (chunk->len <= GB_CONN_COPY_BYTES && !gb_conn_is_short_of_memory(conn));
}

/* Handles the first chunk: computes the byte range, calls on_head, and pins the value if a reread
 * may be needed. Returns false if the session wants no body. */
static bool begin_body(struct gb_send *send, const struct goblin_chunk *chunk, bool copies)
{
    const struct goblin_info *info = chunk->info;
    uint64_t from = gb_min(send->params.offset, info->size);
    uint64_t available = info->size - from;
    send->head_called = true;
    send->version = info->version;
    send->next_offset = from;
    send->end_offset =
        from + (send->params.length == 0 ? available : gb_min(send->params.length, available));
    if (!chunk->last && send->end_offset - from <= send->params.withhold_bytes) {
        send->flow = GB_SEND_BUFFERING;
    }
    if (send->params.on_head(send, GOBLIN_OK, info, chunk->meta) == GB_SEND_NO_BODY) {
        send->end_offset = send->next_offset;
        return false;
    }
    if (!send->conn->closed && send->pin == NULL && (!chunk->last || !copies) &&
        goblin_pin(send->conn->loop->reader, &send->request, &send->pin) < 0) {
        send->pin = NULL; /* reread by key, which works unless the value changes */
    }
    return true;
}

/* Appends a chunk of the first send to `main` without copying it, and returns the result for
 * on_chunk. The flush after the reader's poll writes all chunks that it has delivered in one call.
 * Writes of single chunks keep TCP's window small, and with it the read-ahead. */
static int deliver_held(struct gb_send *send, const struct goblin_chunk *chunk)
{
    GB_DEV_ASSERT(writes_to_main(send));
    struct gb_conn *conn = send->conn;
    if (!gb_conn_put_held(conn, chunk)) {
        gb_conn_abort(conn, GB_CONN_END_session);
        return GOBLIN_CHUNK_STOP;
    }
    send->holds++;
    send->next_offset += chunk->len;
    return GOBLIN_CHUNK_HOLD;
}

/* Adds a chunk to the output by copying or holding it, or parks the send if neither is possible. */
static int on_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_send *send = arg;
    struct gb_conn *conn = send->conn;
    if (conn->closed) {
        return GOBLIN_CHUNK_STOP;
    }
    send->from_disk = send->from_disk || !chunk->resident;
    const bool copies = is_short(conn, chunk);
    if (!send->head_called) {
        if (!begin_body(send, chunk, copies) || conn->closed) {
            return GOBLIN_CHUNK_STOP;
        }
    } else if (chunk->info->version != send->version) {
        gb_conn_abort(conn, GB_CONN_END_changed);
        return GOBLIN_CHUNK_STOP;
    }
    allow_more(send, chunk);
    /* Collect a buffered value until its last chunk arrives or memory runs short. */
    if (send->flow == GB_SEND_BUFFERING && is_first(send)) {
        if ((send->reserved_bytes > 0 || !chunk->last) && gb_conn_put_copy(send, chunk)) {
            send->next_offset += chunk->len;
            return GOBLIN_CHUNK_DONE;
        }
        release_reserved(send);
        stop_buffering(send);
    }
    if (copies) {
        gb_conn_put(conn, is_first(send) ? &conn->main : &send->own, chunk->data, chunk->len);
        send->next_offset += chunk->len;
        return conn->closed ? GOBLIN_CHUNK_STOP : GOBLIN_CHUNK_DONE;
    }
    if (is_first(send)) {
        return deliver_held(send, chunk);
    }
    /* Only the first send may hold reader buffers: if waiting sends held them, the sends ahead
     * could be left without any. Copy the chunk if that is affordable, and otherwise park. */
    if (!(conn->blocked && chunk->resident) &&
        gb_download_choose(conn, GB_DOWNLOAD_BUFFER, GB_DOWNLOAD_BUFFER,
                           conn->unsent + chunk->len) == GB_DOWNLOAD_MAKE_COPY &&
        gb_conn_put_copy(send, chunk)) {
        send->next_offset += chunk->len;
        return GOBLIN_CHUNK_DONE;
    }
    send->parked = true;
    return GOBLIN_CHUNK_STOP;
}

/* Marks the send as fully delivered, and calls on_body the first time. */
static void complete_send(struct gb_send *send)
{
    GB_DEV_ASSERT(send->head_called);
    send->done = true;
    stop_buffering(send);
    if (!send->body_called) {
        send->body_called = true;
        if (send->params.on_body != NULL) {
            send->params.on_body(send, !send->from_disk);
        }
    }
}

/* Completes a send without a body, after reporting the miss or error to on_head. */
static void complete_without_body(struct gb_send *send, int result)
{
    send->head_called = true;
    (void)send->params.on_head(send, result, NULL, (struct goblin_slice){});
    if (!send->conn->closed) {
        complete_send(send);
    }
}

/* Handles the end of one read request. Depending on how far the send has got, it completes, waits
 * to read more, or fails. */
static void on_done(void *arg, int result, const struct goblin_info *info)
{
    (void)info;
    struct gb_send *send = arg;
    struct gb_conn *conn = send->conn;
    send->reading = false;
    release_reserved(send);
    gb_loop_request_ended(conn->loop);
    end_reread(send);
    if (conn->closed) {
        return;
    }
    gb_conn_ref(conn);
    if (!send->head_called) {
        complete_without_body(send, result);
    } else if (send->parked) {
        gb_conn_mark_dirty(conn); /* gb_conn_send_advance resumes it later */
    } else if (send->next_offset == send->end_offset) {
        complete_send(send);
    } else if (result == GOBLIN_OK) { /* the read has reached its limit */
        send->parked = true;
        gb_conn_mark_dirty(conn);
    } else if (result == GOBLIN_MISS) {
        /* The object disappeared before a reread. */
        gb_conn_abort(conn, GB_CONN_END_changed);
    } else if (send->flow == GB_SEND_BUFFERING) {
        /* The read failed before anything was sent, so an error can replace the response. */
        (void)gb_conn_drop_pieces(conn, &send->own);
        complete_without_body(send, result);
    } else {
        /* Part of the value is already in the output. Have the next read of this key verify it
         * first. */
        gb_suspects_add(conn->loop->context->suspects, send->params.key, send->next_offset);
        gb_conn_abort(conn, GB_CONN_END_broken);
    }
    /* During a submit or a flush, the caller advances the sends itself. */
    if (!conn->closed && !send->submitting && send->done && !conn->flushing) {
        gb_conn_send_advance(conn);
        if (!conn->in_iteration) {
            gb_conn_mark_dirty(conn);
        }
    }
    gb_conn_unref(conn);
}

/* ---- keeping request order ------------------------------------------------------------------ */

/* Removes the completed first send, and moves the output that follows it to `main`. */
static void pop_first_send(struct gb_conn *conn)
{
    struct gb_send *send = conn->sends;
    GB_DEV_ASSERT(conn->send_count > 0 && is_final(send));
    GB_DEV_ASSERT(send->own.first == NULL && send->trailer.first == NULL);
    conn->sends = send->next;
    if (conn->sends == NULL) {
        conn->sends_last = NULL;
    }
    conn->send_count--;
    if (conn->awaited == send) {
        conn->awaited = NULL;
    }
    gb_conn_splice(&conn->main, &send->after);
    if (conn->sends != NULL && conn->sends->flow == GB_SEND_STREAMING) {
        gb_conn_splice(&conn->main, &conn->sends->own);
    }
    free_send(send);
    if (!conn->in_iteration) {
        gb_conn_mark_dirty(conn);
    }
}

void gb_conn_send_advance(struct gb_conn *conn)
{
    gb_conn_ref(conn);
    while (!conn->closed && conn->sends != NULL && !conn->sends->submitting) {
        struct gb_send *send = conn->sends;
        if (send->parked && !send->reading && conn->main.first == NULL &&
            !gb_download_await_space(conn, send->end_offset - send->next_offset)) {
            send->parked = false;
            gb_metrics_add(conn->loop->metrics, GB_METRICS_sends_resumed, 1);
            if (!submit_read(send)) {
                break;
            }
        }
        if (!is_final(send)) {
            break;
        }
        gb_conn_splice(&conn->main, &send->trailer);
        if (send->params.on_sent != NULL) {
            send->params.on_sent(send);
        }
        if (!conn->closed) {
            pop_first_send(conn);
        }
    }
    gb_conn_unref(conn);
}

bool gb_conn_send_should_coalesce(const struct gb_conn *conn)
{
    const struct gb_send *send = conn->sends;
    return send != NULL && send->params.continues && send->reading && !send->head_called &&
           conn->unsent < GB_CONN_COALESCE_BYTES && !gb_conn_tls_is_unsent(conn);
}

void gb_conn_send_hold_released(struct gb_conn *conn)
{
    struct gb_send *send = conn->sends;
    GB_ASSERT(send != NULL && send->holds > 0);
    send->holds--;
}

void gb_conn_send_dropped(struct gb_conn *conn, uint64_t offset)
{
    struct gb_send *send = conn->sends;
    GB_DEV_ASSERT(offset <= send->next_offset);
    send->next_offset = offset;
    send->done = false;
    /* Stop reading ahead for this client, unless the send is already parked or queued. */
    if (!send->parked && send->waiter.next == NULL) {
        send->parked = true;
        if (send->reading) {
            goblin_cancel(conn->loop->reader, &send->request);
        }
    }
    gb_conn_mark_dirty(conn);
}

/* Cancels all sends of a closed connection, and drops their output. */
void gb_conn_send_close(struct gb_conn *conn)
{
    conn->closed_sends = conn->sends;
    (void)gb_conn_drop_pieces(conn, &conn->main); /* first: held pieces refer to conn->sends */
    conn->sends = conn->sends_last = conn->awaited = NULL;
    conn->send_count = 0;
    for (struct gb_send *send = conn->closed_sends; send != NULL; send = send->next) {
        (void)gb_conn_drop_pieces(conn, &send->own);
        (void)gb_conn_drop_pieces(conn, &send->trailer);
        (void)gb_conn_drop_pieces(conn, &send->after);
        leave_queues(send);
        if (send->reading && !send->submitting) {
            goblin_cancel(conn->loop->reader, &send->request);
        }
    }
}

void gb_conn_send_free_closed(struct gb_conn *conn)
{
    while (conn->closed_sends != NULL) {
        struct gb_send *send = conn->closed_sends;
        conn->closed_sends = send->next;
        free_send(send);
    }
}

/* ---- functions for sessions ----------------------------------------------------------------- */

static bool has_key(const struct gb_send *send, struct goblin_slice key)
{
    return send->params.key.len == key.len && memcmp(send->params.key.data, key.data, key.len) == 0;
}

/* Sends finish in order, so it is enough to wait for the last one that matches. */
bool gb_conn_await_sends(struct gb_conn *conn, struct goblin_slice key)
{
    for (struct gb_send *send = conn->sends; send != NULL; send = send->next) {
        if (!is_final(send) && (key.len == 0 || has_key(send, key))) {
            conn->awaited = send;
        }
    }
    return conn->awaited != NULL;
}

bool gb_conn_is_sending(const struct gb_conn *conn, struct goblin_slice key)
{
    for (const struct gb_send *send = conn->sends; send != NULL; send = send->next) {
        if (!is_final(send) && has_key(send, key)) {
            return true;
        }
    }
    return false;
}

struct gb_send *gb_conn_last_send(const struct gb_conn *conn)
{
    return conn->sends_last;
}

struct gb_conn *gb_send_conn(const struct gb_send *send)
{
    return send->conn;
}

struct goblin_slice gb_send_key(const struct gb_send *send)
{
    return send->params.key;
}

uint64_t *gb_send_tag(struct gb_send *send)
{
    return send->params.tag;
}

void gb_send_append(struct gb_send *send, const void *data, size_t len)
{
    struct gb_conn *conn = send->conn;
    if (conn->closed) {
        return;
    }
    struct gb_pieces *to = &send->own;
    if (writes_to_main(send)) {
        to = send->holds > 0 ? &send->trailer : &conn->main;
    }
    gb_conn_put(conn, to, data, len);
}
