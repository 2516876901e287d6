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
    if (fill->ending && !fill->stream_used && !fill->change_busy && !fill->finished) {
        fill->finished = true;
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
    fill->mode = GB_ORIGIN_MODE_PASS;
    fill->settled = true;
    gb_origin_wake_locked(fill);
    gb_origin_fill_poke_locked(fill); /* the window moves with the followers now */
    (void)pthread_mutex_unlock(&fill->lock);
}

/* ---- afterwards ---------------------------------------------------------------------------- */

static bool is_at(const struct gb_origin_fill *fill, const unsigned char *key, size_t len)
{
    return fill->put_key_len == len && memcmp(fill->put_key, key, len) == 0;
}

/* Of what stands at its place now; 0: nothing. */
static uint64_t stored_version(const struct gb_origin_fill *fill)
{
    const struct goblin_slice key = {fill->put_key, fill->put_key_len};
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
    fill->version = version;
    bool outgrown = fill->come > fill->window_bytes;
    fill->pin = outgrown ? gb_origin_pin(fill, fill->loop, NULL) : NULL;
    bool readable = !outgrown || fill->pin != NULL || stored_version(fill) == version;
    (void)pthread_mutex_lock(&fill->lock);
    fill->committed = readable;
    fill->settled = true;
    gb_origin_wake_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_update(fill);
}

/* ---- at once ------------------------------------------------------------------------------- */

static struct goblin_put_options put_options(const struct gb_origin_fill *fill)
{
    struct goblin_put_options options = {
        .meta = {fill->meta, fill->meta_len},
        .expires_ms = fill->expires_ms,
        .flags = fill->apart ? GB_ORIGIN_HEAD_APART : 0,
    };
    /* What somebody else has put there meanwhile is newer than what was asked for before. */
    if (!fill->origin->options.proxy && fill->variant.len == 0 &&
        is_at(fill, fill->key, fill->key_len)) {
        options.condition = fill->old_version == 0 ? GOBLIN_IF_ABSENT : GOBLIN_IF_VERSION;
        options.if_version = fill->old_version;
    }
    return options;
}

static void put_over(struct gb_change *change)
{
    struct gb_origin_fill *fill = change->arg;
    fill->change_busy = false;
    settle(fill, change->result, change->version);
}

static void put_whole(struct gb_origin_fill *fill)
{
    if (!gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_WRITE)) {
        settle(fill, GOBLIN_CHANGED, 0);
        return;
    }
    fill->change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {fill->put_key, fill->put_key_len},
        .value = {fill->window != NULL ? fill->window : fill->meta, fill->come},
        .options = put_options(fill),
        .done = put_over,
        .arg = fill,
    };
    fill->change_busy = true;
    if (gb_backend_change(fill->loop, &fill->change) != GB_PENDING) {
        put_over(&fill->change);
    }
}

/* ---- streaming ----------------------------------------------------------------------------- */

static void lend(struct gb_origin_fill *fill, bool lent)
{
    (void)pthread_mutex_lock(&fill->lock);
    fill->lent = lent;
    (void)pthread_mutex_unlock(&fill->lock);
}

static void stream_gone(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    (void)pthread_mutex_lock(&fill->lock);
    fill->lent = false;
    gb_origin_fill_poke_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_free_backlog(fill->loop, fill->reading);
    fill->reading = NULL;
    fill->stream_used = false;
    gb_origin_store_maybe_finish(fill);
}

/* It may be over with the fill when this returns. */
static void drop_stream(struct gb_origin_fill *fill)
{
    if (fill->stream_used) {
        gb_backend_stream_abort(&fill->stream);
    }
}

static void stream_went(struct gb_origin_fill *fill)
{
    const struct gb_stream *stream = &fill->stream;
    bool committing = fill->committing;
    if (committing || (stream->result < 0 && !fill->stream_open)) {
        fill->stream_used = false;
        settle(fill, stream->result, stream->version);
    } else if (stream->result < 0) {
        give_up(fill);
        drop_stream(fill);
    } else {
        (void)pthread_mutex_lock(&fill->lock);
        fill->stored += fill->writing;
        (void)pthread_mutex_unlock(&fill->lock);
        gb_origin_hand_backlog(fill, fill->reading);
        fill->reading = NULL;
        fill->writing = 0;
        fill->stream_open = true;
        gb_origin_store_pump(fill);
    }
    gb_origin_fill_go_on(fill);
}

static void stream_done(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    struct gb_loop *loop = fill->loop;
    gb_origin_ref(fill);
    fill->stream_busy = false;
    lend(fill, false);
    stream_went(fill);
    gb_origin_unref(fill, loop);
}

/* Other streams may last for as long as their clients or origins like. */
static void waited_in_line(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill =
        (struct gb_origin_fill *)(void *)((char *)deadline -
                                          offsetof(struct gb_origin_fill, line_deadline));
    if (fill->stream_open || fill->mode != GB_ORIGIN_MODE_STREAM) {
        return;
    }
    if (!fill->stopped) {
        gb_loop_arm(fill->loop, deadline, fill->loop->now_ms + LINE_MS);
        return;
    }
    give_up(fill);
    drop_stream(fill);
}

static void begin_stream(struct gb_origin_fill *fill)
{
    fill->line_deadline.fire = waited_in_line;
    gb_loop_arm(fill->loop, &fill->line_deadline, fill->loop->now_ms + LINE_MS);
    (void)pthread_mutex_lock(&fill->lock);
    fill->mode = GB_ORIGIN_MODE_STREAM;
    (void)pthread_mutex_unlock(&fill->lock);
    fill->stream = (struct gb_stream){
        .key = {fill->put_key, fill->put_key_len},
        .size = fill->head.length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN ? GOBLIN_SIZE_UNKNOWN
                                                                   : fill->head.length,
        .options = put_options(fill),
        .done = stream_done,
        .gone = stream_gone,
        .arg = fill,
    };
    fill->stream_used = fill->stream_busy = true;
    gb_backend_stream_begin(fill->loop, &fill->stream);
}

static void write_stream(struct gb_origin_fill *fill, uint64_t waiting)
{
    size_t at = (size_t)(fill->stored % fill->window_bytes);
    fill->writing = (size_t)gb_min(waiting, fill->window_bytes - at);
    fill->stream_busy = true;
    lend(fill, true);
    gb_backend_stream_write(&fill->stream, fill->window + at, fill->writing);
}

/* Reads back for a follower who has fallen behind the window. False: none is waiting. */
static bool read_stream(struct gb_origin_fill *fill)
{
    struct gb_limits *limits = fill->loop->limits;
    uint64_t position = 0;
    if (!gb_origin_next_laggard(fill, &position)) {
        return false;
    }
    size_t len = (size_t)gb_min(fill->stored - position, BACKLOG_BYTES);
    if (!gb_limits_take_spare(limits, len, GB_LIMITS_FOR_SPEED)) {
        len = gb_min(len, BACKLOG_LEAST);
        gb_limits_take_anyway(limits, len);
    }
    fill->reading = malloc(sizeof(*fill->reading) + len);
    if (fill->reading == NULL) {
        gb_loop_give_bytes(fill->loop, len);
        return false; /* the follower waits for the commit */
    }
    *fill->reading = (struct gb_origin_backlog){.position = position, .len = len};
    fill->stream_busy = fill->read_last = true;
    gb_backend_stream_read(&fill->stream, position, fill->reading->bytes, len);
    return true;
}

static void doom(struct gb_origin_fill *fill)
{
    atomic_store(&fill->doomed, true);
    gb_origin_leave_table(fill);
}

/* A doomed stream is never committed, but stays for as long as followers may need it. */
static void end_stream(struct gb_origin_fill *fill)
{
    /* A commit that fails its condition would take the bytes away from them. */
    if (fill->stream.options.condition != GOBLIN_ALWAYS &&
        stored_version(fill) != fill->old_version) {
        doom(fill);
    }
    if (gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_COMMIT)) {
        fill->committing = fill->stream_busy = true;
        gb_backend_stream_commit(&fill->stream);
        return;
    }
    (void)pthread_mutex_lock(&fill->lock);
    bool followed = fill->followers != NULL;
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
    uint64_t waiting = fill->come - fill->stored;
    if (fill->stream_busy) {
        return;
    }
    bool due =
        waiting >= GB_ORIGIN_PIECE_BYTES || (waiting > 0 && (fill->stopped || fill->complete));
    if (fill->complete && !due) {
        end_stream(fill);
    } else if (((due && fill->read_last) || !read_stream(fill)) && due) {
        fill->read_last = false;
        write_stream(fill, waiting);
    }
}

void gb_origin_store_attend(struct gb_origin_fill *fill)
{
    if (fill->mode == GB_ORIGIN_MODE_STREAM && fill->stream_used) {
        gb_origin_store_pump(fill);
    }
}

void gb_origin_store_pump(struct gb_origin_fill *fill)
{
    if (fill->mode != GB_ORIGIN_MODE_PASS && fill->paging.role != GB_ORIGIN_ROLE_PAGE &&
        fill->come > fill->origin->options.object_bytes) {
        doom(fill);
        /* Nothing more is written, so the origin waits until all followers are in the window. */
        if (fill->stream_used && gb_origin_has_laggard(fill)) {
            if (!fill->stream_busy) {
                (void)read_stream(fill);
            }
            return;
        }
        give_up(fill);
        if (fill->stream_used) {
            drop_stream(fill);
            return;
        }
    }
    switch (fill->mode) {
    case GB_ORIGIN_MODE_PASS:
        gb_origin_store_maybe_finish(fill);
        break;
    case GB_ORIGIN_MODE_GATHER:
        if (fill->complete) {
            put_whole(fill);
        } else if (fill->stopped && gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_STREAM)) {
            begin_stream(fill);
        } else if (fill->stopped) {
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
    bool was_settled = fill->settled;
    fill->mode = GB_ORIGIN_MODE_PASS;
    fill->settled = true;
    (void)pthread_mutex_unlock(&fill->lock);
    if (!was_settled && fill->stream_used) {
        drop_stream(fill);
        return;
    }
    gb_origin_store_maybe_finish(fill);
}

/* ---- deciding ------------------------------------------------------------------------------ */

/* Where it goes. False: nowhere. */
static bool choose_place(struct gb_origin_fill *fill)
{
    fill->put_key = malloc(fill->base_len + GB_ORIGIN_KEY_MORE);
    if (fill->put_key == NULL) {
        return false;
    }
    memcpy(fill->put_key, fill->base, fill->base_len);
    fill->put_key_len =
        fill->variant.len == 0
            ? fill->base_len
            : gb_origin_variant_key(fill->put_key, fill->base_len, fill->variant.bytes);
    return fill->put_key_len <= GOBLIN_KEY_MAX;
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
        return !fill->unstored && choose_place(fill);
    }
    bool fits = head->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN
                    ? !is_event_stream(head)
                    : head->length <= fill->origin->options.object_bytes;
    bool displaces = fill->status >= 500 && fill->old.is_object && fill->old.cache.status < 500;
    return !fill->unstored && fits && !displaces && gb_origin_head_may_keep(head, &fill->control) &&
           choose_place(fill) && gb_origin_describe(fill, head);
}

void gb_origin_store_begin(struct gb_origin_fill *fill)
{
    bool streams = fill->head.length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN &&
                   fill->head.length > fill->window_bytes;
    fill->keeps = is_kept(fill) && (!streams || gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_STREAM));
    if (fill->keeps && streams) {
        begin_stream(fill);
    }
}
