/* Reading from a lane's write blocks while its writes, or the holder of its lock, are stalled. */
#include <string.h>
#include <time.h>

#include "engine/disk/segment_reader.h"
#include "engine/log/lane_internal.h"

#define PAUSE_NS 20000 /* between two tries for a lane whose holder is at work */

void gb_lane_stall_begin(struct gb_lane *lane)
{
    (void)pthread_mutex_lock(&lane->stall.lock);
    lane->stall.depth++;
    (void)pthread_mutex_unlock(&lane->stall.lock);
}

void gb_lane_stall_end(struct gb_lane *lane)
{
    (void)pthread_mutex_lock(&lane->stall.lock);
    lane->stall.depth--;
    (void)pthread_mutex_unlock(&lane->stall.lock);
}

bool gb_lane_renew_cursor(struct gb_lane *lane)
{
    gb_lane_stall_begin(lane);
    bool renewed = gb_residency_renew(lane->store, &lane->cursor);
    gb_lane_stall_end(lane);
    return renewed;
}

/* Returns the lock that now keeps the write blocks as they are. */
static pthread_mutex_t *hold_still(struct gb_lane *lane)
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

/* What no write block has is on the device. */
static int copy_mixed(const struct gb_lane *lane, const struct gb_segment *segment, uint64_t offset,
                      unsigned char *to, uint32_t len)
{
    struct gb_segment_reader tape;
    int rc = gb_segment_reader_open_narrow(&tape, &lane->store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    for (uint32_t done = 0, n = 0; rc == 0 && done < len; done += n) {
        n = (uint32_t)gb_min(len - done, GB_BLOCK - (offset + done) % GB_BLOCK);
        if (!gb_lane_copy_blocks(lane, segment, offset + done, to + done, n)) {
            const unsigned char *bytes = NULL;
            rc = gb_segment_reader_at(&tape, offset + done, n, &bytes);
            if (rc == 0) {
                memcpy(to + done, bytes, n);
            }
        }
    }
    gb_segment_reader_close(&tape);
    return rc < 0 ? rc : GB_PEEKED_MIXED;
}

int gb_lane_peek(struct gb_lane *lane, struct gb_segment *segment, uint64_t offset, void *to,
                 uint32_t len, uint64_t end)
{
    pthread_mutex_t *lock = hold_still(lane);
    if (lock == &lane->lock && !lane->queue->io->ops->submit_waits) {
        (void)gb_lane_reap(lane, 0);
    }
    int rc = GB_PEEKED_NOTHING;
    if (atomic_load(&segment->written) < end) {
        rc = gb_lane_copy_blocks(lane, segment, offset, to, len)
                 ? GB_PEEKED_BLOCKS
                 : copy_mixed(lane, segment, offset, to, len);
    }
    (void)pthread_mutex_unlock(lock);
    return rc;
}
