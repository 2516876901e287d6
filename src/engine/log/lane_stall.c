/*
 * Reads from a lane's write blocks without waiting for a stalled write or a blocked lock holder.
 *
 * The holder of the lane's lock declares a *stall* before a call that may block, and leaves the
 * write blocks unchanged until the stall ends. Ending it takes stall.lock. A reader that holds
 * stall.lock and sees a stall can therefore copy from the blocks safely.
 */
#include <string.h>
#include <time.h>

#include "base/assert.h"
#include "engine/disk/segment_reader.h"
#include "engine/log/lane_internal.h"

#define PAUSE_NS 20000 /* between attempts to lock a lane that is busy but not stalled */

void gb_lane_stall_begin(struct gb_lane *lane)
{
    (void)pthread_mutex_lock(&lane->stall.lock);
    lane->stall.depth++;
    (void)pthread_mutex_unlock(&lane->stall.lock);
}

void gb_lane_stall_end(struct gb_lane *lane)
{
    (void)pthread_mutex_lock(&lane->stall.lock);
    GB_DEV_ASSERT(lane->stall.depth > 0);
    lane->stall.depth--;
    (void)pthread_mutex_unlock(&lane->stall.lock);
}

struct gb_cursor *gb_lane_acquire_cursor(struct gb_lane *lane, uint32_t bytes, bool nowait)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (nowait) {
        return gb_residency_acquire(lane->store, &lane->cursor, bytes, true);
    }
    gb_lane_stall_begin(lane);
    /* Other threads may build and free the ordered set at any time. So a failed attempt is repeated
     * if a set existed at its start, or was created since. */
    struct goblin *store = lane->store;
    const uint64_t builds = atomic_load(&store->ordered.builds);
    const bool had_ordered = gb_ordered_bytes(&store->ordered) > 0;
    struct gb_cursor *cursor = gb_residency_acquire(store, &lane->cursor, bytes, false);
    if (cursor == NULL) {
        const bool has_dropped = gb_ordered_drop(store);
        if (has_dropped || had_ordered || atomic_load(&store->ordered.builds) != builds) {
            cursor = gb_residency_acquire(store, &lane->cursor, bytes, false);
        }
    }
    gb_lane_stall_end(lane);
    return cursor;
}

/* Acquires a lock that keeps the write blocks from changing, and returns it: the lane's lock, or
 * stall.lock if the lane's holder is stalled. */
static pthread_mutex_t *lock_write_blocks(struct gb_lane *lane)
{
    const struct timespec pause = {.tv_nsec = PAUSE_NS};
    while (!gb_lane_try_lock(lane)) {
        (void)pthread_mutex_lock(&lane->stall.lock);
        if (lane->stall.depth > 0) {
            return &lane->stall.lock;
        }
        (void)pthread_mutex_unlock(&lane->stall.lock);
        (void)nanosleep(&pause, NULL);
    }
    return &lane->lock;
}

/* Copies a range in pieces of up to GB_BLOCK bytes, each from the write blocks or, if they do not
 * have it, from the device. Returns GB_PEEKED_MIXED or an error. */
static int copy_mixed(const struct gb_lane *lane, const struct gb_segment *segment, uint64_t offset,
                      unsigned char *to, uint32_t len)
{
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open_narrow(&reader, &lane->store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    reader.window_bytes = gb_min(reader.window_bytes, gb_align_down(len, GB_BLOCK));
    for (uint32_t done = 0, n = 0; rc == 0 && done < len; done += n) {
        n = (uint32_t)gb_min(len - done, GB_BLOCK - (offset + done) % GB_BLOCK);
        if (!gb_lane_copy_blocks(lane, segment, offset + done, to + done, n)) {
            const unsigned char *bytes = NULL;
            rc = gb_segment_reader_at(&reader, offset + done, n, &bytes);
            if (rc == 0) {
                memcpy(to + done, bytes, n);
            }
        }
    }
    gb_segment_reader_close(&reader);
    return rc < 0 ? rc : GB_PEEKED_MIXED;
}

int gb_lane_peek(struct gb_lane *lane, struct gb_segment *segment, uint64_t offset, void *to,
                 uint32_t len, uint64_t end)
{
    pthread_mutex_t *lock = lock_write_blocks(lane);
    if (lock == &lane->lock && !lane->queue->io->ops->submit_waits) {
        (void)gb_lane_reap(lane, 0);
    }
    int rc = GB_PEEKED_NOTHING;
    if (atomic_load(&segment->written) < end) {
        if (gb_lane_copy_blocks(lane, segment, offset, to, len)) {
            rc = GB_PEEKED_BLOCKS;
        } else {
            rc = copy_mixed(lane, segment, offset, to, len);
        }
    }
    (void)pthread_mutex_unlock(lock);
    return rc;
}
