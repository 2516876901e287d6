/*
 * Finds space for appends: decides when a lane switches to another segment, protects the reserve of
 * free segments, and waits for the cleaner.
 *
 * The last free segments are a reserve for the cleaner and for deletes, which both need space in
 * order to free space (docs/adr/0016-room-for-deletes.md). An append's priority (enum gb_priority)
 * determines how much of the reserve it may use.
 */
#include <errno.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/log/lane_internal.h"
#include "engine/log/lane_reserve.h"
#include "engine/util/error_kinds.h"

#define TEMPORARY_TICKS_MAX  250u /* failed ticks of the cleaner, 20 ms or more each */
/* Consecutive waits while no drive accepts writes, before the write error is returned. */
#define FUTILE_WAITS_MAX     8u
/* Consecutive failed header writes, after which more free segments would not help. */
#define HEADER_FAILURES_MAX  3u
/* Waits of one append on a full file system that found a free segment, but did not get it. */
#define FULL_WAITS_MAX       64u
#define RESERVE_WAITS_MAX    4u  /* the same for space in the reserve */
#define REFUSAL_MS           5   /* for which the cleaner's failure holds if nothing changes */
#define DELETE_RESERVE_SHARE 32u /* puts leave one part in this many of a segment to deletes */

uint32_t gb_lane_reserved_segments(struct goblin *store, enum gb_priority priority)
{
    if (priority == GB_PRIORITY_MOVE) {
        return 0;
    }
    if (priority != GB_PRIORITY_PLAIN) {
        return 1;
    }
    if (store->options.mode == GOBLIN_MODE_CACHE) {
        return 1 + atomic_load_explicit(&store->cleaning.reinsertion.reserve, memory_order_relaxed);
    }
    return gb_lane_reserve_for_deletes(store) + gb_lane_reserve_for_shrinking(store);
}

bool gb_lane_lacks_files(struct goblin *store)
{
    uint32_t usable = gb_segments_usable_count(&store->segments);
    return usable < store->segments.count &&
           usable < store->lane_count + gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN);
}

uint64_t gb_lane_summary_space(const struct gb_lane *lane)
{
    return lane->summary_len + gb_units(lane->summary_len) * GB_SUM_SIZE;
}

static void seal_all_garbage(struct goblin *store)
{
    for (unsigned i = 0; i < store->lane_count; i++) {
        gb_lane_lock(&store->lanes[i]);
        gb_lane_reserve_seal_garbage(&store->lanes[i]);
        gb_lane_unlock(&store->lanes[i]);
    }
}

/* Unlocks the lane, waits until more segments are free than `priority` must leave, and locks the
 * lane again. Returns 0, the error that stops the cleaner, or -ENOSPC once several ticks of the
 * cleaner have freed nothing. */
static int wait_for_free_segment(struct gb_lane *lane, enum gb_priority priority)
{
    GB_ASSERT_LOCKED(&lane->lock);
    GB_DEV_ASSERT(priority != GB_PRIORITY_MOVE);
    struct goblin *store = lane->store;
    struct gb_segments *segments = &store->segments;
    if (lane->refused_headers >= HEADER_FAILURES_MAX) {
        return -ENOSPC;
    }
    gb_lane_unlock(lane);
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    if (!cache && priority != GB_PRIORITY_PLAIN) {
        seal_all_garbage(store);
    }
    /* Free segments of the reserve may be those of other lanes, so wait for the cleaner's end. */
    priority = priority == GB_PRIORITY_SHRINK ? GB_PRIORITY_PLAIN : priority;
    uint32_t failures = atomic_load(&store->cleaning.failures);
    int rc = -ENOSPC;
    atomic_fetch_add(&store->cleaning.waiting, 1);
    atomic_fetch_add(&store->cleaning.waiting_deletes, priority == GB_PRIORITY_DELETE);
    while (!atomic_load(&store->stopping)) {
        uint32_t reserve =
            gb_lane_reserved_segments(store, priority); /* the cleaner may lower it */
        /* Read the counts in this order, so that a segment freed in between is seen as either
         * draining or free. */
        uint32_t failed = atomic_load(&store->cleaning.failures) - failures;
        bool draining = gb_segments_draining_count(segments) > 0;
        if (gb_segments_free_count(segments) > reserve) {
            rc = 0;
            break;
        }
        int error = failed > 2 ? gb_device_cleaning_error(store, reserve) : 0;
        if (error < 0) {
            rc = error;
            break;
        }
        /* Wait much longer if the shortage is temporary. The streams and readers that hold old
         * segments will finish, so a cache is never full for long, nor is a store with draining
         * segments. A cache with too few files for its lanes has nothing to evict. */
        bool temporary =
            store->cleaner.running && (draining || (cache && !gb_lane_lacks_files(store)));
        if (failed > (temporary ? TEMPORARY_TICKS_MAX : 2)) {
            break;
        }
        if (gb_store_request_cleaning(store)) {
            gb_segments_wait(segments, reserve, 20000000);
        }
    }
    atomic_fetch_sub(&store->cleaning.waiting_deletes, priority == GB_PRIORITY_DELETE);
    atomic_fetch_sub(&store->cleaning.waiting, 1);
    gb_lane_lock(lane);
    return rc;
}

int gb_lane_wait_for_space(struct gb_lane *lane, enum gb_priority priority)
{
    int rc = wait_for_free_segment(lane, priority);
    bool cache = lane->store->options.mode == GOBLIN_MODE_CACHE;
    if (rc == -ENOSPC && cache && lane->segment != NULL &&
        lane->reserved_for == GB_PRIORITY_PLAIN && atomic_load(&lane->segment->pending) == 0) {
        /* The cleaner found nothing to evict, so the open segment is the only candidate. Close
         * it. */
        rc = gb_lane_seal(lane);
        if (rc >= 0) {
            rc = wait_for_free_segment(lane, priority);
        }
        /* If the cleaner has opened a segment for the records it kept, that one will serve too. */
        rc = rc == -ENOSPC && lane->segment != NULL ? 0 : rc;
    }
    /* Give up if no drive accepts writes. Segments whose writes fail are freed again at once, so
     * the caller would otherwise retry forever. */
    lane->futile_waits = gb_device_can_write(lane->store) ? 0 : lane->futile_waits + 1;
    int error = lane->futile_waits > FUTILE_WAITS_MAX ? gb_device_write_error(lane->store, 0) : 0;
    return rc == 0 ? error : rc;
}

bool gb_lane_resume(struct gb_lane *lane, struct gb_segment *segment, uint64_t position)
{
    gb_lane_lock(lane);
    if (lane->footer.generation > segment->generation) {
        gb_lane_unlock(lane);
        return false;
    }
    segment->writing.failed_headers = GB_FAILED_NO_HEADER;
    segment->cleaning.replacements_synced = false;
    lane->summary_len = lane->summary_count = 0;
    lane->segment = segment;
    lane->position = position;
    lane->reserved_for = GB_PRIORITY_MOVE;
    lane->footer = (struct gb_segment_footer){.generation = segment->generation};
    lane->omits_footer = true;
    gb_lane_update_written(lane, segment);
    gb_lane_unlock(lane);
    return true;
}

/* While no other segment is available, a segment with live data stays open for the small records
 * that still fit, such as deletes. */
bool gb_lane_may_switch(struct gb_lane *lane, enum gb_priority priority)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct gb_segments *segments = &lane->store->segments;
    uint32_t reserve = gb_lane_reserved_segments(lane->store, priority);
    if (priority == GB_PRIORITY_SHRINK && !gb_lane_reserve_allows(lane, segments->segment_bytes)) {
        return false;
    }
    if (lane->segment == NULL || atomic_load(&lane->segment->health.failing)) {
        return true; /* no append can continue in it, whatever its priority */
    }
    if (priority < lane->reserved_for) {
        return false;
    }
    return (atomic_load(&lane->segment->live_bytes) == 0 && lane->reserve.move_bytes == 0) ||
           gb_segments_free_count(segments) > reserve;
}

/* Returns whether an append with this priority may write to the open segment. A segment taken from
 * the reserve is restricted to the priority that took it, and opens to lower priorities as the
 * reserve refills. The cleaner's moves fit into the last segment and deletes into those before it;
 * if other appends filled them, no space could ever be freed. */
static bool may_fill(struct gb_lane *lane, enum gb_priority priority)
{
    while (priority < lane->reserved_for &&
           gb_segments_free_count(&lane->store->segments) >=
               gb_lane_reserved_segments(lane->store, lane->reserved_for - 1)) {
        lane->reserved_for--;
    }
    return priority >= lane->reserved_for;
}

uint64_t gb_lane_delete_reserve(const struct gb_lane *lane, enum gb_priority priority)
{
    if (lane->reserve.move_bytes > 0 && priority != GB_PRIORITY_MOVE) {
        return lane->reserve.move_bytes;
    }
    const struct goblin *store = lane->store;
    bool applies = priority < GB_PRIORITY_DELETE && store->options.mode != GOBLIN_MODE_CACHE &&
                   gb_lane_reserve_for_deletes(store) <= store->lane_count;
    uint64_t bytes = applies ? store->segments.segment_bytes / DELETE_RESERVE_SHARE : 0;
    return priority == GB_PRIORITY_PLAIN ? bytes : bytes / 2;
}

bool gb_lane_has_space(struct gb_lane *lane, uint64_t need, enum gb_priority priority)
{
    GB_ASSERT_LOCKED(&lane->lock);
    return lane->segment != NULL && !atomic_load(&lane->segment->health.failing) &&
           may_fill(lane, priority) &&
           (priority != GB_PRIORITY_SHRINK || gb_lane_reserve_allows(lane, need)) &&
           lane->position + need + gb_lane_summary_space(lane) +
                   gb_lane_delete_reserve(lane, priority) <=
               lane->store->segments.segment_bytes &&
           lane->footer.piece_count + 2 < GB_PIECES_MAX;
}

bool gb_lane_is_full(const struct gb_lane *lane)
{
    return lane->reserve.full_generation == lane->footer.generation && lane->segment != NULL &&
           gb_segments_free_count(&lane->store->segments) <=
               gb_lane_reserved_segments(lane->store, GB_PRIORITY_PLAIN);
}

bool gb_lane_can_get_space(struct gb_lane *lane, uint64_t need, enum gb_priority priority)
{
    return gb_lane_has_space(lane, need, priority) ||
           (gb_lane_may_switch(lane, priority) &&
            gb_segments_free_count(&lane->store->segments) >
                gb_lane_reserved_segments(lane->store, priority));
}

/* Waits while the cleaner takes back the space that earlier changes took from the reserve. It stops
 * once `need` fits, because a whole free segment can cost a copy of the store. Returns 0 if another
 * attempt may succeed. */
static int wait_for_reserve(struct gb_lane *lane, uint64_t need, enum gb_priority priority)
{
    struct gb_reserve_waiter waiter = {lane->reserve.waiters, need, priority};
    uint64_t sequence = atomic_load(&lane->store->sequence);
    lane->reserve.waiters = &waiter;
    int rc = gb_lane_wait_for_space(lane, priority);
    struct gb_reserve_waiter **link = &lane->reserve.waiters;
    while (*link != &waiter) {
        link = &(*link)->next;
    }
    *link = waiter.next;
    /* Other appends may have been quicker to use the space. */
    bool has_changed = atomic_load(&lane->store->sequence) != sequence;
    return rc == -ENOSPC && (has_changed || gb_lane_can_get_space(lane, need, priority)) ? 0 : rc;
}

/* Remembers that the cleaner has failed, unless space may appear without a change of the store. */
static void note_refusal(struct gb_lane *lane, uint64_t sequence)
{
    struct goblin *store = lane->store;
    struct gb_segments *segments = &store->segments;
    if (store->options.mode != GOBLIN_MODE_CACHE && store->cleaner.running &&
        gb_segments_usable_count(segments) == segments->count &&
        gb_segments_draining_count(segments) == 0 && atomic_load(&store->streaming_bytes) == 0 &&
        lane->refused_headers == 0) {
        lane->reserve.refusal.sequence = sequence;
        lane->reserve.refusal.at_ms = gb_store_now_ms(store);
    }
}

bool gb_lane_is_refused(struct gb_lane *lane, uint64_t need, enum gb_priority priority)
{
    GB_ASSERT_LOCKED(&lane->lock);
    struct goblin *store = lane->store;
    if (priority != GB_PRIORITY_PLAIN || lane->reserve.refusal.sequence == 0 ||
        lane->reserve.refusal.sequence != atomic_load(&store->sequence)) {
        return false;
    }
    const int64_t age_ms = gb_store_now_ms(store) - lane->reserve.refusal.at_ms;
    return age_ms >= 0 && age_ms < REFUSAL_MS && !gb_lane_can_get_space(lane, need, priority);
}

int gb_lane_ensure_space(struct gb_lane *lane, uint64_t need, enum gb_priority priority)
{
    struct goblin *store = lane->store;
    for (unsigned full_waits = 0;;) {
        if (gb_lane_has_space(lane, need, priority)) {
            return 0;
        }
        int rc = -ENOSPC;
        if (gb_lane_may_switch(lane, priority)) {
            rc = gb_lane_seal(lane);
            if (rc >= 0) {
                rc = gb_lane_open_segment(lane, priority, false);
            }
        }
        /* If no drive accepts writes, return their error. Only the next health probe can help, and
         * -ENOSPC would hide the cause. */
        bool stopped = rc == -ENOSPC && !gb_device_can_write(store);
        int error = stopped ? gb_device_write_error(store, 0) : 0;
        if (error < 0 && !gb_error_is_resource(error)) {
            return error;
        }
        bool is_plain = priority == GB_PRIORITY_PLAIN;
        if (rc == -ENOSPC && priority < GB_PRIORITY_DELETE &&
            full_waits < (is_plain ? FULL_WAITS_MAX : RESERVE_WAITS_MAX)) {
            if (!is_plain || gb_segments_usable_count(&store->segments) < store->segments.count) {
                full_waits++;
            }
            const uint64_t sequence = atomic_load(&store->sequence);
            if (is_plain) {
                rc = gb_lane_wait_for_space(lane, priority);
            } else {
                rc = wait_for_reserve(lane, need, priority);
            }
            /* The cleaner may have switched the lane to a segment with space, without freeing
             * one. */
            rc = rc == -ENOSPC && gb_lane_has_space(lane, need, priority) ? 0 : rc;
            lane->reserve.full_generation = rc == -ENOSPC ? lane->footer.generation : 0;
            if (rc == -ENOSPC && is_plain) {
                note_refusal(lane, sequence);
            }
        }
        if (rc < 0) {
            return rc;
        }
    }
}

/* ---- space for several records -------------------------------------------------------------- */

void gb_load_add(struct gb_load *load, const struct gb_record *record)
{
    load->record_bytes += gb_lane_padded_span(record->key_len, gb_record_inline_len(record));
    load->entry_bytes += record->key_len + GB_LANE_ENTRY_BYTES;
    load->records++;
}

/* Returns an upper bound on the SUMMARY records that the load and the gathered entries produce. */
static uint64_t count_pieces(const struct gb_lane *lane, const struct gb_load *load)
{
    return (load->entry_bytes + lane->summary_len) / lane->piece_bytes + 1;
}

/* Returns an upper bound on the segment space that the load needs. It allows for padding at both
 * ends of each SUMMARY record, of each write block, and of the segment's last block. */
static uint64_t load_space_needed(const struct gb_lane *lane, const struct gb_load *load)
{
    uint64_t pieces = count_pieces(lane, load);
    uint64_t bytes = load->record_bytes + load->entry_bytes +
                     gb_units(load->entry_bytes) * GB_SUM_SIZE + pieces * 2 * GB_BLOCK;
    uint64_t blocks = bytes / lane->cut_bytes + 2;
    return bytes + (blocks + 4) * GB_BLOCK + GB_SEGMENT_TRAILER;
}

bool gb_lane_load_fits(struct gb_lane *lane, const struct gb_load *load, enum gb_priority priority)
{
    return gb_lane_has_space(lane, load_space_needed(lane, load), priority) &&
           lane->footer.piece_count + 2 + count_pieces(lane, load) < GB_PIECES_MAX;
}

int gb_lane_make_space(struct gb_lane *lane, const struct gb_load *load, enum gb_priority priority)
{
    GB_ASSERT_LOCKED(&lane->lock);
    (void)gb_lane_rescue(lane);
    int rc = 0;
    if (lane->footer.piece_count + 2 + count_pieces(lane, load) >= GB_PIECES_MAX) {
        rc = gb_lane_seal(lane);
    }
    if (rc < 0) {
        return rc;
    }
    return gb_lane_ensure_space(lane, load_space_needed(lane, load), priority);
}
