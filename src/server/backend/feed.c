/* Upload buffers whose size adapts to the client's speed; see feed.h. */
#include "server/backend/feed.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/macros.h"

/* The factor by which the next buffer grows when one has filled quickly. */
#define GROWTH 4u

/* Takes the memory for a buffer of up to `wanted` bytes and returns its size, or 0 if not even the
 * bytes that have been filled would fit. */
static size_t take_memory(struct gb_feed *feed, size_t wanted)
{
    for (size_t bytes = wanted; bytes > GB_LIMITS_BUFFER_MIN_BYTES; bytes /= 2) {
        if (gb_limits_take_spare(feed->loop->limits, bytes, GB_LIMITS_FOR_COPY)) {
            return bytes;
        }
    }
    size_t bytes = (size_t)gb_min(wanted, GB_LIMITS_BUFFER_MIN_BYTES);
    if (!gb_account_raise(feed->account, bytes + GB_FEED_RESERVED_BYTES, GB_LIMITS_LEVEL_REQUEST)) {
        bytes = (size_t)gb_min(bytes, GB_FEED_RESERVED_BYTES);
    }
    return bytes > feed->filled && gb_account_spend(feed->account, bytes) ? bytes : 0;
}

static void give_memory(struct gb_feed *feed, size_t size)
{
    if (size > GB_LIMITS_BUFFER_MIN_BYTES) {
        gb_loop_give_bytes(feed->loop, size);
    } else {
        gb_account_refund(feed->account, size);
    }
}

static void free_buffer(struct gb_feed *feed, unsigned char **bytes, size_t size)
{
    if (*bytes != NULL) {
        free(*bytes);
        *bytes = NULL;
        give_memory(feed, size);
    }
}

/* Replaces the buffer being filled with one of up to `wanted` bytes, and keeps its contents.
 * Returns false, and changes nothing, if there is no memory. */
static bool replace_buffer(struct gb_feed *feed, size_t wanted)
{
    size_t size = take_memory(feed, wanted);
    unsigned char *bytes = size > 0 ? malloc(size) : NULL;
    if (bytes == NULL) {
        give_memory(feed, size);
        return false;
    }
    if (feed->bytes != NULL) {
        memcpy(bytes, feed->bytes, feed->filled);
    }
    free_buffer(feed, &feed->bytes, feed->size);
    feed->bytes = bytes;
    feed->size = size;
    return true;
}

static void arm_stall_timer(struct gb_feed *feed)
{
    feed->filled_when_armed = feed->filled;
    gb_loop_arm(feed->loop, &feed->stall_timer,
                feed->loop->now_ms + feed->loop->limits->set.hold_ms);
}

/* Checks the client's progress every limits.hold_ms. If the client has stalled, releases the large
 * buffer: by moving its contents to a small one if they fit, else by having the owner write it. */
static void on_stall_timer(struct gb_deadline *deadline)
{
    struct gb_feed *feed = GB_CONTAINER_OF(deadline, struct gb_feed, stall_timer);
    if (feed->filled == feed->size) {
        return; /* the upload is waiting for the store, not for the client */
    }
    if (feed->filled - feed->filled_when_armed >= GB_LIMITS_PROGRESS_BYTES) {
        arm_stall_timer(feed);
        return;
    }
    if (feed->filled < GB_LIMITS_BUFFER_MIN_BYTES) {
        /* On failure the large buffer stays. */
        (void)replace_buffer(feed, GB_LIMITS_BUFFER_MIN_BYTES);
        return;
    }
    feed->slow = true;
    feed->on_due(feed);
}

bool gb_feed_is_due(const struct gb_feed *feed)
{
    return feed->bytes != NULL && (feed->filled == feed->size || feed->slow);
}

size_t gb_feed_space(struct gb_feed *feed, uint64_t left, unsigned char **to)
{
    if (feed->bytes == NULL) {
        if (!replace_buffer(feed, (size_t)gb_min(feed->wanted, left))) {
            return 0;
        }
        feed->since_ms = feed->loop->now_ms;
        if (feed->size > GB_LIMITS_BUFFER_MIN_BYTES) {
            feed->stall_timer.fire = on_stall_timer;
            arm_stall_timer(feed);
        }
    }
    *to = feed->bytes + feed->filled;
    return (size_t)gb_min(feed->size - feed->filled, left);
}

void gb_feed_write(struct gb_feed *feed, struct gb_stream *stream)
{
    const struct gb_limits_options *set = &feed->loop->limits->set;
    GB_ASSERT(feed->writing == NULL && feed->filled > 0);
    size_t len = feed->filled;
    /* Size the next buffer: minimal after a stall, larger if this one filled quickly, else the
     * same. The two buffers share upload_bytes. */
    bool quick = feed->loop->now_ms - feed->since_ms < set->hold_ms;
    uint64_t growth = quick ? GROWTH : 1;
    uint64_t next = feed->slow ? 0 : feed->size * growth;
    feed->wanted =
        (size_t)gb_min(gb_max(next, GB_LIMITS_BUFFER_MIN_BYTES), (set->upload_bytes + 1) / 2);
    gb_feed_stop(feed);
    feed->writing = feed->bytes;
    feed->writing_size = feed->size;
    feed->bytes = NULL;
    feed->filled = 0;
    feed->slow = false;
    gb_backend_stream_write(stream, feed->writing, len);
}

void gb_feed_written(struct gb_feed *feed)
{
    free_buffer(feed, &feed->writing, feed->writing_size);
}

void gb_feed_stop(struct gb_feed *feed)
{
    if (gb_wheel_is_armed(&feed->stall_timer)) {
        gb_wheel_drop(&feed->loop->wheel, &feed->stall_timer);
    }
}

void gb_feed_fini(struct gb_feed *feed)
{
    gb_feed_stop(feed);
    gb_feed_written(feed);
    free_buffer(feed, &feed->bytes, feed->size);
    feed->filled = 0;
}
