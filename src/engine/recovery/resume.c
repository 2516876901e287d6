/*
 * Reopening unfinished segments when none is free.
 *
 * The cleaner may copy into the last free segment. If the process dies during that copy, recovery
 * finds both segments partly live and nowhere to copy to, so nothing could ever be freed again.
 * The cleaner then continues in the segment it had started.
 */
#include "engine/log/lane_internal.h"
#include "engine/recovery/recover.h"

/* With a segment lost, nothing tells which one is the newest of a lane. */
static bool is_stalled(const struct gb_segments *segments)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->table[i].status != GB_SEGMENT_SEALED) {
            return false;
        }
    }
    return true;
}

static struct gb_segment *newest_of(struct gb_segments *segments, unsigned lane)
{
    struct gb_segment *newest = NULL;
    for (uint32_t i = 0; i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->lane == lane && (newest == NULL || segment->generation > newest->generation)) {
            newest = segment;
        }
    }
    return newest;
}

static int skip_record(void *arg, const struct gb_entry *entry)
{
    (void)arg;
    (void)entry;
    return 0;
}

/* Where appending can continue; 0 if the segment has a footer or cannot be read. The scan goes to
 * the end of the file, so no valid record is stored behind that place. */
static uint64_t find_end(struct gb_segments *segments, const struct gb_segment *segment)
{
    struct gb_tape tape;
    if (gb_tape_open(&tape, segments, segment) < 0) {
        return 0;
    }
    uint64_t used = 0;
    bool sealed = false;
    int rc = gb_tape_records(&tape, skip_record, NULL, &used, &sealed);
    gb_tape_close(&tape);
    return rc == 0 && !sealed ? gb_align_up(gb_max(used, segment->used_bytes), GB_BLOCK) : 0;
}

static void resume_lane(struct goblin *store, struct gb_lane *lane)
{
    struct gb_segments *segments = &store->segments;
    struct gb_segment *segment = newest_of(segments, lane->number);
    if (segment == NULL || segment->generation < store->drives[0].identity.floor ||
        atomic_load(&segment->failing)) {
        return;
    }
    uint64_t end = find_end(segments, segment);
    if (end == 0) {
        return;
    }
    gb_segments_reopen(segments, segment);
    /* Recovery would not replay a segment that a checkpoint lists as complete. */
    if (segment->named && gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING) < 0) {
        gb_segments_seal(segments, segment);
        return;
    }
    gb_lane_resume(lane, segment, end);
}

void gb_resume_if_stalled(struct goblin *store)
{
    if (!is_stalled(&store->segments)) {
        return;
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        resume_lane(store, &store->lanes[i]);
    }
}
