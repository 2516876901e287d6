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

/* A lane's newest segment, and where appending can continue in it. */
struct resumption {
    struct gb_segment *segment;
    uint64_t end; /* 0: nowhere */
};

static struct resumption reopen_newest(struct goblin *store, unsigned lane)
{
    struct gb_segments *segments = &store->segments;
    struct gb_segment *segment = newest_of(segments, lane);
    if (segment == NULL || segment->generation < store->drives[0].identity.floor ||
        atomic_load(&segment->failing)) {
        return (struct resumption){.end = 0};
    }
    uint64_t end = find_end(segments, segment);
    if (end > 0) {
        gb_segments_reopen(segments, segment);
    }
    return (struct resumption){segment, end};
}

void gb_resume_if_stalled(struct goblin *store)
{
    if (!is_stalled(&store->segments)) {
        return;
    }
    /* Recovery would not replay a segment that a checkpoint lists as complete. So all are reopened
     * before a new checkpoint is written, which then lists none of them. */
    struct resumption resumptions[GB_LANES_MAX];
    unsigned lanes = store->lane_count;
    bool listed = false;
    for (unsigned i = 0; i < lanes; i++) {
        resumptions[i] = reopen_newest(store, i);
        listed |= resumptions[i].end > 0 && resumptions[i].segment->named;
    }
    bool stays_listed = listed && gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING) < 0;
    for (unsigned i = 0; i < lanes; i++) {
        const struct resumption *at = &resumptions[i];
        if (at->end > 0 && stays_listed && at->segment->named) {
            gb_segments_seal(&store->segments, at->segment);
        } else if (at->end > 0) {
            gb_lane_resume(&store->lanes[i], at->segment, at->end);
        }
    }
}
