/*
 * Keeps track of the segments that garbage collection has failed to empty. Such a segment waits for
 * free space, or for the end of a pause that grows with repeated failures, before victim.c chooses
 * it again. victim.h describes the functions.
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

static bool forget_failures(void *arg, struct gb_segment *segment)
{
    (void)arg;
    segment->cleaning.collect = segment->cleaning.rewrite = (struct gb_backoff){0};
    atomic_store(&segment->cleaning.error, 0);
    return false;
}

void gb_victim_forget_failures(struct goblin *store)
{
    (void)gb_segments_visit(&store->segments, 0, forget_failures, NULL);
}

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
