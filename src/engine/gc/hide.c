/*
 * Lets a cache treat a segment of its log as gone, although an unfinished stream keeps the segment
 * from being freed. A *stream* is a large value that is written piece by piece, for as long as its
 * sender takes. The cleaner thread calls this before it evicts for disk space.
 *
 * Problem: The log is divided by key hash into lanes, each a series of segment files. Evicting from
 * a lane's oldest segment is cheap: the lane's *watermark* (drop.c), a sequence number, tells
 * recovery to drop all objects up to it. An eviction from any other segment needs a tombstone (a
 * DELETE record), which can be dropped only with the oldest segment. A segment that holds part of
 * an unfinished stream stays the oldest of its lane. Every later eviction in the lane then needs a
 * tombstone, and none can be dropped. With small values the tombstones fill the disk.
 *
 * Method: The segment is *hidden*. Its objects are evicted or moved step by step, as the lane's
 * *end*, the position up to which the lane has been evicted (evict_keys.c), advances through it.
 * Then the watermark rises to the start of the next segment. Recovery now ignores the hidden
 * segment's objects, so the next segment counts as the oldest. A segment's *generation* is the
 * sequence number at which it was opened, and so gives its age.
 *
 * For example, a lane has segments of the generations 100, 250 and 400, and a stream holds the
 * first. Hiding it raises the watermark to 250. Segment 250 can then be evicted without tombstones,
 * and its own tombstones can be dropped.
 *
 * Invariant: The watermark is durable on the hidden segment's own drive before a tombstone is
 * dropped because of it.
 */
#include "engine/gc/hide.h"

#include "base/assert.h"
#include "engine/gc/evict_keys.h"

/* The part of one lane that is not hidden. */
struct visible_log {
    unsigned lane;
    uint64_t from_generation;
    struct gb_segment *oldest;
    uint64_t generation; /* of `oldest`; 0: there is none */
    uint64_t tombstone_bytes;
};

static bool add_if_visible(void *arg, struct gb_segment *segment)
{
    struct visible_log *log = arg;
    if (gb_segment_is_log(segment) && segment->lane == log->lane &&
        segment->generation >= log->from_generation) {
        log->tombstone_bytes += atomic_load(&segment->tombstone_bytes);
        if (log->oldest == NULL || segment->generation < log->oldest->generation) {
            log->oldest = segment;
            log->generation = segment->generation;
        }
    }
    return false;
}

/* Finds the oldest of the lane's segments from `from_generation` on, and adds up their
 * tombstones. */
static struct visible_log find_visible(struct goblin *store, unsigned lane,
                                       uint64_t from_generation)
{
    struct visible_log log = {.lane = lane, .from_generation = from_generation};
    (void)gb_segments_visit(&store->segments, 0, add_if_visible, &log);
    return log;
}

/* Moves the lane's end past the segment, and hides its records. A lane's only visible segment is
 * not hidden. Stops early once the moves of popular objects exceed an eighth of a segment, because
 * they use up free space; the next call continues. */
static void hide_segment(struct goblin *store, struct gb_segment *segment)
{
    const struct gb_lane_end *end = &store->cleaning.ends[segment->lane];
    uint64_t next_generation =
        find_visible(store, segment->lane, segment->generation + 1).generation;
    uint64_t max_reinserted_bytes = gb_counters_get(&store->counters, GB_COUNT_reinserted_bytes) +
                                    store->segments.segment_bytes / 8;
    while (next_generation != 0 && end->generation <= segment->generation) {
        if (gb_counters_get(&store->counters, GB_COUNT_reinserted_bytes) > max_reinserted_bytes ||
            gb_evict_keys_advance_end(store, segment, GB_COUNT_left_disk) <= 0) {
            return;
        }
    }
    if (next_generation == 0) {
        return;
    }
    if (gb_evict_keys_sync_replacements(store, &store->lanes[segment->lane]) >= 0) {
        gb_pending_file_raise(store, segment->lane, next_generation);
        if (gb_pending_file_persist_watermark(store, segment->drive, segment->lane) == 0) {
            atomic_store(&store->cleaning.hidden_below[segment->lane], segment->generation + 1);
        }
    }
}

/* Hides each lane's oldest visible segment if a stream holds it (`pending` > 0), and the lane's
 * tombstones exceed half a segment. Does nothing without the file that stores the watermarks, while
 * any segment is failing, or while a resize sheds the store's keys. */
void gb_hide_streaming_segments(struct goblin *store)
{
    GB_DEV_ASSERT(store->options.mode == GOBLIN_MODE_CACHE);
    bool can_hide = store->pending.file != NULL &&
                    atomic_load(&store->segments.failing_count) == 0 &&
                    !store->cleaning.shed.active;
    for (unsigned lane = 0; can_hide && lane < store->lane_count; lane++) {
        const struct visible_log log =
            find_visible(store, lane, atomic_load(&store->cleaning.hidden_below[lane]));
        if (log.oldest != NULL && atomic_load(&log.oldest->pending) > 0 &&
            log.tombstone_bytes > store->segments.segment_bytes / 2) {
            hide_segment(store, log.oldest);
        }
    }
}
