/*
 * Reopening unfinished segments when none is free.
 *
 * The cleaner may copy into the last free segment. If the process dies during that copy, recovery
 * finds both segments partly live and nowhere to copy to, so nothing could ever be freed again.
 * The cleaner then continues in the segment it had started. It does the same if a failed write or
 * sync has closed that segment.
 */
#include "engine/log/headers.h"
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

struct search {
    unsigned lane;
    struct gb_segment *newest;
};

static bool note_if_newest(void *arg, struct gb_segment *segment)
{
    struct search *search = arg;
    if (gb_segment_is_log(segment) && segment->lane == search->lane &&
        (search->newest == NULL || segment->generation > search->newest->generation)) {
        search->newest = segment;
    }
    return false;
}

static struct gb_segment *newest_of(struct gb_segments *segments, unsigned lane)
{
    struct search search = {.lane = lane};
    (void)gb_segments_visit(segments, 0, note_if_newest, &search);
    return search.newest;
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
    struct gb_segment_reader tape;
    if (gb_segment_reader_open(&tape, segments, segment) < 0) {
        return 0;
    }
    uint64_t used = 0;
    bool sealed = false;
    int rc = gb_segment_reader_records(&tape, skip_record, NULL, &used, &sealed);
    gb_segment_reader_close(&tape);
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
            (void)gb_lane_resume(&store->lanes[i], at->segment, at->end);
        }
    }
}

/* An error closed it, and all that it holds is as it should be. */
static bool was_interrupted(struct goblin *store, const struct gb_segment *segment)
{
    const struct gb_drive *drive = gb_store_drive(store, segment);
    const struct gb_segment_cleaning *cleaning = &segment->cleaning;
    return gb_segments_status(&store->segments, segment) == GB_SEGMENT_SEALED &&
           (atomic_load(&segment->failing) || cleaning->phase == GB_PHASE_REWRITTEN) &&
           cleaning->phase != GB_PHASE_EMPTIED && !atomic_load(&segment->unsafe) &&
           atomic_load(&segment->pending) == 0 && store->lanes[segment->lane].lost_serial == 0 &&
           atomic_load(&segment->written) >= segment->used_bytes &&
           segment->generation >= drive->identity.floor &&
           !gb_segments_is_retired(&store->segments, segment->drive) &&
           !gb_outage_is_possible(&drive->write_outage);
}

static bool resume_interrupted(struct goblin *store, struct gb_segment *segment)
{
    struct gb_segments *segments = &store->segments;
    uint64_t end = find_end(segments, segment);
    if (end == 0 || gb_headers_write(store, segment, 0) < 0 ||
        gb_headers_write(store, segment, 1) < 0) {
        return false;
    }
    gb_segments_restore(segments, segment);
    gb_segments_reopen(segments, segment);
    /* A checkpoint may list it as complete; a new one does not. */
    bool resumed = gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING) >= 0 &&
                   gb_lane_resume(&store->lanes[segment->lane], segment, end);
    if (!resumed) {
        gb_segments_seal(segments, segment);
    }
    segment->cleaning.phase = resumed ? GB_PHASE_NONE : GB_PHASE_REWRITTEN;
    return resumed;
}

bool gb_resume_after_errors(struct goblin *store)
{
    bool resumed = false;
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_segment *segment = newest_of(&store->segments, i);
        int64_t now_ms = gb_device_now_ms(store);
        if (segment != NULL && was_interrupted(store, segment) &&
            gb_backoff_is_due(&segment->cleaning.rewrite, now_ms)) {
            gb_backoff_extend(&segment->cleaning.rewrite, now_ms);
            resumed |= resume_interrupted(store, segment);
        }
    }
    return resumed;
}
