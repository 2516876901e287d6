/*
 * Moves the body of a response from the fill's window into the store. See origin_fill.c.
 *
 * A body that fits the window is stored by one put when it is complete. A longer one is streamed.
 * If the response states no length, the fill buffers it and switches to a stream when the window is
 * full.
 *
 * A stream accepts one call at a time. The fill alternates between writing new bytes and reading
 * old ones back for slow followers, and commits after the last byte. 
 *
 * If the body proves too long, or the store refuses a write or the commit, slow followers still
 * need the stream's bytes. The fill then *relays*: it keeps the stream until they have reached the
 * window, and only then passes the body on. Meanwhile it receives at a fraction of their speed,
 * because an origin would close a connection that is not read. A slow follower soon moves its
 * bytes to a spool of its own (http_spool.h), so this lasts only while that is impossible. While
 * the spool has space to spare, several followers keep the stream, and the fastest sets the pace.
 *
 * A body that only passes relays too, once its followers have paused with an open window to the
 * origin. Its stream then has nothing but the spool, and begins with what waits in the socket.
 * Their reads free that space, so it receives at their full speed.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"
#include "server/origin/origin_internal.h"

/* The size of one read for a slow follower: normally, and when memory is short. */
#define BACKLOG_BYTES 262144u
#define BACKLOG_MIN   GB_LIMITS_BUFFER_MIN_BYTES

#define RELAY_SLOWDOWN 4u

void gb_origin_store_maybe_finish(struct gb_origin_fill *fill)
{
    if (fill->phase == GB_ORIGIN_PHASE_STORE && fill->stream.state == GB_ORIGIN_STREAM_NONE &&
        fill->object.step == GB_ORIGIN_WRITE_NONE) {
        fill->phase = GB_ORIGIN_PHASE_FINISHED;
        gb_origin_fill_finish(fill);
    }
}

/* Records that a response that was to be stored will not be. */
static void give_up_storing(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->stream.use == GB_ORIGIN_STREAM_TO_STORE);
    gb_origin_leave_table(fill);
    gb_origin_drop_old(fill);
    gb_metrics_add(fill->loop->metrics, GB_METRICS_origin_unstored, 1);
}

/* Switches a fill that stores or relays to passing its body on. The caller aborts any open
 * stream. */
static void stop_storing(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->window.result != GB_ORIGIN_STORE_DONE);
    if (fill->stream.use == GB_ORIGIN_STREAM_TO_STORE) {
        give_up_storing(fill);
    }
    fill->transfer.offload_end = 0;
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.mode = GB_ORIGIN_MODE_PASS;
    fill->window.result = GB_ORIGIN_STORE_NEVER;
    gb_origin_wake_followers_locked(fill);
    gb_origin_fill_wake_home_locked(fill); /* followers now free the window's space */
    (void)pthread_mutex_unlock(&fill->lock);
}

/* ---- after the put or commit ---------------------------------------------------------------- */

static bool has_key(const struct gb_origin_fill *fill, struct goblin_slice key)
{
    return fill->object.key_len == key.len && memcmp(fill->object.key, key.data, key.len) == 0;
}

/* Returns the version that the store now has under the fill's key, or 0 if it has none. */
static uint64_t stored_version(const struct gb_origin_fill *fill)
{
    const struct goblin_slice key = {fill->object.key, fill->object.key_len};
    struct goblin_info info;
    return gb_backend_stat(fill->loop, key, &info) == GOBLIN_OK ? info.version : 0;
}

/* Handles the result of the put or the stream. On success, notifies the followers and starts the
 * remaining writes (origin_update.c). */
static void on_store_result(struct gb_origin_fill *fill, int result, uint64_t version)
{
    GB_DEV_ASSERT(fill->stream.state == GB_ORIGIN_STREAM_NONE &&
                  fill->object.step == GB_ORIGIN_WRITE_NONE);
    GB_DEV_ASSERT(result != GOBLIN_OK || fill->window.flow == GB_ORIGIN_FLOW_COMPLETE);
    if (result != GOBLIN_OK) {
        stop_storing(fill);
        gb_origin_store_maybe_finish(fill);
        return;
    }
    fill->object.version = version;
    /* If bytes have left the window, slow followers need the stored object. Pin it for them;
     * without a pin they can read it by key only if it has not been replaced. */
    bool outgrown = fill->window.received > fill->window.size;
    if (outgrown) {
        fill->object.pin = gb_origin_pin(fill);
    } else {
        fill->object.pin = NULL;
    }
    bool readable = !outgrown || fill->object.pin != NULL || stored_version(fill) == version;
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.result = readable ? GB_ORIGIN_STORE_DONE : GB_ORIGIN_STORE_NEVER;
    gb_origin_wake_followers_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
    gb_origin_update(fill);
}

/* ---- storing by one put --------------------------------------------------------------------- */

static struct goblin_put_options put_options(const struct gb_origin_fill *fill)
{
    struct goblin_put_options options = {
        .meta = {fill->object.meta, fill->object.meta_len},
        .expires_ms = fill->object.expires_ms,
        .flags = fill->object.full_meta_len > GOBLIN_META_MAX ? GB_ORIGIN_HEAD_APART : 0,
    };
    /* With --origin, clients can put the key themselves. Such an object is newer than a response
     * that was requested earlier, so the fill must not overwrite it. */
    if (!fill->origin->options.proxy && fill->response.variant.len == 0 &&
        has_key(fill, fill->request.key)) {
        options.condition = fill->request.old_version == 0 ? GOBLIN_IF_ABSENT : GOBLIN_IF_VERSION;
        options.if_version = fill->request.old_version;
    }
    return options;
}

static void on_put_done(struct gb_change *change)
{
    struct gb_origin_fill *fill = change->arg;
    fill->object.step = GB_ORIGIN_WRITE_NONE;
    on_store_result(fill, change->result, change->version);
}

/* Stores a complete body that fits the window. A record has no window and an empty value. */
static void put_whole(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->storing == GB_ORIGIN_STORING_CHOSEN &&
                  fill->object.step == GB_ORIGIN_WRITE_NONE);
    GB_DEV_ASSERT(fill->window.received <= fill->window.size);
    if (!gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_WRITE)) {
        on_store_result(fill, GOBLIN_CHANGED, 0);
        return;
    }
    fill->object.change = (struct gb_change){
        .kind = GB_CHANGE_PUT,
        .key = {fill->object.key, fill->object.key_len},
        .value = {fill->window.bytes != NULL ? fill->window.bytes : fill->object.meta,
                  fill->window.received},
        .options = put_options(fill),
        .done = on_put_done,
        .arg = fill,
    };
    fill->object.step = GB_ORIGIN_WRITE_PUT;
    if (gb_backend_change(fill->loop, &fill->object.change) != GB_PENDING) {
        on_put_done(&fill->object.change);
    }
}

/* ---- streaming ----------------------------------------------------------------------------- */

/* Cleans up after an aborted stream, once the backend no longer uses its buffers. */
static void on_stream_gone(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    gb_origin_stream_release(fill);
    gb_origin_free_backlog(fill->loop, fill->stream.backlog);
    fill->stream.backlog = NULL;
    gb_origin_store_maybe_finish(fill);
}

/* Aborts the stream, if there is one. The fill may be finished and freed when this returns. */
static void abort_stream(struct gb_origin_fill *fill)
{
    if (fill->stream.state != GB_ORIGIN_STREAM_NONE) {
        gb_backend_stream_abort(&fill->stream.backend);
    }
}

static void invalidate_fill(struct gb_origin_fill *fill)
{
    atomic_store(&fill->entry.invalidated, true);
    gb_origin_leave_table(fill);
}

static void begin_relay(struct gb_origin_fill *fill)
{
    invalidate_fill(fill);
    give_up_storing(fill);
    fill->stream.use = GB_ORIGIN_STREAM_TO_RELAY;
    fill->stream.relay_from = fill->window.stored;
    fill->stream.slowdown = RELAY_SLOWDOWN;
    (void)pthread_mutex_lock(&fill->lock);
    gb_origin_wake_followers_locked(fill); /* they may wait in gb_origin_is_finished */
    (void)pthread_mutex_unlock(&fill->lock);
}

/* Handles the result of any call on the stream, and starts the next call. */
static void on_stream_done(struct gb_stream *stream)
{
    struct gb_origin_fill *fill = stream->arg;
    struct gb_loop *loop = fill->loop;
    gb_origin_ref(fill);
    if (gb_origin_stream_end_call(fill)) {
        on_store_result(fill, stream->result, stream->version);
    } else if (stream->result < 0 && fill->stream.backlog != NULL) {
        stop_storing(fill); /* its bytes cannot be read back */
        abort_stream(fill);
    } else if (stream->result != GOBLIN_OK) {
        if (fill->stream.use == GB_ORIGIN_STREAM_TO_STORE) {
            begin_relay(fill);
        } else {
            fill->stream.use = GB_ORIGIN_STREAM_TO_DRAIN;
        }
        gb_origin_store_pump(fill);
    } else {
        if (fill->stream.use == GB_ORIGIN_STREAM_TO_DRAIN) {
            fill->stream.use = GB_ORIGIN_STREAM_TO_RELAY; /* the next spill frees what was read */
        }
        gb_origin_deliver_backlog(fill, fill->stream.backlog);
        fill->stream.backlog = NULL;
        gb_origin_store_pump(fill);
    }
    gb_origin_fill_resume(fill);
    gb_origin_unref(fill, loop);
}

/* Stops storing if the stream is still not open and the window is full. The wait must be limited,
 * because other streams can last as long as their clients or origins like. */
static void on_open_timeout(struct gb_deadline *deadline)
{
    struct gb_origin_fill *fill = GB_CONTAINER_OF(deadline, struct gb_origin_fill, stream.deadline);
    if (fill->stream.state != GB_ORIGIN_STREAM_OPENING ||
        fill->window.mode != GB_ORIGIN_MODE_STREAM) {
        return;
    }
    if (fill->window.flow != GB_ORIGIN_FLOW_PAUSED) {
        gb_loop_arm(fill->loop, deadline, fill->loop->now_ms + GB_ORIGIN_OPEN_MS);
        return;
    }
    stop_storing(fill);
    abort_stream(fill);
}

static void begin_stream(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->window.stored == 0);
    GB_DEV_ASSERT(fill->entry.claim == GB_ORIGIN_CLAIM_STREAM);
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.mode = GB_ORIGIN_MODE_STREAM;
    (void)pthread_mutex_unlock(&fill->lock);
    fill->stream.backend = (struct gb_stream){
        .key = {fill->object.key, fill->object.key_len},
        .size = fill->head.length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN ? GOBLIN_SIZE_UNKNOWN
                                                                   : fill->head.length,
        .options = put_options(fill),
        .if_refused = GB_STREAM_STAYS,
        .done = on_stream_done,
        .gone = on_stream_gone,
        .arg = fill,
    };
    gb_origin_stream_open(fill, on_open_timeout);
}

/* Lets the followers that got no backlog request one again. */
static void on_backlog_retry(struct gb_retry *retry)
{
    struct gb_origin_fill *fill = GB_CONTAINER_OF(retry, struct gb_origin_fill, stream.retry);
    if (!gb_loop_take_or_borrow(fill->loop, BACKLOG_MIN)) {
        return;
    }
    gb_retry_leave(fill->loop, retry);
    gb_loop_give_bytes(fill->loop, BACKLOG_MIN);
    (void)pthread_mutex_lock(&fill->lock);
    gb_origin_wake_followers_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
}

/* Returns memory for a backlog of up to `len` bytes, or NULL if there is none. */
static struct gb_origin_backlog *allocate_backlog(struct gb_loop *loop, size_t len)
{
    if (!gb_limits_take_spare(loop->limits, len, GB_LIMITS_FOR_SPEED)) {
        len = gb_min(len, BACKLOG_MIN);
        if (!gb_loop_take_or_borrow(loop, len)) {
            return NULL;
        }
    }
    struct gb_origin_backlog *backlog = malloc(sizeof(*backlog) + len);
    if (backlog == NULL) {
        gb_loop_give_bytes(loop, len);
        return NULL;
    }
    backlog->len = len;
    return backlog;
}

/* Starts reading a backlog for a follower that has fallen behind the window. Returns false if no
 * follower waits for one. It also does if out of memory; the follower then tries again later, and
 * at the latest reads the stored object. */
static bool read_stream(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->stream.state == GB_ORIGIN_STREAM_IDLE && fill->stream.backlog == NULL);
    uint64_t position = 0;
    if (!gb_origin_next_slow_follower(fill, &position)) {
        return false;
    }
    struct gb_origin_backlog *backlog = fill->stream.backlog =
        allocate_backlog(fill->loop, (size_t)gb_min(fill->window.stored - position, BACKLOG_BYTES));
    if (backlog == NULL) {
        gb_origin_deliver_backlog(fill, NULL);
        gb_retry_join(fill->loop, &fill->stream.retry, on_backlog_retry);
        return false;
    }
    backlog->position = position;
    fill->stream.state = fill->stream.previous = GB_ORIGIN_STREAM_READING;
    gb_backend_stream_read(&fill->stream.backend, position, backlog->bytes, backlog->len);
    return true;
}

/* When both a read and a write are due, they alternate. */
static void read_or_write(struct gb_origin_fill *fill, uint64_t due_bytes)
{
    const bool write_due = due_bytes > 0;
    if (((write_due && fill->stream.previous == GB_ORIGIN_STREAM_READING) || !read_stream(fill)) &&
        write_due) {
        gb_origin_stream_write(fill, due_bytes);
    }
}

/* Starts the next call on a stream that relays, or ends it if no follower needs it. */
static void relay(struct gb_origin_fill *fill)
{
    struct gb_origin_stream *stream = &fill->stream;
    const struct gb_origin_window *window = &fill->window;
    const struct gb_origin_positions at = gb_origin_find_positions(fill);
    const bool may_write =
        stream->use == GB_ORIGIN_STREAM_TO_RELAY && fill->phase == GB_ORIGIN_PHASE_TRANSFER;
    const bool may_diverge =
        may_write && at.count > 1 && gb_backend_stream_may_spill_freely(&stream->backend);
    const bool is_offloading =
        may_write && at.count > 0 && window->received < fill->transfer.offload_end;
    if (at.slowest >= gb_origin_window_start(window) && !may_diverge && !is_offloading) {
        stop_storing(fill);
        abort_stream(fill);
        return;
    }
    if (stream->state != GB_ORIGIN_STREAM_IDLE) {
        return;
    }
    const uint64_t earned = gb_min(at.slowest / stream->slowdown, window->received);
    const bool has_caught_up = may_diverge && at.fastest >= gb_origin_window_start(window);
    if (is_offloading || has_caught_up) {
        stream->relay_from = gb_max(stream->relay_from, window->received - earned);
    }
    if (has_caught_up && !is_offloading) {
        fill->transfer.offload_end = 0;
    }
    const uint64_t end = gb_min(window->received, stream->relay_from + earned);
    const bool is_due = may_write && window->flow == GB_ORIGIN_FLOW_PAUSED && window->stored < end;
    /* A quarter of the window resumes the transfer. More would make the origin wait longer. */
    read_or_write(fill, is_due ? gb_max(end - window->stored, window->size / 4) : 0);
}

bool gb_origin_store_begin_relay(struct gb_origin_fill *fill)
{
    struct gb_origin_stream *stream = &fill->stream;
    const uint64_t start = gb_origin_window_start(&fill->window);
    if (fill->window.mode != GB_ORIGIN_MODE_PASS) {
        return stream->use == GB_ORIGIN_STREAM_TO_RELAY;
    }
    /* The stream could not serve a follower that has lost its bytes. */
    if (stream->state != GB_ORIGIN_STREAM_NONE ||
        gb_origin_find_positions(fill).needed_from < start) {
        return false;
    }
    invalidate_fill(fill);
    stream->use = GB_ORIGIN_STREAM_TO_RELAY;
    stream->state = GB_ORIGIN_STREAM_IDLE;
    stream->relay_from = 0;
    stream->slowdown = 1;
    stream->backend = (struct gb_stream){
        .if_refused = GB_STREAM_STAYS, .done = on_stream_done, .gone = on_stream_gone, .arg = fill};
    gb_backend_stream_begin_spill(fill->loop, &stream->backend, start);
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.mode = GB_ORIGIN_MODE_STREAM;
    fill->window.result = GB_ORIGIN_STORE_PENDING;
    fill->window.stored = start;
    (void)pthread_mutex_unlock(&fill->lock);
    return true;
}

/* Commits the stream after the last byte, unless the fill is invalidated. */
static void end_stream(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->stream.state == GB_ORIGIN_STREAM_IDLE);
    GB_ASSERT(fill->window.flow == GB_ORIGIN_FLOW_COMPLETE &&
              fill->window.stored == fill->window.received);
    if (gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_COMMIT)) {
        fill->stream.state = GB_ORIGIN_STREAM_COMMITTING;
        gb_backend_stream_commit(&fill->stream.backend);
        return;
    }
    begin_relay(fill);
    relay(fill);
}

/*
 * Returns whether the stream must wait for its followers.
 *
 * A body without a stated length may prove too long to store, and can then go on only into the
 * spool. On a full file system, the origin would be stopped until a follower had caught up. So
 * while the spool fails, the last quarter of the storable length is written at a quarter of the
 * fastest follower's speed. For example, with a limit of 100 MB the stream waits at 75 MB, is at 85
 * when the follower is at 40, and both reach 100 together.
 */
static bool must_wait_for_followers(struct gb_origin_fill *fill)
{
    const uint64_t max_bytes =
        gb_min(fill->origin->options.object_bytes, fill->loop->context->value_limit_bytes);
    const uint64_t free_bytes = max_bytes - max_bytes / RELAY_SLOWDOWN;
    if (fill->head.length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN || fill->window.stored < free_bytes ||
        fill->phase != GB_ORIGIN_PHASE_TRANSFER) {
        return false;
    }
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.is_nearly_too_long = true;
    (void)pthread_mutex_unlock(&fill->lock);
    if (!atomic_load_explicit(&fill->loop->backend->spool.is_failing, memory_order_relaxed)) {
        return false;
    }
    const struct gb_origin_positions at = gb_origin_find_positions(fill);
    return at.count > 0 && at.fastest < gb_origin_window_start(&fill->window) &&
           fill->window.stored > free_bytes + at.fastest / RELAY_SLOWDOWN;
}

/* Starts the next call if the stream is idle: a write, a read for a follower, or the commit. */
static void pump_stream(struct gb_origin_fill *fill)
{
    uint64_t unwritten = fill->window.received - fill->window.stored;
    if (fill->stream.state != GB_ORIGIN_STREAM_IDLE) {
        return;
    }
    /* Write once enough bytes have collected, or when the transfer is paused or complete. */
    bool write_due = unwritten >= GB_ORIGIN_FLUSH_BYTES ||
                     (unwritten > 0 && fill->window.flow != GB_ORIGIN_FLOW_RUNNING);
    if (fill->window.flow == GB_ORIGIN_FLOW_COMPLETE && !write_due) {
        end_stream(fill);
    } else if (must_wait_for_followers(fill)) {
        (void)read_stream(fill);
    } else {
        read_or_write(fill, write_due ? unwritten : 0);
    }
}

void gb_origin_store_serve_followers(struct gb_origin_fill *fill)
{
    if (fill->window.mode == GB_ORIGIN_MODE_STREAM && fill->stream.state != GB_ORIGIN_STREAM_NONE) {
        gb_origin_store_pump(fill);
    }
}

void gb_origin_store_pump(struct gb_origin_fill *fill)
{
    /* A body of unknown length has turned out too large to store. */
    const bool is_too_long = fill->window.received > fill->origin->options.object_bytes;
    if (is_too_long && fill->window.mode == GB_ORIGIN_MODE_BUFFER) {
        invalidate_fill(fill);
        stop_storing(fill);
    } else if (is_too_long && fill->window.mode == GB_ORIGIN_MODE_STREAM &&
               fill->stream.use == GB_ORIGIN_STREAM_TO_STORE) {
        begin_relay(fill);
    }
    switch (fill->window.mode) {
    case GB_ORIGIN_MODE_PASS:
        gb_origin_store_maybe_finish(fill);
        break;
    case GB_ORIGIN_MODE_BUFFER:
        if (fill->window.flow == GB_ORIGIN_FLOW_COMPLETE) {
            put_whole(fill);
        } else if (fill->window.flow == GB_ORIGIN_FLOW_PAUSED &&
                   gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_STREAM)) {
            begin_stream(fill);
        } else if (fill->window.flow == GB_ORIGIN_FLOW_PAUSED) {
            stop_storing(fill);
        }
        break;
    case GB_ORIGIN_MODE_STREAM:
        if (fill->stream.use == GB_ORIGIN_STREAM_TO_STORE) {
            pump_stream(fill);
        } else {
            relay(fill);
        }
        break;
    case GB_ORIGIN_MODE_PAGES:
        gb_page_fill_advance(fill);
        break;
    }
}

void gb_origin_store_abort(struct gb_origin_fill *fill, int error)
{
    if (fill->window.mode == GB_ORIGIN_MODE_PAGES) {
        gb_page_fill_advance(fill);
        return;
    }
    if (fill->window.mode == GB_ORIGIN_MODE_STREAM &&
        fill->stream.use != GB_ORIGIN_STREAM_TO_STORE && error != GOBLIN_ECLOSED) {
        relay(fill);
        return;
    }
    (void)pthread_mutex_lock(&fill->lock);
    bool was_decided = fill->window.result != GB_ORIGIN_STORE_PENDING;
    fill->window.mode = GB_ORIGIN_MODE_PASS;
    if (!was_decided) {
        fill->window.result = GB_ORIGIN_STORE_NEVER;
    }
    (void)pthread_mutex_unlock(&fill->lock);
    if (!was_decided && fill->stream.state != GB_ORIGIN_STREAM_NONE) {
        abort_stream(fill);
        return;
    }
    gb_origin_store_maybe_finish(fill);
}

/* ---- deciding whether to store -------------------------------------------------------------- */

/* Sets object.key to the base key, or to the variant's key. Returns false if that key is too long
 * or out of memory. */
static bool choose_key(struct gb_origin_fill *fill)
{
    fill->object.key = malloc(fill->request.base.len + GB_ORIGIN_SUFFIX_MAX);
    if (fill->object.key == NULL) {
        return false;
    }
    memcpy(fill->object.key, fill->request.base.data, fill->request.base.len);
    if (fill->response.variant.len == 0) {
        fill->object.key_len = fill->request.base.len;
    } else {
        fill->object.key_len = gb_origin_variant_key(fill->object.key, fill->request.base.len,
                                                     fill->response.variant.bytes);
    }
    return fill->object.key_len <= GOBLIN_KEY_MAX;
}

bool gb_origin_is_event_stream(const struct gb_origin_head *head)
{
    const struct gb_http_text events = GB_HTTP_TEXT("text/event-stream");
    if (head->length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN) {
        return false;
    }
    struct gb_http_text type = gb_origin_head_find(head->lines, GB_HTTP_TEXT("Content-Type"));
    type.len = gb_min(type.len, events.len);
    return gb_http_text_same_name(type, events);
}

/* A server error never replaces a stored response that is not one itself. */
bool gb_origin_store_may_keep(const struct gb_origin_fill *fill)
{
    const struct gb_origin_head *head = &fill->head;
    bool fits = head->length == GB_ORIGIN_HEAD_LENGTH_UNKNOWN
                    ? !gb_origin_is_event_stream(head)
                    : head->length <= gb_min(fill->origin->options.object_bytes,
                                             fill->loop->context->value_limit_bytes);
    bool displaces = fill->head.cache.status >= 500 && fill->request.old.is_object &&
                     fill->request.old.cache.status < 500;
    return !gb_origin_is_unstored(fill) && fits && !displaces &&
           gb_origin_head_may_keep(head, &fill->request.control);
}

void gb_origin_store_begin(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->storing != GB_ORIGIN_STORING_CHOSEN &&
                  fill->outcome == GB_ORIGIN_REQUESTING);
    bool streams =
        fill->head.length != GB_ORIGIN_HEAD_LENGTH_UNKNOWN && fill->head.length > fill->window.size;
    if (!gb_origin_store_may_keep(fill) || !choose_key(fill) ||
        !gb_origin_build_meta(fill, &fill->head) ||
        (streams && !gb_origin_claim_take(fill, GB_ORIGIN_CLAIM_STREAM))) {
        return;
    }
    fill->storing = GB_ORIGIN_STORING_CHOSEN;
    if (streams) {
        begin_stream(fill);
    }
}
