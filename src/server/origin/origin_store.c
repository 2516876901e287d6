/*
 * What becomes of an answer's bytes: see origin.h.
 *
 * An answer that ends within the window is put at once, a longer one is streamed. Of one whose
 * length nobody told, that is known when the window is full.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "server/origin/origin_internal.h"

/* How long followers wait, with the window full, for the store to have a stream for them. */
#define LINE_MS 1000

#define BACKLOG_BYTES 262144u
#define BACKLOG_LEAST 16384u

void gb_origin_store_maybe_finish(struct gb_origin_fill *fill)
{
    if (fill->phase == GB_ORIGIN_PHASE_STORE && fill->stream.state == GB_ORIGIN_STREAM_NONE &&
        fill->object.step == GB_ORIGIN_WRITE_NONE) {
        fill->phase = GB_ORIGIN_PHASE_FINISHED;
        gb_origin_fill_finish(fill);
    }
}

/* It is not stored after all. */
static void give_up(struct gb_origin_fill *fill)
{
    gb_origin_leave_table(fill);
    gb_origin_drop_old(fill);
    gb_origin_paging_note_unstored(fill);
    gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_unstored, 1);
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.mode = GB_ORIGIN_MODE_PASS;
    fill->window.result = GB_ORIGIN_STORE_NEVER;
    gb_origin_wake_locked(fill);
    gb_origin_fill_poke_locked(fill); /* the window moves with the followers now */
    (void)pthread_mutex_unlock(&fill->lock);
}

/* ---- afterwards ---------------------------------------------------------------------------- */

static bool is_at(const struct gb_origin_fill *fill, struct goblin_slice key)
{
    return fill->object.key_len == key.len && memcmp(fill->object.key, key.data, key.len) == 0;
}

/* Of what stands at its place now; 0: nothing. */
static uint64_t stored_version(const struct gb_origin_fill *fill)
{
    const struct goblin_slice key = {fill->object.key, fill->object.key_len};
    struct goblin_info info;
    return gb_backend_stat(fill->loop, key, &info) == GOBLIN_OK ? info.version : 0;
}

/* The store has taken it, or not. */
static void settle(struct gb_origin_fill *fill, int result, uint64_t version)
{
    if (result != GOBLIN_OK) {
        give_up(fill);
        gb_origin_store_maybe_finish(fill);
        return;
    }
    fill->object.version = version;
    bool outgrown = fill->window.received > fill->window.size;
    fill->object.pin = outgrown ? gb_origin_pin(fill, fill->loop, NULL) : NULL;
    bool readable = !outgrown || fill->object.pin != NULL || stored_version(fill) == version;
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.result = readable ? GB_ORIGIN_STORE_DONE : GB_ORIGIN_STORE_NEVER;
    gb_origin_wake_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_update(fill);
}

/* ---- at once ------------------------------------------------------------------------------- */

static struct goblin_put_options put_options(const struct gb_origin_fill *fill)
{
    struct goblin_put_options options = {
        .meta = {fill->object.meta, fill->object.meta_len},
        .expires_ms = fill->object.expires_ms,
        .flags = fill->object.kept_len > GOBLIN_META_MAX ? GB_ORIGIN_HEAD_APART : 0,
    };
    /* What somebody else has put there meanwhile is newer than what was asked for before. */
    if (!fill->origin->options.proxy && fill->response.variant.len == 0 &&
        is_at(fill, fill->request.key)) {
        options.condition = fill->request.old_version == 0 ? GOBLIN_IF_ABSENT : GOBLIN_IF_VERSION;
        options.if_version = fill->request.old_version;
    }
    return options;
}

static void put_over(struct gb_change *change)
{
    struct gb_origin_fill *fill = change->arg;
    fill->object.step = GB_ORIGIN_WRITE_NONE;
    settle(fill, change->result, change->version);
}

static void put_whole(struct gb_origin_fill *fill)
{
    if (!gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_WRITE)) {
        settle(fill, GOBLIN_CHANGED, 0);
        return;
    }
    fill->object.change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {fill->object.key, fill->object.key_len},
        .value = {fill->window.bytes != NULL ? fill->window.bytes : fill->object.meta,
                  fill->window.received},
        .options = put_options(fill),
        .done = put_over,
        .arg = fill,
    };
    fill->object.step = GB_ORIGIN_WRITE_PUT;
    if (gb_backend_change(fill->loop, &fill->object.change) != GB_PENDING) {
        put_over(&fill->object.change);
    }
}

/* ---- streaming ----------------------------------------------------------------------------- */

static void stream_gone(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.writing = 0;
    gb_origin_fill_poke_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_free_backlog(fill->loop, fill->stream.backlog);
    fill->stream.backlog = NULL;
    fill->stream.state = GB_ORIGIN_STREAM_NONE;
    gb_origin_store_maybe_finish(fill);
}

/* It may be over with the fill when this returns. */
static void drop_stream(struct gb_origin_fill *fill)
{
    if (fill->stream.state != GB_ORIGIN_STREAM_NONE) {
        gb_backend_stream_abort(&fill->stream.backend);
    }
}

static void stream_done(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    struct gb_loop *loop = fill->loop;
    const enum gb_origin_stream_state call = fill->stream.state;
    gb_origin_ref(fill);
    fill->stream.state = GB_ORIGIN_STREAM_IDLE;
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.stored += stream->result < 0 ? 0 : fill->window.writing;
    fill->window.writing = 0;
    (void)pthread_mutex_unlock(&fill->lock);
    if (call == GB_ORIGIN_STREAM_COMMITTING ||
        (call == GB_ORIGIN_STREAM_OPENING && stream->result < 0)) {
        fill->stream.state = GB_ORIGIN_STREAM_NONE;
        settle(fill, stream->result, stream->version);
    } else if (stream->result < 0) {
        give_up(fill);
        drop_stream(fill);
    } else {
        gb_origin_hand_backlog(fill, fill->stream.backlog);
        fill->stream.backlog = NULL;
        gb_origin_store_pump(fill);
    }
    gb_origin_fill_go_on(fill);
    gb_origin_unref(fill, loop);
}

/* Other streams may last for as long as their clients or origins like. */
static void waited_in_line(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        (struct gb_origin_fill *)(void *)((char *)deadline -
                                          offsetof(struct gb_origin_fill, stream.deadline));
    if (fill->stream.state != GB_ORIGIN_STREAM_OPENING ||
        fill->window.mode != GB_ORIGIN_MODE_STREAM) {
        return;
    }
    if (fill->window.flow != GB_ORIGIN_FLOW_PAUSED) {
        gb_loop_arm(fill->loop, deadline, fill->loop->now_ms + LINE_MS);
        return;
    }
    give_up(fill);
    drop_stream(fill);
}

static void begin_stream(struct gb_origin_fill *fill)
{
    fill->stream.deadline.fire = waited_in_line;
    gb_loop_arm(fill->loop, &fill->stream.deadline, fill->loop->now_ms + LINE_MS);
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.mode = GB_ORIGIN_MODE_STREAM;
    (void)pthread_mutex_unlock(&fill->lock);
    fill->stream.backend = (struct gb_stream){
        .key = {fill->object.key, fill->object.key_len},
        .size = fill->head.length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN ? GOBLIN_SIZE_UNKNOWN
                                                                   : fill->head.length,
        .options = put_options(fill),
        .done = stream_done,
        .gone = stream_gone,
        .arg = fill,
    };
    fill->stream.state = GB_ORIGIN_STREAM_OPENING;
    gb_backend_stream_begin(fill->loop, &fill->stream.backend);
}

static void write_stream(struct gb_origin_fill *fill, uint64_t waiting)
{
    size_t at = (size_t)(fill->window.stored % fill->window.size);
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.writing = (size_t)gb_min(waiting, fill->window.size - at);
    (void)pthread_mutex_unlock(&fill->lock);
    fill->stream.state = fill->stream.previous = GB_ORIGIN_STREAM_WRITING;
    gb_backend_stream_write(&fill->stream.backend, fill->window.bytes + at, fill->window.writing);
}

/* Reads back for a follower who has fallen behind the window. False: none is waiting. */
static bool read_stream(struct gb_origin_fill *fill)
{
    struct gb_limits *limits = fill->loop->limits;
    uint64_t position = 0;
    if (!gb_origin_next_laggard(fill, &position)) {
        return false;
    }
    size_t len = (size_t)gb_min(fill->window.stored - position, BACKLOG_BYTES);
    if (!gb_limits_take_spare(limits, len, GB_LIMITS_FOR_SPEED)) {
        len = gb_min(len, BACKLOG_LEAST);
        gb_limits_take_anyway(limits, len);
    }
    fill->stream.backlog = malloc(sizeof(*fill->stream.backlog) + len);
    if (fill->stream.backlog == NULL) {
        gb_loop_give_bytes(fill->loop, len);
        return false; /* the follower waits for the commit */
    }
    *fill->stream.backlog = (struct gb_origin_backlog){.position = position, .len = len};
    fill->stream.state = fill->stream.previous = GB_ORIGIN_STREAM_READING;
    gb_backend_stream_read(&fill->stream.backend, position, fill->stream.backlog->bytes, len);
    return true;
}

static void doom(struct gb_origin_fill *fill)
{
    atomic_store(&fill->entry.doomed, true);
    gb_origin_leave_table(fill);
}

/* A doomed stream is never committed, but stays for as long as followers may need it. */
static void end_stream(struct gb_origin_fill *fill)
{
    /* A commit that fails its condition would take the bytes away from them. */
    if (fill->stream.backend.options.condition != GOBLIN_ALWAYS &&
        stored_version(fill) != fill->request.old_version) {
        doom(fill);
    }
    if (gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_COMMIT)) {
        fill->stream.state = GB_ORIGIN_STREAM_COMMITTING;
        gb_backend_stream_commit(&fill->stream.backend);
        return;
    }
    (void)pthread_mutex_lock(&fill->lock);
    bool followed = fill->audience.followers != NULL;
    gb_origin_wake_locked(fill); /* those who wait for it to be over */
    (void)pthread_mutex_unlock(&fill->lock);
    if (followed) {
        (void)read_stream(fill);
    } else {
        give_up(fill);
        drop_stream(fill);
    }
}

/* Reads and writes take turns. */
static void pump_stream(struct gb_origin_fill *fill)
{
    uint64_t waiting = fill->window.received - fill->window.stored;
    if (fill->stream.state != GB_ORIGIN_STREAM_IDLE) {
        return;
    }
    bool due = waiting >= GB_ORIGIN_PIECE_BYTES ||
               (waiting > 0 && fill->window.flow != GB_ORIGIN_FLOW_RUNNING);
    if (fill->window.flow == GB_ORIGIN_FLOW_COMPLETE && !due) {
        end_stream(fill);
    } else if (((due && fill->stream.previous == GB_ORIGIN_STREAM_READING) || !read_stream(fill)) &&
               due) {
        write_stream(fill, waiting);
    }
}

void gb_origin_store_attend(struct gb_origin_fill *fill)
{
    if (fill->window.mode == GB_ORIGIN_MODE_STREAM && fill->stream.state != GB_ORIGIN_STREAM_NONE) {
        gb_origin_store_pump(fill);
    }
}

void gb_origin_store_pump(struct gb_origin_fill *fill)
{
    if (fill->window.mode != GB_ORIGIN_MODE_PASS && fill->paging.role != GB_ORIGIN_ROLE_PAGE &&
        fill->window.received > fill->origin->options.object_bytes) {
        doom(fill);
        /* Nothing more is written, so the origin waits until all followers are in the window. */
        if (fill->stream.state != GB_ORIGIN_STREAM_NONE && gb_origin_has_laggard(fill)) {
            if (fill->stream.state == GB_ORIGIN_STREAM_IDLE) {
                (void)read_stream(fill);
            }
            return;
        }
        give_up(fill);
        if (fill->stream.state != GB_ORIGIN_STREAM_NONE) {
            drop_stream(fill);
            return;
        }
    }
    switch (fill->window.mode) {
    case GB_ORIGIN_MODE_PASS:
        gb_origin_store_maybe_finish(fill);
        break;
    case GB_ORIGIN_MODE_GATHER:
        if (fill->window.flow == GB_ORIGIN_FLOW_COMPLETE) {
            put_whole(fill);
        } else if (fill->window.flow == GB_ORIGIN_FLOW_PAUSED &&
                   gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_STREAM)) {
            begin_stream(fill);
        } else if (fill->window.flow == GB_ORIGIN_FLOW_PAUSED) {
            give_up(fill);
        }
        break;
    case GB_ORIGIN_MODE_STREAM:
        pump_stream(fill);
        break;
    }
}

void gb_origin_store_abort(struct gb_origin_fill *fill)
{
    (void)pthread_mutex_lock(&fill->lock);
    bool was_settled = fill->window.result != GB_ORIGIN_STORE_PENDING;
    fill->window.mode = GB_ORIGIN_MODE_PASS;
    if (!was_settled) {
        fill->window.result = GB_ORIGIN_STORE_NEVER;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (!was_settled && fill->stream.state != GB_ORIGIN_STREAM_NONE) {
        drop_stream(fill);
        return;
    }
    gb_origin_store_maybe_finish(fill);
}

/* ---- deciding ------------------------------------------------------------------------------ */

/* Where it goes. False: nowhere. */
static bool choose_place(struct gb_origin_fill *fill)
{
    fill->object.key = malloc(fill->request.base.len + GB_ORIGIN_KEY_MORE);
    if (fill->object.key == NULL) {
        return false;
    }
    memcpy(fill->object.key, fill->request.base.data, fill->request.base.len);
    fill->object.key_len = fill->response.variant.len == 0
                               ? fill->request.base.len
                               : gb_origin_variant_key(fill->object.key, fill->request.base.len,
                                                       fill->response.variant.bytes);
    return fill->object.key_len <= GOBLIN_KEY_MAX;
}

static bool is_event_stream(const struct gb_origin_head *head)
{
    const struct gb_http_text events = GB_HTTP_TEXT("text/event-stream");
    struct gb_http_text type = gb_origin_head_find(head->lines, GB_HTTP_TEXT("Content-Type"));
    type.len = gb_min(type.len, events.len);
    return gb_http_text_same_name(type, events);
}

/* A server error never replaces what is stored. */
static bool is_kept(struct gb_origin_fill *fill)
{
    const struct gb_origin_head *head = &fill->head;
    if (fill->paging.role == GB_ORIGIN_ROLE_PAGE) {
        return !gb_origin_is_unstored(fill) && choose_place(fill);
    }
    bool fits = head->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN
                    ? !is_event_stream(head)
                    : head->length <= fill->origin->options.object_bytes;
    bool displaces = fill->head.cache.status >= 500 && fill->request.old.is_object &&
                     fill->request.old.cache.status < 500;
    return !gb_origin_is_unstored(fill) && fits && !displaces &&
           gb_origin_head_may_keep(head, &fill->request.control) && choose_place(fill) &&
           gb_origin_describe(fill, head);
}

void gb_origin_store_begin(struct gb_origin_fill *fill)
{
    bool streams =
        fill->head.length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN && fill->head.length > fill->window.size;
    if (!is_kept(fill) || (streams && !gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_STREAM))) {
        return;
    }
    fill->storing = GB_ORIGIN_STORING_CHOSEN;
    if (streams) {
        begin_stream(fill);
    }
}
