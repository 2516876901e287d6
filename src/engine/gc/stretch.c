/*
 * Walks a *stretch*, a range of consecutive records in one segment file of the log. Evictions that
 * do not empty a whole segment find their objects in this way (evict_keys.c, evict_volatile.c).
 *
 * The walk reads only the segment's *summaries*, records that list the keys and places of the other
 * records. The *footer* at the end of the file locates them. It is written when the segment is
 * *sealed*, that is, closed for appends. A segment that is still open, or being sealed, has no
 * footer on disk yet, so the walk copies the footer from the memory of its *lane*, the append
 * stream that writes the segment. stretch.h describes the calls.
 */
#include "engine/gc/stretch.h"

#include "engine/gc/health_probe.h"
#include "engine/log/lane_internal.h"

/* Returns whether the segment was opened after the segment `arg`, and by the same lane. */
static bool is_newer_in_lane(void *arg, struct gb_segment *segment)
{
    const struct gb_segment *older = arg;
    return gb_segment_is_log(segment) && segment->lane == older->lane &&
           segment->generation > older->generation;
}

int gb_stretch_begin(struct gb_stretch_walk *walk, struct goblin *store, struct gb_segment *segment,
                     uint64_t from)
{
    /* A lane's newest segment may still grow, even if it is sealed (recovery/resume.c). */
    *walk = (struct gb_stretch_walk){
        .segment = segment,
        .stretch.from = from,
        .is_final = gb_segments_visit(&store->segments, 0, is_newer_in_lane, segment) != NULL,
    };
    struct gb_lane *lane = &store->lanes[segment->lane];
    const struct gb_segment_footer *footer = NULL;
    gb_lane_lock(lane);
    if (lane->segment == segment && !lane->omits_footer) {
        footer = &lane->footer;
    }
    for (const struct gb_sealing *at = lane->sealing; at != NULL; at = at->next) {
        if (at->segment == segment && at->summary_complete) {
            footer = &at->footer;
        }
    }
    if (footer != NULL) {
        walk->footer = *footer;
        walk->stretch.footer = &walk->footer;
    }
    walk->stretch.to = lane->segment == segment ? lane->position : segment->used_bytes;
    gb_lane_unlock(lane);
    int rc = 0;
    if (atomic_load(&segment->written) < walk->stretch.to) {
        rc = gb_lane_written(lane, gb_lane_serial(lane));
    }
    return rc >= 0 && atomic_load(&segment->health.failing) ? -EIO : rc;
}

/* The caller's visitor, and the store whose index is prefetched for it. */
struct stretch_visitor {
    struct goblin *store;
    gb_segment_reader_fn visit;
    void *arg;
};

static int visit_entry(void *arg, const struct gb_entry *entry)
{
    const struct stretch_visitor *visitor = arg;
    return visitor->visit(visitor->arg, entry);
}

static uint32_t prefetch_entries(void *arg, const struct gb_entry *entries, size_t count)
{
    const struct stretch_visitor *visitor = arg;
    gb_catalog_prefetch_entries(visitor->store, entries, count);
    return 0;
}

/* Tests the drive after a failed read, to distinguish a bad block from an outage of the drive. */
static int probe_drive(void *arg, const struct gb_segment *segment)
{
    return gb_health_probe_reads(arg, segment->drive);
}

/* Lets the walk continue past a block that cannot be read. Its objects stay in the index until a
 * get reads them, or their segment is collected. */
static int skip_bad_block(void *arg, const struct gb_segment *segment, int error)
{
    gb_device_read_failed(arg, gb_place(segment->slot, 0), error);
    return 0;
}

int gb_stretch_visit(const struct gb_stretch_walk *walk, struct goblin *store,
                     gb_segment_reader_fn visit, void *arg)
{
    static const struct gb_segment_reader_losses losses = {probe_drive, skip_bad_block};
    struct stretch_visitor visitor = {store, visit, arg};
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open_narrow(&reader, &store->segments, walk->segment);
    if (rc == 0) {
        reader.preview = prefetch_entries;
        reader.losses = &losses;
        reader.losses_arg = store;
        rc = gb_segment_reader_stretch(&reader, walk->stretch, visit_entry, &visitor);
        gb_segment_reader_close(&reader);
    }
    return rc < 0 ? rc : 0;
}
