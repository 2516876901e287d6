/* The calls on a fill's stream. See origin_stream.h. */
#include "server/origin/origin_stream.h"

#include "base/assert.h"
#include "base/bits.h"
#include "server/origin/origin_internal.h"

void gb_origin_stream_open(struct gb_origin_fill *fill, void (*on_timeout)(struct gb_deadline *))
{
    GB_DEV_ASSERT(fill->stream.state == GB_ORIGIN_STREAM_NONE);
    fill->stream.deadline.fire = on_timeout;
    gb_loop_arm(fill->loop, &fill->stream.deadline, fill->loop->now_ms + GB_ORIGIN_OPEN_MS);
    fill->stream.state = GB_ORIGIN_STREAM_OPENING;
    gb_backend_stream_begin(fill->loop, &fill->stream.backend);
}

void gb_origin_stream_write(struct gb_origin_fill *fill, uint64_t max_bytes)
{
    struct gb_origin_window *window = &fill->window;
    const uint64_t unwritten = window->received - window->stored;
    GB_DEV_ASSERT(fill->stream.state == GB_ORIGIN_STREAM_IDLE && window->writing == 0);
    GB_DEV_ASSERT(unwritten > 0 && unwritten <= window->size);
    const size_t offset = (size_t)(window->stored % window->size);
    (void)pthread_mutex_lock(&fill->lock);
    window->writing = (size_t)gb_min(gb_min(unwritten, max_bytes), window->size - offset);
    (void)pthread_mutex_unlock(&fill->lock);
    fill->stream.state = fill->stream.previous = GB_ORIGIN_STREAM_WRITING;
    if (fill->stream.use == GB_ORIGIN_STREAM_TO_STORE) {
        gb_backend_stream_write(&fill->stream.backend, window->bytes + offset, window->writing);
    } else {
        gb_backend_stream_spill(&fill->stream.backend, window->bytes + offset, window->writing,
                                gb_origin_find_positions(fill).needed_from);
    }
}

bool gb_origin_stream_end_call(struct gb_origin_fill *fill)
{
    const enum gb_origin_stream_state call = fill->stream.state;
    const bool has_failed = fill->stream.backend.result < 0;
    GB_DEV_ASSERT(call != GB_ORIGIN_STREAM_NONE && call != GB_ORIGIN_STREAM_IDLE);
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.stored += has_failed ? 0 : fill->window.writing;
    fill->window.writing = 0;
    (void)pthread_mutex_unlock(&fill->lock);
    const bool stays = fill->stream.backend.result != GOBLIN_OK &&
                       fill->stream.backend.if_refused == GB_STREAM_STAYS;
    const bool has_ended = (call == GB_ORIGIN_STREAM_COMMITTING && !stays) ||
                           (call == GB_ORIGIN_STREAM_OPENING && has_failed);
    fill->stream.state = has_ended ? GB_ORIGIN_STREAM_NONE : GB_ORIGIN_STREAM_IDLE;
    return has_ended;
}

void gb_origin_stream_release(struct gb_origin_fill *fill)
{
    GB_DEV_ASSERT(fill->stream.state != GB_ORIGIN_STREAM_NONE);
    fill->stream.state = GB_ORIGIN_STREAM_NONE;
    (void)pthread_mutex_lock(&fill->lock);
    fill->window.writing = 0;
    gb_origin_fill_wake_home_locked(fill);
    (void)pthread_mutex_unlock(&fill->lock);
}
