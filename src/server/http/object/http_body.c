/*
 * Sends an object's value, or ranges of it, as a response body at the client's pace.
 *
 * Problem: The body is sent directly from the reader's memory, to avoid a copy. All connections of
 * the loop share that memory, so a slow client must not occupy it for long. The key may also be
 * overwritten before the response is complete.
 *
 * Method: The reader delivers chunks, which are held in a ring until the socket has accepted them.
 * It reads only as far as the socket has space, and the rest is reread when there is more.
 * conn_download.c decides that, and which of the chunks that stay unsent are copied or
 * dropped. A pin keeps the value readable for those reads, whatever happens to its key. A hot
 * object bypasses all this, and is sent from a memory file (http_hot.h).
 *
 * An object in pages is read page by page, each with a pin of its own. While the client keeps up,
 * the next page is requested before the chunks of the last one are sent.
 *
 * Invariants: The ring holds the bytes from send_offset to read_offset, in order. At most one read
 * is pending. All bytes of a response come from one version of the object. If that version can no
 * longer be read, even through the pin, the connection is closed unless the origin can supply the
 * remainder.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/macros.h"
#include "base/rng.h"
#include "proto/http/http_meta.h"
#include "server/conn/conn.h"
#include "server/http/object/http_hot.h"
#include "server/http/object/http_object.h"
#include "server/loop/context.h"

/* Keeping a resident body saves its pin, but occupies one of the reader's 16 or more requests. */
#define KEPT_BODIES_MAX 8u

/* The length of a read for a response that goes to the spool, whose socket has no space. */
#define QUEUE_READ_BYTES (256 * GB_KIB)

static struct gb_http_conn *conn_of(struct gb_http_body *body)
{
    struct gb_http_request *request = GB_CONTAINER_OF(body, struct gb_http_request, body);
    return GB_CONTAINER_OF(request, struct gb_http_conn, request);
}

static uint64_t range_end(const struct gb_http_body *body)
{
    return body->ranges[body->range].first + body->ranges[body->range].len;
}

/* ---- multipart framing ---------------------------------------------------------------------- */

/* Formats the boundary and headers that precede the current range into body->text. */
static void format_part_header(struct gb_http_body *body)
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

/* Formats the closing boundary into body->text. */
static void format_closing_boundary(struct gb_http_body *body)
{
    int len = snprintf(body->text, sizeof(body->text), "\r\n--%s--\r\n", body->boundary);
    body->text_len = (size_t)len;
}

static void begin_range(struct gb_http_body *body)
{
    body->read_offset = body->send_offset = body->ranges[body->range].first;
    if (body->multipart) {
        format_part_header(body);
    }
}

/* Measures the multipart framing by formatting it, and then restores the state for the first
 * range. */
uint64_t gb_http_body_length(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    uint64_t total = 0;
    for (body->range = 0; body->range < body->range_count; body->range++) {
        total += body->ranges[body->range].len;
        if (body->multipart) {
            format_part_header(body);
            total += body->text_len;
        }
    }
    if (body->multipart) {
        format_closing_boundary(body);
        total += body->text_len;
    }
    body->range = 0;
    if (body->multipart) {
        format_part_header(body);
    }
    return total;
}

/* Generates a random multipart boundary. */
static void generate_boundary(struct gb_http_conn *conn)
{
    uint64_t state = gb_clock_ns() ^ conn->request.body.source.version;
    uint64_t a = gb_rng_split(&state) ^ (uintptr_t)conn;
    uint64_t b = gb_rng_split(&state);
    (void)snprintf(conn->request.body.boundary, sizeof(conn->request.body.boundary),
                   "%016" PRIx64 "%016" PRIx64, gb_rng_mix(a), b);
}

/* ---- chunks -------------------------------------------------------------------------------- */

/* Frees a chunk's copy, or returns its held memory to the reader. */
static void free_chunk(struct gb_http_conn *conn, struct gb_http_chunk *chunk)
{
    struct gb_loop *loop = conn->http->loop;
    if (chunk->copy != NULL) {
        free(chunk->copy);
        gb_loop_give_bytes(loop, chunk->charge);
    } else {
        goblin_release(loop->reader, chunk->hold);
        gb_loop_schedule_poll(loop);
    }
}

static void set_residence(struct gb_http_conn *conn, enum gb_http_residence residence)
{
    if (conn->request.body.residence == GB_HTTP_WHOLE_KEPT) {
        conn->http->kept_bodies--;
    }
    if (residence == GB_HTTP_WHOLE_KEPT) {
        conn->http->kept_bodies++;
    }
    conn->request.body.residence = residence;
}

static void drop_first(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_http_chunk chunk = body->chunks[body->first];
    body->first = (body->first + 1) % GB_HTTP_HELD_MAX;
    body->count--;
    free_chunk(conn, &chunk);
    set_residence(conn, GB_HTTP_IN_PARTS);
}

/* Appends the reader's chunk to the ring, which must have a free slot, and returns the new
 * entry. */
static struct gb_http_chunk *add_chunk(struct gb_http_body *body, const struct goblin_chunk *chunk)
{
    struct gb_http_chunk *entry = &body->chunks[(body->first + body->count) % GB_HTTP_HELD_MAX];
    *entry = (struct gb_http_chunk){
        .data = chunk->data,
        .len = chunk->len,
        .hold = chunk->hold,
        .place = chunk->resident ? GB_DOWNLOAD_RESIDENT : GB_DOWNLOAD_BUFFER,
    };
    body->count++;
    return entry;
}

/* Makes `chunk` point to a private copy of its first `len` bytes. Returns false if memory is short.
 * Does not release the reader's hold. */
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
    chunk->charge = (uint32_t)len;
    chunk->place = GB_DOWNLOAD_COPY;
    return true;
}

/* Drops all but the first `count` chunks, which end at `offset`, and stops reading ahead. */
static void drop_after(struct gb_http_conn *conn, size_t count, uint64_t offset)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    while (body->count > count) {
        body->count--;
        free_chunk(conn, &body->chunks[(body->first + body->count) % GB_HTTP_HELD_MAX]);
        gb_metrics_add(loop->metrics, GB_METRICS_holds_dropped, 1);
    }
    body->read_offset = offset;
    if (body->active != NULL) {
        body->cancelled = true;
        goblin_cancel(loop->reader, body->active);
    }
}

/* A gb_download_vacate_fn. */
static bool vacate_chunks(struct gb_conn *socket, enum gb_download_place vacated)
{
    struct gb_http_conn *conn = gb_conn_state(socket);
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    uint64_t pending = 0;
    if (body->residence == GB_HTTP_WHOLE_KEPT) {
        return false;
    }
    for (size_t i = 0; i < body->count; i++) {
        struct gb_http_chunk *chunk = &body->chunks[(body->first + i) % GB_HTTP_HELD_MAX];
        const enum gb_download_action action =
            gb_download_choose(socket, vacated, chunk->place, pending + chunk->len);
        if (action == GB_DOWNLOAD_MAKE_COPY && copy_chunk(loop, chunk, chunk->len)) {
            goblin_release(loop->reader, chunk->hold);
            gb_loop_schedule_poll(loop);
            gb_metrics_add(loop->metrics, GB_METRICS_holds_copied, 1);
        } else if (action != GB_DOWNLOAD_KEEP) {
            drop_after(conn, i, body->send_offset + pending);
            return i > 0;
        }
        pending += chunk->len;
    }
    return body->count > 0;
}

/* ---- reading ------------------------------------------------------------------------------- */

int gb_http_body_chunk(void *arg, const struct goblin_chunk *chunk)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    if (conn->request.abandoned || body->cancelled) {
        return GOBLIN_CHUNK_STOP;
    }
    if (chunk->info->version != body->source.version) {
        body->error = -ESTALE;
        return GOBLIN_CHUNK_STOP;
    }
    /* Pin the value unless no reread can be needed. That is so if this chunk ends the body and will
     * be either held until it is sent or copied. */
    uint64_t chunk_end = body->source.start + chunk->offset + chunk->len;
    bool ends_body =
        chunk->last && !body->multipart && (body->locate == NULL || chunk_end == range_end(body));
    bool is_whole = ends_body && chunk->resident && body->pin == NULL && body->count == 0;
    bool is_kept = is_whole && conn->http->kept_bodies < KEPT_BODIES_MAX;
    if (is_kept) {
        set_residence(conn, GB_HTTP_WHOLE_KEPT);
    } else {
        set_residence(conn, is_whole ? GB_HTTP_WHOLE : GB_HTTP_IN_PARTS);
    }
    bool never_reread = is_kept || (ends_body && chunk->len <= GB_HTTP_COPY_BYTES &&
                                    !gb_conn_is_short_of_memory(conn->socket));
    if (body->pin == NULL && !never_reread &&
        goblin_pin(loop->reader, body->active, &body->pin) < 0) {
        body->pin = NULL; /* reread by key, which works unless the value changes */
    }
    if (body->count == GB_HTTP_HELD_MAX) {
        body->cancelled = true; /* read again once the ring is empty */
        return GOBLIN_CHUNK_STOP;
    }
    gb_download_on_chunk(conn->socket, body->active, chunk, body->read_offset - body->send_offset);
    body->read_offset = chunk_end;
    body->from_disk = body->from_disk || !chunk->resident;
    gb_http_resume(conn);
    if (chunk->len == 0) {
        return GOBLIN_CHUNK_DONE;
    }
    /* Copy a short chunk. Hold any other, and start watching the client's progress. */
    struct gb_http_chunk *entry = add_chunk(body, chunk);
    if (chunk->len <= GB_HTTP_COPY_BYTES && copy_chunk(loop, entry, chunk->len)) {
        return GOBLIN_CHUNK_DONE;
    }
    if (!is_kept) {
        gb_download_watch(conn->socket, vacate_chunks);
    }
    return GOBLIN_CHUNK_HOLD;
}

/* Records a failed read in body->error. Also ends a lookup's read, after the lookup has reported
 * its own result. */
void gb_http_body_done(void *arg, int result, const struct goblin_info *info)
{
    struct gb_http_conn *conn = arg;
    struct gb_http_body *body = &conn->request.body;
    const struct goblin_request *read = body->active;
    (void)info;
    body->active = NULL;
    if (body->cancelled) {
        body->cancelled = false;
    } else if (result != GOBLIN_OK && body->error == 0) {
        body->error = result == GOBLIN_MISS ? -ESTALE : result;
        /* Make the next GET verify this part of the value before it responds (suspects.h). */
        if (gb_backend_classify_read(result) != GB_READ_FAILURE_OTHER) {
            gb_suspects_add(conn->http->loop->context->suspects, read->key,
                            body->read_offset - body->source.start);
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

static void on_read_done(void *arg, int result, const struct goblin_info *info)
{
    struct gb_http_conn *conn = arg;
    gb_loop_request_ended(conn->http->loop);
    end_reread(conn);
    gb_http_body_done(conn, result, info);
    gb_http_end_operation(conn);
}

/* Makes `source` the page that holds the byte at read_offset. Returns false, and sets body->error,
 * if that page is not stored. */
static bool switch_source(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    if (body->locate == NULL ||
        (body->source.start <= body->read_offset && body->read_offset < body->source.end)) {
        return true;
    }
    goblin_unpin(conn->http->loop->reader, body->pin);
    body->pin = NULL;
    body->error = body->locate(conn, body->read_offset, &body->source) ? 0 : GB_HTTP_NO_PAGE;
    return body->error == 0;
}

/* Returns whether the next page may be read already, while the chunks of earlier ones are sent. */
static bool may_continue(const struct gb_http_conn *conn)
{
    const struct gb_http_body *body = &conn->request.body;
    return body->locate != NULL && body->read_offset == body->source.end &&
           body->count <= GB_HTTP_HELD_MAX / 2 && conn->request.responded &&
           gb_download_keeps_up(conn->socket, body->read_offset - body->send_offset);
}

/* Returns whether an earlier read has stopped within the current range and source. */
static bool is_reread(const struct gb_http_body *body)
{
    return body->read_offset > gb_max(body->ranges[body->range].first, body->source.start);
}

/* Fills in the request for `len` bytes from read_offset. `continues` is as from may_continue. */
static void prepare_read(struct gb_http_conn *conn, uint64_t len, bool continues)
{
    struct gb_http_body *body = &conn->request.body;
    body->request = (struct goblin_request){
        .key = body->source.key,
        .offset = body->read_offset - body->source.start,
        .length = len,
        .flags = GOBLIN_GET_LATER | (body->multipart ? (unsigned)GOBLIN_GET_PIN : 0),
        .on_chunk = gb_http_body_chunk,
        .on_done = on_read_done,
        .arg = conn,
    };
    gb_download_prepare(&body->request, continues || is_reread(body));
    /* The chunks of the previous page count against what every client is guaranteed. */
    if (continues) {
        body->request.flags &= ~(unsigned)GOBLIN_GET_LATER;
        body->request.ahead -= (unsigned)gb_min(body->count, body->request.ahead - 1);
    }
    /* Further ranges of a value, and rereads for a slow client, are not new gets. */
    if (body->source.counted || body->source.end <= body->counted_end) {
        body->request.flags |= GOBLIN_GET_QUIET;
    }
}

/* Starts a read from read_offset to the end of the current range or page, or queues the body to
 * retry. Sets body->error on failure. */
static void submit_read(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    bool continues = may_continue(conn);
    if (!switch_source(conn)) {
        return;
    }
    uint64_t len = gb_min(range_end(body), body->source.end) - body->read_offset;
    if (is_reread(body)) {
        body->rereading = gb_loop_begin_reread(loop, &body->waiter);
        if (!body->rereading) {
            body->waiting = true;
            return;
        }
        gb_metrics_add(loop->metrics, GB_METRICS_sends_resumed, 1);
    }
    prepare_read(conn, len, continues);
    body->active = &body->request;
    gb_http_ref(conn);
    const uint64_t pending = body->read_offset - body->send_offset;
    int rc = gb_backend_read_pinned(loop, &body->request, body->pin);
    if (rc == GOBLIN_OK) {
        body->counted_end = gb_max(body->counted_end, body->source.end);
        if (body->active != NULL && conn->request.output.queue != NULL) {
            goblin_read_until(loop->reader, body->active, body->active->offset + QUEUE_READ_BYTES);
        } else if (body->active != NULL) {
            gb_download_submitted(conn->socket, body->active, pending);
        }
        gb_loop_schedule_poll(loop);
        return;
    }
    /* The read did not start. If the reader has no free request slot, wait for one. */
    body->active = NULL;
    end_reread(conn);
    gb_http_unref(conn);
    if (rc == -EAGAIN) {
        body->waiting = true;
        gb_metrics_add(loop->metrics, GB_METRICS_waits_request, 1);
        gb_loop_wait(&loop->reader_queue, &body->waiter);
        return;
    }
    body->error = rc;
}

/* Retries a read that waited in one of the loop's queues. */
static void on_woken(struct gb_waiter *waiter)
{
    struct gb_http_body *body = GB_CONTAINER_OF(waiter, struct gb_http_body, waiter);
    struct gb_http_conn *conn = conn_of(body);
    body->waiting = false;
    submit_read(conn);
    if (!body->waiting) {
        gb_http_resume(conn);
    }
}

void gb_http_body_read(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    if (body->active == NULL && !body->waiting && body->error == 0 &&
        body->range < body->range_count && body->read_offset < range_end(body) &&
        (body->count == 0 || may_continue(conn))) {
        submit_read(conn);
    }
}

int gb_http_body_init(struct gb_http_conn *conn, const struct gb_http_range *ranges, size_t count,
                      const char *type)
{
    struct gb_http_body *body = &conn->request.body;
    const struct gb_http_object *object = &conn->request.lookup.object;
    body->ranges = malloc(count * sizeof(*ranges));
    if (body->ranges == NULL) {
        return -ENOMEM;
    }
    memcpy(body->ranges, ranges, count * sizeof(*ranges));
    body->source = (struct gb_http_source){
        .key = {conn->request.key, conn->request.key_len},
        .version = object->info.version,
        .end = object->info.size,
        .counted = conn->request.lookup.with_body,
    };
    body->range_count = count;
    body->size = object->info.size;
    body->waiter.wake = on_woken;
    body->multipart = count > 1;
    if (body->multipart) {
        (void)snprintf(body->type, sizeof(body->type), "%s", type);
        generate_boundary(conn);
    }
    if (body->read_offset == 0) { /* otherwise the lookup has already read part of the only range */
        begin_range(body);
    }
    return GOBLIN_OK;
}

/* ---- sending -------------------------------------------------------------------------------- */

void gb_http_body_use_hot_copy(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    const struct gb_http_hot_value value = {
        .key = body->source.key,
        .version = body->source.version,
        .size = body->size,
    };
    if (body->residence != GB_HTTP_IN_PARTS && body->count > 0 && !conn->listener->tls &&
        body->ranges[0].len >= GB_HTTP_HOT_MIN_BYTES) {
        body->hot = gb_http_hot_acquire(conn->http->hot, &value);
    }
    if (body->hot != NULL) {
        drop_first(conn);
    }
}

/* Sends from the object's memory file with sendfile. Returns true when the range is complete. */
static bool send_hot_copy(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    const struct gb_http_copy *copy = &body->hot->copy;
    size_t written =
        gb_conn_write_file(conn->socket, copy->file->fd, copy->offset + body->send_offset,
                           range_end(body) - body->send_offset);
    body->send_offset += written;
    conn->request.bytes_out += written;
    return body->send_offset == range_end(body);
}

/* Passes chunks to the connection, and returns how many bytes it accepted. */
static size_t write_chunks(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    const struct gb_http_chunk *first = &body->chunks[body->first];
    /* A chunked response needs framing. The short end of a body is queued rather than written, so
     * that pipelined responses share one system call. */
    if (conn->request.output.framing == GB_HTTP_FRAMING_CHUNKS ||
        (!body->multipart && range_end(body) - body->send_offset <= GB_HTTP_COPY_BYTES &&
         !gb_conn_is_short_of_memory(conn->socket))) {
        size_t len = gb_http_response_space(conn, first->len);
        gb_http_response_write(conn, first->data, len);
        return len;
    }
    /* Otherwise write all chunks in one call, without a copy. */
    struct iovec parts[GB_HTTP_HELD_MAX];
    for (size_t i = 0; i < body->count; i++) {
        const struct gb_http_chunk *chunk = &body->chunks[(body->first + i) % GB_HTTP_HELD_MAX];
        parts[i] = (struct iovec){(void *)(uintptr_t)chunk->data, chunk->len};
    }
    return gb_http_response_write_parts(conn, parts, body->count);
}

/* Advances past `len` sent bytes, and frees the chunks that are exhausted. */
static void consume_sent(struct gb_http_conn *conn, size_t len)
{
    struct gb_http_body *body = &conn->request.body;
    body->send_offset += len;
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

/* Sends the current range, and returns true when it is complete. Returns false if it must wait for
 * the socket or the reader, or if a read has failed. */
static bool send_range(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    while (body->send_offset < range_end(body)) {
        if (gb_http_response_is_blocked(conn)) {
            gb_download_blocked(conn->socket, vacate_chunks);
            return false;
        }
        if (body->count == 0 && body->active == NULL && !body->waiting && body->error == 0 &&
            conn->request.output.queue == NULL) {
            const bool must_wait =
                gb_download_await_space(conn->socket, range_end(body) - body->send_offset);
            if (must_wait) {
                return false;
            }
        }
        gb_http_body_read(conn);
        if (body->count == 0) {
            return false;
        }
        consume_sent(conn, write_chunks(conn));
    }
    return true;
}

/* Sends any multipart framing that is waiting in body->text. Returns false if some of it has to
 * wait for the spool. The socket takes a copy of any amount. */
static bool send_framing(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    size_t len = body->text_len;
    if (len > 0 && conn->request.output.queue != NULL) {
        len = gb_http_response_space(conn, len);
    }
    gb_http_response_write(conn, body->text, len);
    body->text_len -= len;
    memmove(body->text, body->text + len, body->text_len);
    return body->text_len == 0;
}

bool gb_http_body_send(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    if (body->hot != NULL) {
        return send_hot_copy(conn);
    }
    while (body->range < body->range_count) {
        if (!send_framing(conn)) {
            return false;
        }
        if (!send_range(conn)) {
            return false;
        }
        if (++body->range < body->range_count) {
            begin_range(body);
        } else if (body->multipart) {
            format_closing_boundary(body);
        }
    }
    return send_framing(conn);
}

bool gb_http_body_produce(struct gb_http_conn *conn)
{
    const struct gb_http_body *body = &conn->request.body;
    bool complete = gb_http_body_send(conn);
    if (complete || body->count != 0 || body->error == 0) {
        return complete;
    }
    bool is_fetching = false;
    if (conn->request.origin != NULL) {
        is_fetching = conn->http->hooks->fetch_remainder(conn);
    }
    if (!is_fetching) {
        gb_http_abort(conn, body->error == -ESTALE ? GB_CONN_END_changed : GB_CONN_END_broken);
    }
    return false;
}

void gb_http_body_reset(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    while (body->count > 0) {
        drop_first(conn);
    }
    goblin_unpin(conn->http->loop->reader, body->pin);
    body->pin = NULL;
    free(body->ranges);
    body->ranges = NULL;
    body->locate = NULL;
    body->range_count = body->range = 0;
    body->read_offset = body->send_offset = 0;
    body->error = 0;
    body->text_len = 0;
    set_residence(conn, GB_HTTP_IN_PARTS);
}

void gb_http_body_clean(struct gb_http_conn *conn)
{
    struct gb_http_body *body = &conn->request.body;
    struct gb_loop *loop = conn->http->loop;
    gb_loop_leave(&loop->reader_queue, &body->waiter);
    gb_loop_leave(&loop->reread_queue, &body->waiter);
    gb_http_hot_release(&body->hot);
    set_residence(conn, GB_HTTP_IN_PARTS);
    body->waiting = false;
    while (body->count > 0) {
        drop_first(conn);
    }
    goblin_unpin(loop->reader, body->pin);
    body->pin = NULL;
    if (body->active != NULL) {
        body->cancelled = true; /* its result no longer matters */
        goblin_cancel(loop->reader, body->active);
    }
}
