/*
 * Removes from the log the records of keys that were dropped from the index without a tombstone (a
 * record of the deletion), so that the next open does not load them again. The log consists of
 * segment files. This file reads the list of records of each segment, and calls a segment *stale*
 * if one of its keys is no longer in the index. It then garbage-collects the stale segments, which
 * copies their live records and frees the rest. dropped_keys.h explains when that is needed.
 */
#include "engine/gc/dropped_keys.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/disk/segment_reader.h"
#include "engine/gc/reclaim.h"
#include "engine/log/footers.h"
#include "engine/log/lane.h"

/* A segment to collect. A segment gets a new, higher generation each time its file is reused, so
 * the generation shows whether that has happened since the list was made. */
struct stale_segment {
    struct gb_segment *segment;
    uint64_t generation;
    unsigned lane;
};

/* Ends the walk with -ECANCELED at a record whose key is not in the index, if that record holds a
 * value (PUT) or a piece of one (EXTENT). */
static int stop_at_absent_key(void *arg, const struct gb_entry *entry)
{
    struct goblin *store = arg;
    const struct gb_record *record = &entry->record;
    if (record->type != GB_RECORD_PUT && record->type != GB_RECORD_EXTENT) {
        return 0;
    }
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, record->key_len, &lookup);
    gb_catalog_unlock(&lookup);
    return item == NULL ? -ECANCELED : 0;
}

/* Returns whether the segment must be collected because it may hold a dropped key. That includes a
 * segment whose records cannot be listed. It also includes a segment without live data, because a
 * later segment with a CLEAR record (which deletes all older objects) cannot be freed before it. */
static bool is_stale(struct goblin *store, struct gb_segment *segment)
{
    struct gb_segment_reader records;
    if (atomic_load(&segment->live_bytes) == 0 ||
        gb_segment_reader_open_narrow(&records, &store->segments, segment) < 0) {
        return true;
    }
    uint64_t used = 0;
    bool sealed = false;
    int rc = gb_segment_reader_records(&records, stop_at_absent_key, store, &used, &sealed);
    gb_segment_reader_close(&records);
    return rc < 0;
}

/* Sorts by lane (the append stream to which a segment belongs), so that few free segments are
 * enough, and then oldest first, which needs the fewest tombstones. */
static int compare_lane_and_age(const void *a, const void *b)
{
    const struct stale_segment *x = a;
    const struct stale_segment *y = b;
    if (x->lane != y->lane) {
        return x->lane < y->lane ? -1 : 1;
    }
    return gb_order_u64(x->generation, y->generation);
}

/* Collects the listed segments in order, and skips those that have been freed or reused meanwhile.
 * After each, gb_footers_settle seals the segments that the copies have filled. */
static int collect_segments(struct goblin *store, const struct stale_segment *list, uint32_t count,
                            gb_dropped_progress_fn on_progress, void *arg)
{
    uint64_t segment_bytes = store->segments.segment_bytes;
    int rc = 0;
    for (uint32_t i = 0; rc >= 0 && i < count; i++) {
        struct gb_segment *segment = list[i].segment;
        if (on_progress != NULL) {
            on_progress(arg, i * segment_bytes, count * segment_bytes);
        }
        if (segment->status == GB_SEGMENT_SEALED && segment->generation == list[i].generation) {
            rc = gb_reclaim_segment(store, segment);
        }
        if (rc >= 0) {
            rc = gb_footers_settle(store, true);
        }
    }
    return rc;
}

/* Without background threads, the segments can be inspected without their lock. */
int gb_dropped_keys_collect(struct goblin *store, uint64_t max_sequence,
                            enum gb_dropped_scope scope, gb_dropped_progress_fn on_progress,
                            void *arg)
{
    GB_DEV_ASSERT(!store->cleaner.running);
    struct gb_segments *segments = &store->segments;
    struct stale_segment *list = calloc(segments->count, sizeof(*list));
    uint32_t count = 0;
    int rc = list != NULL ? 0 : -ENOMEM;
    /* Recovery may have reopened unfinished segments. Seal them, which ends appends to them, so
     * that they can be collected. */
    for (unsigned i = 0; rc >= 0 && i < store->lane_count; i++) {
        rc = gb_lane_roll(&store->lanes[i]);
    }
    if (rc >= 0) {
        rc = gb_footers_settle(store, true);
    }
    for (uint32_t i = 0; rc >= 0 && i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->status == GB_SEGMENT_SEALED && segment->generation <= max_sequence &&
            (scope == GB_DROPPED_MOVE_ALL || is_stale(store, segment))) {
            list[count++] = (struct stale_segment){segment, segment->generation, segment->lane};
        }
    }
    if (rc >= 0) {
        qsort(list, count, sizeof(*list), compare_lane_and_age);
        rc = collect_segments(store, list, count, on_progress, arg);
    }
    free(list);
    if (rc < 0) {
        return rc;
    }
    return goblin_sync(store);
}
