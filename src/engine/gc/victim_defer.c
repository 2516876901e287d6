/*
 * Keeps track of the segments (the files of the log) that garbage collection has failed to empty,
 * so that it does not keep choosing the same *victim*. A segment is skipped for one of two
 * reasons:
 * - There was no free segment for its live records. It then has GB_WAIT_FOR_SPACE, until
 *   gb_victim_clear_no_space ends the wait of all such segments.
 * - An error has occurred, and gb_victim_defer has stored it for the writers that wait for space.
 *   After the first two failures the segment may be tried again at once. From the third on it has a
 *   *back-off*, a pause that grows with each failure.
 *
 * victim.c makes the choice, and victim.h states when each function is called. The static functions
 * are callbacks of gb_segments_visit, and return false so that it visits every segment.
 */
#include "base/assert.h"
#include "engine/gc/victim.h"

static bool end_wait_for_space(void *arg, struct gb_segment *segment)
{
    (void)arg;
    if (segment->cleaning.wait == GB_WAIT_FOR_SPACE) {
        segment->cleaning.wait = GB_WAIT_NONE;
    }
    return false;
}

void gb_victim_clear_no_space(struct goblin *store)
{
    (void)gb_segments_visit(&store->segments, 0, end_wait_for_space, NULL);
}

void gb_victim_defer(struct goblin *store, struct gb_segment *segment, int error)
{
    GB_DEV_ASSERT(error < 0);
    GB_DEV_ASSERT(gb_segments_status(&store->segments, segment) == GB_SEGMENT_SEALED);
    atomic_store(&segment->cleaning.error, error);
    segment->cleaning.failures++;
    if (segment->cleaning.failures > 2) {
        gb_backoff_extend(&segment->cleaning.collect, gb_device_now_ms(store));
    }
}

/* Clears the segment's error and both back-offs: for its collection, and for rewriting its data
 * after a failed sync. */
static bool forget_failures(void *arg, struct gb_segment *segment)
{
    (void)arg;
    segment->cleaning.collect = segment->cleaning.rewrite = (struct gb_backoff){};
    atomic_store(&segment->cleaning.error, 0);
    return false;
}

void gb_victim_forget_failures(struct goblin *store)
{
    (void)gb_segments_visit(&store->segments, 0, forget_failures, NULL);
}

/* Clears the segment's error once its back-off has elapsed. The error stays while the segment is
 * *at risk*: a sync has failed, and that data has not been rewritten or moved yet. */
static bool expire_error(void *arg, struct gb_segment *segment)
{
    const int64_t *now_ms = arg;
    if (atomic_load(&segment->cleaning.error) < 0 && !gb_segment_is_at_risk(segment) &&
        gb_backoff_is_due(&segment->cleaning.collect, *now_ms)) {
        atomic_store(&segment->cleaning.error, 0);
    }
    return false;
}

void gb_victim_expire_errors(struct goblin *store)
{
    int64_t now_ms = gb_device_now_ms(store);
    (void)gb_segments_visit(&store->segments, 0, expire_error, &now_ms);
}
