/*
 * An object's bytes, or parts of it, as the client takes them.
 *
 * The reader brings chunks, which are held where they are until the socket has taken them.
 * A client that takes nothing for limits.hold_ms must not keep them: what
 * it has not taken is dropped, unless it is short, and read again in small windows when it takes
 * more. On a wary loop (loop.h) that happens as soon as its socket is full. A pin keeps the value
 * readable whatever becomes of its key; if the pin has lost it, the connection is closed: half of
 * one and half of another is no answer.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/rng.h"
#include "proto/http/http_meta.h"
#include "server/conn/conn.h"
#include "server/http/object/http_hot.h"
#include "server/http/object/http_object.h"
#include "server/loop/context.h"

#define WINDOW_LEAST (64 * GB_KIB)
#define WINDOW_MOST  (8 * GB_MIB)

static struct gb_http_conn *conn_of(struct gb_http_body *body)
{
    struct gb_http_request *request =
        (struct gb_http_request *)(void *)((char *)body - offsetof(struct gb_http_request, body));
    return (struct gb_http_conn *)(void *)((char *)request -
                                           offsetof(struct gb_http_conn, request));
}

static uint64_t range_end(const struct gb_http_body *body)
{
    return body->ranges[body->range].first + body->ranges[body->range].len;
}

/* ---- parts --------------------------------------------------------------------------------- */

static void put_part_head(struct gb_http_body *body)
{
    const struct gb_http_range *range = &body->ranges[body->range];
    int len = snprintf(body->text, sizeof(body->text),
                       "\r\n--%s\r\nContent-Type: %s\r\nContent-Range: bytes %" PRIu64 "-%" PRIu64
                       "/%" PRIu64 "\r\n\r\n",
                       body->boundary, body->type, range->first, range->first + range->len - 1,
                       body->size);
    GB_ASSERT(len > 0 && (size_t)len < sizeof(body->text));
    body->text_len = (size_t)len;
}

static void put_end(struct gb_http_body *body)
{
    int len = snprintf(body->text, sizeof(body->text), "\r\n--%s--\r\n", body->boundary);
    body->text_len = (size_t)len;
}

static void begin_range(struct gb_http_body *body)
{
    body->at = body->gone = body->ranges[body->range].first;
    if (body->multipart) {
        put_part_head(body);
    }
}

uint64_t gb_http_body_length(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    uint64_t sum = 0;
    for (body->range = 0; body->range < body->range_count; body->range++) {
        sum += body->ranges[body->range].len;
        if (body->multipart) {
            put_part_head(body);
            sum += body->text_len;
        }
    }
    if (body->multipart) {
        put_end(body);
        sum += body->text_len;
    }
    body->range = 0;
    if (body->multipart) {
        put_part_head(body);
    }
    return sum;
}

static void name_boundary(struct gb_http_conn *conn)
{
    uint64_t state = gb_clock_ns() ^ conn->request.body.version;
    uint64_t a = gb_rng_split(&state) ^ (uintptr_t)conn;
    uint64_t b = gb_rng_split(&state);
    (void)snprintf(conn->request.body.boundary, sizeof(conn->request.body.boundary),
                   "%016" PRIx64 "%016" PRIx64, gb_rng_mix(a), b);
}

/* ---- chunks -------------------------------------------------------------------------------- */

static void free_chunk(struct gb_http_conn *conn, struct gb_http_chunk *chunk)
{
    struct gb_loop *loop = conn->http->loop;
    if (chunk->copy != NULL) {
        free(chunk->copy);
        gb_loop_give_bytes(loop, chunk->charge);
    } else {
        goblin_release(loop->reader, chunk->hold);
        gb_loop_touch_reader(loop);
    }
}

static void drop_first(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_http_chunk chunk = body->chunks[body->first];
    body->first = (body->first + 1) % GB_HTTP_HELD_MAX;
    body->count--;
    free_chunk(conn, &chunk);
}

static struct gb_http_chunk *add_chunk(struct gb_http_body *body, const struct goblin_chunk *chunk)
{
    struct gb_http_chunk *at = &body->chunks[(body->first + body->count) % GB_HTTP_HELD_MAX];
    *at = (struct gb_http_chunk){
        .data = chunk->data, .len = chunk->len, .offset = chunk->offset, .hold = chunk->hold};
    body->count++;
    return at;
}

static bool copy_chunk(struct gb_loop *loop, struct gb_http_chunk *chunk, size_t len)
{
    if (!gb_limits_take_spare(loop->limits, len, GB_LIMITS_FOR_COPY)) {
        return false;
    }
    unsigned char *copy = malloc(len);
    if (copy == NULL) {
        gb_loop_give_bytes(loop, len);
        return false;
    }
    memcpy(copy, chunk->data, len);
    chunk->data = chunk->copy = copy;
    chunk->len = len;
    chunk->charge = len;
    return true;
}

static bool copy_first(struct gb_http_conn *conn)
{
    struct gb_http_chunk *first = &conn->request.body.chunks[conn->request.body.first];
    struct gb_loop *loop = conn->http->loop;
    if (first->copy == NULL && copy_chunk(loop, first, first->len)) {
        goblin_release(loop->reader, first->hold);
        gb_loop_touch_reader(loop);
    }
    return first->copy != NULL;
}

/* The client was too slow: nothing of it stays in the reader's buffers. */
static void park(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    if (body->active != NULL) {
        body->parking = true;
        goblin_cancel(loop->reader, body->active);
    }
    uint64_t kept = body->gone;
    struct gb_http_chunk *first = &body->chunks[body->first];
    if (first->copy == NULL && first->len <= GB_LIMITS_LEAST_BYTES) {
        (void)copy_first(conn);
        gb_metrics_add(loop->metrics, GB_METRICS_holds_copied, first->copy != NULL);
    }
    size_t keep = first->copy != NULL ? 1 : 0;
    kept += keep == 1 ? first->len : 0;
    while (body->count > keep) {
        struct gb_http_chunk *last =
            &body->chunks[(body->first + body->count - 1) % GB_HTTP_HELD_MAX];
        body->count--;
        free_chunk(conn, last);
        gb_metrics_add(loop->metrics, GB_METRICS_holds_dropped, 1);
    }
    gb_loop_touch_reader(loop);
    body->at = kept;
    body->window = WINDOW_LEAST;
}

static bool keeps_up(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    if (body->gone != body->seen_gone) {
        body->seen_gone = body->gone;
        return true;
    }
    int64_t acked = gb_conn_delivered(conn->socket);
    bool moves = acked - body->seen_acked >= GB_HTTP_BLOCK_BYTES;
    body->seen_acked = acked;
    return moves;
}

static void hold_fired(struct gb_deadline *deadline)
{
    struct gb_http_body *body =
        (struct gb_http_body *)(void *)((char *)deadline - offsetof(struct gb_http_body, hold));
    struct gb_http_conn *conn = conn_of(body);
    struct gb_loop *loop = conn->http->loop;
    if (body->fixed) {
        return;
    }
    if (body->count == 0) {
        if (body->window > 0 && gb_conn_is_blocked(conn->socket)) {
            gb_loop_note_slow(loop);
        }
    } else if (keeps_up(conn)) {
        gb_loop_arm(loop, &body->hold, loop->now_ms + loop->limits->set.hold_ms);
    } else {
        gb_loop_note_slow(loop);
        park(conn);
    }
}

/* ---- reading ------------------------------------------------------------------------------- */

int gb_http_body_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    if (conn->request.abandoned || body->parking) {
        return GOBLIN_CHUNK_STOP;
    }
    if (chunk->info->version != body->version) {
        body->fault = -ESTALE;
        return GOBLIN_CHUNK_STOP;
    }
    bool only = chunk->last && !body->multipart;
    body->fixed = only && chunk->resident && body->pin == NULL && body->count == 0;
    bool all = body->fixed || (only && chunk->len <= GB_HTTP_COPY_BYTES);
    if (body->pin == NULL && !all && goblin_pin(loop->reader, body->active, &body->pin) < 0) {
        body->pin = NULL; /* read again by key, which does unless the value changes */
    }
    if (body->count == GB_HTTP_HELD_MAX) {
        body->parking = true; /* read on when these have gone */
        return GOBLIN_CHUNK_STOP;
    }
    body->at = chunk->offset + chunk->len;
    body->from_disk = body->from_disk || !chunk->resident;
    gb_http_resume(conn);
    if (chunk->len == 0) {
        return GOBLIN_CHUNK_DONE;
    }
    struct gb_http_chunk *at = add_chunk(body, chunk);
    if (chunk->len <= GB_HTTP_COPY_BYTES && copy_chunk(loop, at, chunk->len)) {
        return GOBLIN_CHUNK_DONE;
    }
    if (!body->fixed && !gb_wheel_is_armed(&body->hold)) {
        body->hold.fire = hold_fired;
        body->seen_gone = body->gone;
        gb_loop_arm(loop, &body->hold, loop->now_ms + loop->limits->set.hold_ms);
    }
    return GOBLIN_CHUNK_HOLD;
}

/* For the look too, which has told of what it found. */
void gb_http_body_done(void *arg, int result, const struct goblin_info *info)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_body *body = &conn->request.body;
    (void)info;
    body->active = NULL;
    if (body->parking) {
        body->parking = false;
    } else if (result != GOBLIN_OK && body->fault == 0) {
        body->fault = result == GOBLIN_MISS ? -ESTALE : result;
        if (gb_backend_classify_read(result) != GB_READ_FAILURE_OTHER) {
            const struct goblin_slice key = {conn->request.key, conn->request.key_len};
            gb_suspects_add(conn->http->loop->context->suspects, key, body->at);
        }
    }
}

static void end_reread(struct gb_http_conn *conn)
{
    if (conn->request.body.rereading) {
        conn->request.body.rereading = false;
        gb_loop_end_reread(conn->http->loop);
    }
}

static void read_done(void *arg, int result, const struct goblin_info *info)
{
    struct gb_http_conn *conn = arg;
    gb_loop_request_ended(conn->http->loop);
    end_reread(conn);
    gb_http_body_done(conn, result, info);
    gb_http_end_operation(conn);
}

static void submit(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    uint64_t len = range_end(body) - body->at;
    if (body->window > 0) {
        body->rereading = gb_loop_begin_reread(loop, &body->waiter);
        if (!body->rereading) {
            body->waiting = true;
            return;
        }
        gb_metrics_add(loop->metrics, GB_METRICS_sends_resumed, 1);
        len = gb_min(len, body->window);
        body->window = gb_min(body->window * 2, WINDOW_MOST);
    }
    body->request = (struct goblin_request){
        .key = body->key,
        .offset = body->at,
        .length = len,
        .flags = GOBLIN_GET_LATER | (body->multipart ? (unsigned)GOBLIN_GET_PIN : 0),
        .ahead = GB_HTTP_AHEAD,
        .on_chunk = gb_http_body_chunk,
        .on_done = read_done,
        .arg = conn,
    };
    body->active = &body->request;
    gb_http_ref(conn);
    int rc = body->pin != NULL ? goblin_submit_pinned(loop->reader, &body->request, body->pin)
                               : gb_backend_read(loop, &body->request);
    if (rc == GOBLIN_OK) {
        gb_loop_touch_reader(loop);
        return;
    }
    body->active = NULL;
    end_reread(conn);
    gb_http_unref(conn);
    if (rc == -EAGAIN) {
        body->waiting = true;
        gb_metrics_add(loop->metrics, GB_METRICS_waits_request, 1);
        gb_loop_wait(&loop->request_line, &body->waiter);
        return;
    }
    body->fault = rc;
}

static void woken(struct gb_waiter *waiter)
{
    struct gb_http_body *body =
        (struct gb_http_body *)(void *)((char *)waiter - offsetof(struct gb_http_body, waiter));
    struct gb_http_conn *conn = conn_of(body);
    body->waiting = false;
    submit(conn);
    if (!body->waiting) {
        gb_http_resume(conn);
    }
}

void gb_http_body_read(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    if (body->active == NULL && !body->waiting && body->count == 0 && body->fault == 0 &&
        body->range < body->range_count && body->at < range_end(body)) {
        submit(conn);
    }
}

int gb_http_body_init(struct gb_http_conn *conn, const struct gb_http_range *ranges, size_t count,
                      const char *type)
{
    struct gb_http_body *body = &conn->request.body;
    const struct gb_http_object *object = &conn->request.look.object;
    body->ranges = malloc(count * sizeof(*ranges));
    if (body->ranges == NULL) {
        return -ENOMEM;
    }
    memcpy(body->ranges, ranges, count * sizeof(*ranges));
    body->key = (struct goblin_slice){conn->request.key, conn->request.key_len};
    body->range_count = count;
    body->version = object->info.version;
    body->size = object->info.size;
    body->waiter.wake = woken;
    body->multipart = count > 1;
    if (body->multipart) {
        (void)snprintf(body->type, sizeof(body->type), "%s", type);
        name_boundary(conn);
    }
    if (body->at == 0) { /* else the look has brought bytes of the only range already */
        begin_range(body);
    }
    return GOBLIN_OK;
}

/* ---- going out ----------------------------------------------------------------------------- */

void gb_http_body_use_hot_copy(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    const struct gb_http_hot_value value = {
        .key = body->key,
        .version = body->version,
        .size = body->size,
    };
    if (body->fixed && !conn->listener->tls && body->ranges[0].len >= GB_HTTP_HOT_LEAST_BYTES) {
        body->hot = gb_http_hot_acquire(conn->http->hot, &value);
    }
    if (body->hot != NULL) {
        drop_first(conn);
    }
}

static bool send_hot_copy(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    size_t taken =
        gb_conn_write_file(conn->socket, body->hot->fd, body->gone, range_end(body) - body->gone);
    body->gone += taken;
    conn->request.bytes_out += taken;
    return body->gone == range_end(body);
}

/* Returns how many bytes were taken. A short end is queued, so that a pipeline shares a write. */
static size_t write_chunks(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    const struct gb_http_chunk *first = &body->chunks[body->first];
    if (conn->request.output.framing == GB_HTTP_FRAMING_CHUNKS ||
        (!body->multipart && range_end(body) - body->gone <= GB_HTTP_COPY_BYTES)) {
        size_t len = gb_http_response_room(conn, first->len);
        gb_http_response_write(conn, first->data, len);
        return len;
    }
    struct iovec parts[GB_HTTP_HELD_MAX];
    for (size_t i = 0; i < body->count; i++) {
        const struct gb_http_chunk *chunk = &body->chunks[(body->first + i) % GB_HTTP_HELD_MAX];
        parts[i] = (struct iovec){(void *)(uintptr_t)chunk->data, chunk->len};
    }
    size_t taken = gb_conn_write(conn->socket, parts, body->count);
    conn->request.bytes_out += taken;
    return taken;
}

static void consume(struct gb_http_conn *conn, size_t len)
{
    struct gb_http_body *body = &conn->request.body;
    body->gone += len;
    while (len > 0) {
        struct gb_http_chunk *chunk = &body->chunks[body->first];
        size_t part = gb_min(len, chunk->len);
        chunk->data += part;
        chunk->len -= part;
        len -= part;
        if (chunk->len == 0) {
            drop_first(conn);
        }
    }
}

/* False: it waits for the socket or the reader, or has failed. */
static bool send_range(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    while (body->gone < range_end(body)) {
        if (gb_conn_is_blocked(conn->socket)) {
            if (body->count > 0 && !body->fixed && gb_loop_is_wary(conn->http->loop)) {
                park(conn);
            }
            return false;
        }
        gb_http_body_read(conn);
        if (body->count == 0) {
            return false;
        }
        consume(conn, write_chunks(conn));
    }
    return true;
}

static void send_text(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    gb_http_response_write(conn, body->text, body->text_len);
    body->text_len = 0;
}

bool gb_http_body_send(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    if (body->hot != NULL) {
        return send_hot_copy(conn);
    }
    while (body->range < body->range_count) {
        send_text(conn);
        if (!send_range(conn)) {
            return false;
        }
        if (++body->range < body->range_count) {
            begin_range(body);
        } else if (body->multipart) {
            put_end(body);
            send_text(conn);
        }
    }
    return true;
}

bool gb_http_body_produce(struct gb_http_conn *conn)
{
    const struct gb_http_body *body = &conn->request.body;
    bool complete = gb_http_body_send(conn);
    if (!complete && body->count == 0 && body->fault != 0 &&
        (conn->request.origin == NULL || !conn->http->hooks->fetch_rest(conn))) {
        gb_http_cut(conn, body->fault == -ESTALE ? GB_CONN_END_changed : GB_CONN_END_broken);
    }
    return complete;
}

void gb_http_body_drop(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    while (body->count > 0) {
        drop_first(conn);
    }
    goblin_unpin(conn->http->loop->reader, body->pin);
    body->pin = NULL;
    free(body->ranges);
    body->ranges = NULL;
    body->range_count = body->range = 0;
    body->at = body->gone = 0;
    body->fault = 0;
    body->text_len = 0;
    body->fixed = false;
}

void gb_http_body_clean(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    gb_wheel_drop(&loop->wheel, &body->hold);
    gb_loop_leave(&loop->request_line, &body->waiter);
    gb_loop_leave(&loop->reread_line, &body->waiter);
    gb_http_hot_release(&body->hot);
    body->waiting = false;
    while (body->count > 0) {
        drop_first(conn);
    }
    goblin_unpin(loop->reader, body->pin);
    body->pin = NULL;
    if (body->active != NULL) {
        body->parking = true; /* nobody wants to hear how it ended */
        goblin_cancel(loop->reader, body->active);
    }
}
