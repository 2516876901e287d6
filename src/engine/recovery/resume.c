/*
 * Reopens unfinished segments when no segment is free.
 *
 * Problem: The cleaner may copy records into the last free segment. If the process dies during that
 * copy, recovery finds both the source and the destination partly live, with no free segment to
 * copy to. No segment could ever be freed again. The same happens if a failed write or sync closes
 * the destination, or if the store is closed after an error has interrupted the copy.
 *
 * Method: Reopen each lane's newest segment if it has no footer, so that the cleaner can append
 * after its last record.
 *
 * Invariants: Only the newest segment of a lane is reopened, which keeps the lane's records in
 * order. Nothing is appended while a checkpoint lists the segment as complete, because recovery
 * would not replay the new records.
 */
#include "base/assert.h"
#include "engine/log/headers.h"
#include "engine/log/lane_internal.h"
#include "engine/recovery/recover.h"

/* Returns whether all segments are sealed, so that none is free. Returns false if a segment is
 * lost, because the newest segment of a lane is then unknown. */
static bool is_stalled(const struct gb_segments *segments)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->table[i].status != GB_SEGMENT_SEALED) {
            return false;
        }
    }
    return true;
}

struct resume_search {
    unsigned lane;
    struct gb_segment *newest;
};

static bool keep_if_newest(void *arg, struct gb_segment *segment)
{
    struct resume_search *search = arg;
    if (gb_segment_is_log(segment) && segment->lane == search->lane &&
        (search->newest == NULL || segment->generation > search->newest->generation)) {
        search->newest = segment;
    }
    return false;
}

/* Returns the lane's segment with the highest generation, or NULL if it has none. */
static struct gb_segment *find_newest(struct gb_segments *segments, unsigned lane)
{
    struct resume_search search = {.lane = lane};
    (void)gb_segments_visit(segments, 0, keep_if_newest, &search);
    return search.newest;
}

static int skip_record(void *arg, const struct gb_entry *entry)
{
    (void)arg;
    (void)entry;
    return 0;
}

/* Returns the offset at which appending can continue, or 0 if the segment has a footer or cannot be
 * read. The scan runs to the end of the file, so no valid record is stored after that offset. */
static uint64_t find_end(struct gb_segments *segments, const struct gb_segment *segment)
{
    struct gb_segment_reader reader;
    if (gb_segment_reader_open(&reader, segments, segment) < 0) {
        return 0;
    }
    uint64_t used = 0;
    bool sealed = false;
    int rc = gb_segment_reader_records(&reader, skip_record, NULL, &used, &sealed);
    gb_segment_reader_close(&reader);
    return rc == 0 && !sealed ? gb_align_up(gb_max(used, segment->used_bytes), GB_BLOCK) : 0;
}

/* A lane's newest segment, and the offset at which appending can continue in it. */
struct resumption {
    struct gb_segment *segment;
    uint64_t end; /* 0: it was not reopened */
};

/* Marks the lane's newest segment as open, if it can be appended to. A segment below the replay
 * start cannot, because recovery would never replay it. */
static struct resumption reopen_newest(struct goblin *store, unsigned lane)
{
    struct gb_segments *segments = &store->segments;
    struct gb_segment *segment = find_newest(segments, lane);
    if (segment == NULL || segment->generation < store->drives[0].identity.floor ||
        atomic_load(&segment->health.failing) || segment->overlay != NULL) {
        return (struct resumption){.end = 0};
    }
    uint64_t end = find_end(segments, segment);
    if (end > 0) {
        GB_DEV_ASSERT(end >= segment->used_bytes && end % GB_BLOCK == 0);
        /* A power loss may have undone the preallocation. If this fails, writes may still fit. */
        (void)store->io->ops->file_allocate(segment->file, segments->segment_bytes);
        gb_segments_reopen(segments, segment);
    }
    return (struct resumption){segment, end};
}

void gb_resume_if_stalled(struct goblin *store)
{
    GB_DEV_ASSERT(!store->options.read_only && !store->cleaner.running);
    if (!is_stalled(&store->segments)) {
        return;
    }
    /* Recovery would not replay a segment that a checkpoint lists as complete. So reopen all
     * segments first, and then write a new checkpoint, which lists none of them. */
    struct resumption resumptions[GB_LANES_MAX];
    unsigned lanes = store->lane_count;
    bool listed = false;
    for (unsigned i = 0; i < lanes; i++) {
        resumptions[i] = reopen_newest(store, i);
        if (resumptions[i].end > 0 && resumptions[i].segment->at_open.in_checkpoint) {
            listed = true;
        }
    }
    bool stays_listed = false;
    if (listed) {
        stays_listed = gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING) < 0;
    }
    for (unsigned i = 0; i < lanes; i++) {
        /* If the new checkpoint failed, seal the segments that the old one lists again. */
        const struct resumption *resumption = &resumptions[i];
        if (resumption->end > 0 && stays_listed && resumption->segment->at_open.in_checkpoint) {
            gb_segments_set_status(&store->segments, resumption->segment, GB_SEGMENT_SEALED);
        } else if (resumption->end > 0) {
            (void)gb_lane_resume(&store->lanes[i], resumption->segment, resumption->end);
        }
    }
}

/* Returns whether an error closed the segment early and it can be resumed now. All its data must be
 * written and safe, with no unfinished stream or lost block, and its drive must be working. */
static bool was_interrupted(struct goblin *store, const struct gb_segment *segment)
{
    const struct gb_drive *drive = gb_store_drive(store, segment);
    const struct gb_segment_cleaning *cleaning = &segment->cleaning;
    return gb_segments_status(&store->segments, segment) == GB_SEGMENT_SEALED &&
           (atomic_load(&segment->health.failing) || cleaning->phase == GB_PHASE_REWRITTEN) &&
           cleaning->phase != GB_PHASE_EMPTIED && !atomic_load(&segment->health.unsafe) &&
           atomic_load(&segment->pending) == 0 && store->lanes[segment->lane].lost_serial == 0 &&
           atomic_load(&segment->written) >= segment->used_bytes &&
           segment->generation >= drive->identity.floor &&
           !gb_segments_is_retired(&store->segments, segment->drive) &&
           !gb_outage_is_possible(&drive->write_outage);
}

/* Writes both headers again, reopens the segment and gives it to its lane. Returns false, with the
 * segment still sealed, if a step fails. */
static bool resume_interrupted(struct goblin *store, struct gb_segment *segment)
{
    struct gb_segments *segments = &store->segments;
    uint64_t end = find_end(segments, segment);
    if (end == 0 || gb_headers_write(store, segment, 0) < 0 ||
        gb_headers_write(store, segment, 1) < 0) {
        return false;
    }
    GB_DEV_ASSERT(end >= segment->used_bytes && end % GB_BLOCK == 0);
    gb_segments_restore(segments, segment);
    gb_segments_reopen(segments, segment);
    /* A checkpoint may list the segment as complete, so write a new one that does not. */
    bool resumed = gb_checkpoint_write(store, GB_CHECKPOINT_RUNNING) >= 0 &&
                   gb_lane_resume(&store->lanes[segment->lane], segment, end);
    if (!resumed) {
        gb_segments_set_status(segments, segment, GB_SEGMENT_SEALED);
    }
    segment->cleaning.phase = resumed ? GB_PHASE_NONE : GB_PHASE_REWRITTEN;
    return resumed;
}

bool gb_resume_after_errors(struct goblin *store)
{
    bool resumed = false;
    for (unsigned i = 0; i < store->lane_count; i++) {
        struct gb_segment *segment = find_newest(&store->segments, i);
        int64_t now_ms = gb_device_now_ms(store);
        if (segment != NULL && was_interrupted(store, segment) &&
            gb_backoff_is_due(&segment->cleaning.rewrite, now_ms)) {
            gb_backoff_extend(&segment->cleaning.rewrite, now_ms);
            if (resume_interrupted(store, segment)) {
                resumed = true;
            }
        }
    }
    return resumed;
}
