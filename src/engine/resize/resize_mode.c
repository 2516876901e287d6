/*
 * Changes the mode of a store in place.
 *
 * A log written in store mode is valid for a cache, but not the reverse: a cache drops keys without
 * a tombstone, and those keys could return in store mode. The segments that hold such records are
 * therefore garbage-collected first. Every step before the superblocks are rewritten is ordinary
 * garbage collection, so a crash loses nothing.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/disk/drive.h"
#include "engine/disk/segment_reader.h"
#include "engine/gc/reclaim.h"
#include "engine/log/footers.h"
#include "engine/log/lane.h"
#include "engine/open.h"
#include "engine/resize/resize.h"

/* A segment to collect. The generation shows whether its slot has been freed and reused since it
 * was listed. */
struct stale {
    struct gb_segment *segment;
    uint64_t generation;
    unsigned lane;
};

/* Ends the walk with -ECANCELED at a PUT or EXTENT record whose key is not in the index. */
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
 * later segment with a CLEAR record cannot be freed before it. */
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

/* Sorts by lane, so that few free segments are enough, and then oldest first, which needs the
 * fewest tombstones. */
static int compare_lane_and_age(const void *a, const void *b)
{
    const struct stale *x = a;
    const struct stale *y = b;
    if (x->lane != y->lane) {
        return x->lane < y->lane ? -1 : 1;
    }
    return (x->generation > y->generation) - (x->generation < y->generation);
}

static int collect_segments(struct goblin *store, const struct stale *list, uint32_t count,
                            const struct goblin_resize_options *options)
{
    uint64_t segment_bytes = store->segments.segment_bytes;
    int rc = 0;
    for (uint32_t i = 0; rc >= 0 && i < count; i++) {
        struct gb_segment *segment = list[i].segment;
        if (options->on_progress != NULL) {
            options->on_progress(options->arg, i * segment_bytes, count * segment_bytes);
        }
        if (segment->status == GB_SEGMENT_SEALED && segment->generation == list[i].generation) {
            rc = gb_reclaim_segment(store, segment);
        }
        rc = rc < 0 ? rc : gb_footers_settle(store, true);
    }
    return rc;
}

/* Garbage-collects every segment that may hold a key which the cache dropped, and syncs. The store
 * has no background threads, so its segments can be inspected without their lock. */
static int remove_dropped_keys(struct goblin *store, const struct goblin_resize_options *options)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_STORE && !store->cleaner.running);
    struct gb_segments *segments = &store->segments;
    struct stale *list = calloc(segments->count, sizeof(*list));
    uint32_t count = 0;
    int rc = list != NULL ? 0 : -ENOMEM;
    /* Recovery may have reopened unfinished segments. Seal them, so that they can be collected. */
    for (unsigned i = 0; rc >= 0 && i < store->lane_count; i++) {
        rc = gb_lane_roll(&store->lanes[i]);
    }
    rc = rc < 0 ? rc : gb_footers_settle(store, true);
    for (uint32_t i = 0; rc >= 0 && i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->status == GB_SEGMENT_SEALED && is_stale(store, segment)) {
            list[count++] = (struct stale){segment, segment->generation, segment->lane};
        }
    }
    if (rc >= 0) {
        qsort(list, count, sizeof(*list), compare_lane_and_age);
        rc = collect_segments(store, list, count, options);
    }
    free(list);
    return rc < 0 ? rc : goblin_sync(store);
}

static int open_store(struct goblin **out, struct gb_io *io, const struct goblin_options *target,
                      struct goblin_error *error)
{
    struct goblin_options options = gb_resize_base_options(target);
    options.dirs = target->dirs;
    options.dir_count = target->dir_count;
    options.degraded = target->degraded;
    options.maintenance = true;
    struct gb_io *view = gb_resize_view(io, "");
    if (view == NULL) {
        gb_explain_set(error, "%s", goblin_strerror(-ENOMEM));
        return -ENOMEM;
    }
    return gb_store_load(out, &options, view, error);
}

static int explain_error(int rc, struct goblin_error *error)
{
    const char *advice = "";
    if (rc == -ENOSPC) {
        advice = "; free space on the file system, or give a larger size";
    } else if (rc == -ENOMEM) {
        advice = "; increase the memory limit";
    }
    return gb_explain_fail(error, rc, "changing the mode: %s%s", goblin_strerror(rc), advice);
}

int gb_resize_mode(struct gb_io *io, const struct gb_resize_inspection *inspection,
                   const struct goblin_resize_options *options, struct goblin_error *error)
{
    GB_DEV_ASSERT(inspection->work == GB_RESIZE_MODE_ONLY);
    enum goblin_mode mode = inspection->target.mode;
    struct goblin *store = NULL;
    int rc = open_store(&store, io, &inspection->target, error);
    if (rc < 0) {
        return rc;
    }
    if (mode == GOBLIN_MODE_STORE) {
        store->options.mode = mode; /* from here on nothing is evicted */
        rc = remove_dropped_keys(store, options);
    }
    rc = rc < 0 ? rc : gb_drives_write_mode(store->drives, store->drive_count, mode);
    if (rc < 0) {
        gb_store_abandon(store);
        return explain_error(rc, error);
    }
    struct goblin_resize_result result = {.dropped = 0};
    gb_resize_count_losses(&result, store);
    gb_resize_report(&result, store, options);
    rc = goblin_close(store);
    return rc < 0 ? explain_error(rc, error) : GOBLIN_OK;
}
