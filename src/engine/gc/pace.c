/* Credits writers for the cleaner's progress, and pauses the cleaner. See pace.h. */
#include "engine/gc/pace.h"

#include <time.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/log/drive_cache.h"
#include "engine/log/lane_internal.h"
#include "engine/log/throttle.h"

#define STRIDE_BYTES (32 * GB_KIB) /* of the victim, between updates of credit and pacing */
/* The cleaner works at least this long between two pauses. */
#define BUSY_NS      INT64_C(250000)
#define REST_SHARE   3  /* pause ÷ time worked, at a slack of 100 percent */
#define YIELD_SLACK  10 /* percent; with less slack the cleaner does not yield the drive */
#define REST_MAX_NS  INT64_C(20000000)

void gb_pace_init(struct gb_pace *pace, uint32_t target, uint64_t position)
{
    *pace = (struct gb_pace){.position = position, .resumed_ns = gb_now_ns(), .target = target};
}

void gb_pace_credit(struct gb_pace *pace, const struct gb_mover *mover, uint64_t position)
{
    GB_DEV_ASSERT(pace->charged_bytes <= mover->cost_bytes);
    uint64_t passed = position > pace->position ? position - pace->position : 0;
    uint64_t moved = mover->cost_bytes - pace->charged_bytes;
    gb_throttle_earn(mover->store, (int64_t)passed - (int64_t)moved);
    pace->position += passed;
    pace->charged_bytes += moved;
}

/* Pauses the cleaner if it can afford to. The more segments are free, and the less credit writers
 * have taken in advance, the longer the pause. */
static void rest(struct gb_pace *pace, struct gb_mover *mover)
{
    struct goblin *store = mover->store;
    if (!store->cleaner.running || atomic_load(&store->stopping)) {
        return;
    }
    /* The reserve may have grown since the target was set. */
    int64_t reserve =
        (int64_t)gb_min(gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN), pace->target - 1);
    int64_t spare =
        (int64_t)gb_min(gb_segments_free_count(&store->segments), pace->target) - reserve;
    /* The slack is a percentage: the spare segments as a share of those that the target requires,
     * multiplied by the share of the writers' advance credit that is still unused. */
    int64_t slack = spare * gb_throttle_percent_left(store) / (pace->target - reserve);
    int64_t busy_ns = gb_now_ns() - pace->resumed_ns;
    mover->ahead.gentle = gb_drive_cache_has_readers(&gb_store_drive(store, mover->segment)->cache);
    if (slack > YIELD_SLACK) {
        gb_drive_caches_yield(store);
    }
    int64_t rested_ns = gb_now_ns() - pace->resumed_ns - busy_ns;
    if (busy_ns + rested_ns < BUSY_NS) {
        return;
    }
    int64_t rest_ns = REST_SHARE * busy_ns * slack / 100 - rested_ns;
    if (rest_ns > 0) {
        const struct timespec pause = {.tv_nsec = rest_ns < REST_MAX_NS ? rest_ns : REST_MAX_NS};
        (void)nanosleep(&pause, NULL);
    }
    pace->resumed_ns = gb_now_ns();
}

void gb_pace_advance(struct gb_pace *pace, struct gb_mover *mover, uint64_t position)
{
    if (position >= pace->position + STRIDE_BYTES) {
        gb_pace_credit(pace, mover, position);
        rest(pace, mover);
    }
}
