/*
 * Frees emptied segments in three steps: syncs their replacements, lets their readers drain, and
 * wipes their headers. See release.h.
 */
#include "engine/gc/release.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/disk/segment_hold.h"
#include "engine/gc/relocate.h"
#include "engine/log/batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/order.h"
#include "engine/log/throttle.h"
#include "engine/util/error_kinds.h"
#include "engine/util/rcu.h"

struct dead_list {
    unsigned lane;
    bool *dead; /* indexed by slot: a sealed segment of the lane without live bytes */
};

static bool note_if_dead(void *arg, struct gb_segment *segment)
{
    struct dead_list *list = arg;
    list->dead[segment->slot] = segment->lane == list->lane &&
                                segment->status == GB_SEGMENT_SEALED &&
                                atomic_load(&segment->live_bytes) == 0;
    return false;
}

/* Syncs a lane. Its segments that were dead before the sync are flagged, because their replacements
 * are now durable, and they need no sync of their own. When most data is dead, as in a cache that
 * is overwritten, one sync thus serves many segments. */
static int sync_lane(struct goblin *store, struct gb_lane *lane)
{
    struct gb_segments *segments = &store->segments;
    bool *dead = calloc(segments->count, sizeof(*dead));
    struct dead_list list = {.lane = lane->number, .dead = dead};
    if (dead != NULL) {
        (void)gb_segments_visit(segments, 0, note_if_dead, &list);
    }
    int rc = gb_segments_sync_streams(segments);
    /* Write and sync every block that the lane has begun so far. */
    if (rc >= 0) {
        rc = gb_lane_synced(lane, gb_lane_serial(lane));
    }
    for (uint32_t i = 0; dead != NULL && rc >= 0 && i < segments->count; i++) {
        if (dead[i]) { /* other threads may be using the other segments, so do not write to those */
            segments->table[i].cleaning.replacements_synced = true;
        }
    }
    free(dead);
    return rc;
}

/* A cache keeps working on a failing device, as long as no older value can return. A victim with
 * the only durable copies of reinserted objects is first deferred once, so the drive can
 * recover. */
static bool may_evict_without_sync(const struct gb_emptied *emptied)
{
    const struct gb_victim *victim = &emptied->victim;
    return victim->eviction != GB_EVICTION_NONE && victim->oldest &&
           (!emptied->moved || victim->segment->cleaning.sync_failures > 0);
}

/* Returns whether something that replaces a record of the victim may not be durable. A tombstone is
 * dropped if its key has been put again, which can happen after the sync that found the victim
 * dead. Losing that put would then bring back the value before the tombstone. */
static bool needs_sync(const struct gb_emptied *emptied)
{
    const struct gb_segment *segment = emptied->victim.segment;
    const bool hides_older = !emptied->victim.oldest && atomic_load(&segment->tombstone_bytes) > 0;
    return !segment->cleaning.replacements_synced || emptied->moved || hides_older;
}

/* A segment that failed before its first record has nothing to wait for, and may be the only space
 * in which its lane can recover. One that an open has found without records may still hold extents,
 * whose EXTENT records were lost in a failed write. */
static bool is_unused(const struct gb_segment *segment)
{
    return atomic_load(&segment->appended_bytes) == 0 && !segment->writing.has_extents;
}

/* Lets recovery count the ordered streams without the extents in any of the victims. */
static int release_extents(struct goblin *store, const struct gb_emptied_group *group)
{
    for (unsigned i = 0; i < group->count; i++) {
        const struct gb_segment *segment = group->entries[i].victim.segment;
        if (segment->writing.has_extents) {
            return gb_order_release_extents(&store->lanes[segment->lane]);
        }
    }
    return 0;
}

/* A replacement must be as durable as the record that is about to be wiped. All replacements are in
 * the victim's own lane, except for the other members of a batch. */
void gb_release_sync(struct goblin *store, struct gb_emptied_group *group)
{
    bool due[GB_LANES_MAX] = {false};
    int errors[GB_LANES_MAX] = {};
    for (unsigned i = 0; i < group->count; i++) {
        struct gb_segment *segment = group->entries[i].victim.segment;
        bool failing = atomic_load(&segment->health.failing);
        if (failing) {
            /* Its unsynced records have been moved, so the lane need not sync it any more. */
            gb_lane_segment_evacuated(&store->lanes[segment->lane], segment);
        }
        if (needs_sync(&group->entries[i]) || failing) {
            due[segment->lane] = true;
        }
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        errors[i] = due[i] ? sync_lane(store, &store->lanes[i]) : 0;
    }
    int others = gb_batches_make_durable(store, GOBLIN_DURABILITY_SYNCED);
    const int unsettled = others < 0 ? others : release_extents(store, group);
    /* The clear of a group replaces objects too. */
    others = others < 0 ? others : gb_group_clears_make_durable(store);
    for (unsigned i = 0; i < group->count; i++) {
        const struct gb_victim *victim = &group->entries[i].victim;
        int rc = errors[victim->segment->lane];
        rc = rc < 0 ? rc : others;
        if (rc == 0 && victim->segment->writing.has_extents) {
            rc = unsettled;
        }
        bool evicted = may_evict_without_sync(&group->entries[i]);
        group->entries[i].error = evicted || is_unused(victim->segment) ? 0 : rc;
        if (group->entries[i].error < 0) {
            victim->segment->cleaning.sync_failures++;
        }
    }
}

/* Returns whether the segment is emptied, unread and ready to be wiped. Only the cleaner makes
 * segments draining and then free, but lanes change the status of the others, so it is read under
 * the lock. */
static bool is_drained(struct gb_segments *segments, const struct gb_segment *segment)
{
    return gb_segments_status(segments, segment) == GB_SEGMENT_DRAINING &&
           atomic_load(&segment->readers) == 0 &&
           /* If a write to it failed, `written` stays below `used_bytes` while the lane still keeps
            * that block in RAM (lane_rescue.c). */
           (atomic_load(&segment->written) >= segment->used_bytes || segment->overlay != NULL);
}

/* Writes a tombstone for the key of a PUT or EXTENT record, unless the key has an object on
 * disk. */
static int tombstone_entry(void *arg, const struct gb_entry *entry)
{
    bool object = entry->record.type == GB_RECORD_PUT || entry->record.type == GB_RECORD_EXTENT;
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    int rc = object ? gb_relocate_write_tombstone(arg, key) : 0;
    return rc == GOBLIN_ECORRUPT ? -EIO : rc;
}

/* Handles a segment whose headers cannot be wiped, and which the next open will therefore read.
 * Objects that were dropped from it without a tombstone, because it was the oldest of its lane, get
 * one now. The store is flagged so that objects dropped later get one too. */
static void tombstone_all_keys(struct goblin *store, struct gb_segment *segment, int error)
{
    GB_DEV_ASSERT(gb_segments_status(&store->segments, segment) == GB_SEGMENT_STUCK);
    atomic_store_explicit(&store->log_has_unindexed, true, memory_order_relaxed);
    segment->cleaning.phase = GB_PHASE_TOMBSTONED;
    gb_store_log(store, GOBLIN_LOG_ERROR, "segment %u could not be freed (%s): it is set aside",
                 segment->slot, goblin_strerror(error));
    struct gb_mover mover;
    struct gb_segment_reader records;
    if (gb_mover_init(&mover, store, segment) < 0) {
        return;
    }
    if (gb_segment_reader_open(&records, &store->segments, segment) == 0) {
        uint64_t used = 0;
        bool sealed = false;
        (void)gb_segment_reader_records(&records, tombstone_entry, &mover, &used, &sealed);
        gb_segment_reader_close(&records);
    }
    gb_mover_fini(&mover);
}

/* Durably wipes the segments' headers, and only then frees their slots: a tombstone in another
 * segment may be dropped only when the records that it overrides are gone. A segment that cannot be
 * wiped is set aside until its drive passes a probe. Returns how many segments became free. */
static uint32_t wipe_and_free(struct goblin *store, struct gb_segment *const *drained,
                              unsigned count)
{
    GB_DEV_ASSERT(count <= GB_WIPES_MAX);
    for (unsigned i = 0; i < count; i++) {
        GB_DEV_ASSERT(gb_segments_status(&store->segments, drained[i]) == GB_SEGMENT_DRAINING);
        GB_DEV_ASSERT(atomic_load(&drained[i]->live_bytes) == 0);
    }
    int results[GB_WIPES_MAX];
    uint32_t freed = 0;
    gb_headers_wipe_all(store, drained, count, results);
    for (unsigned i = 0; i < count; i++) {
        /* Retry once: the device may accept a write that it has just refused. */
        int rc = results[i] < 0 ? gb_headers_wipe(store, drained[i]) : 0;
        if (rc < 0) {
            gb_segments_set_status(&store->segments, drained[i], GB_SEGMENT_STUCK);
            gb_outage_suspect(&store->drives[drained[i]->drive].write_outage, rc);
            if (!gb_error_is_resource(rc) && drained[i]->cleaning.phase != GB_PHASE_TOMBSTONED) {
                tombstone_all_keys(store, drained[i], rc);
            }
            continue;
        }
        gb_counters_add_shared(&store->counters, GB_COUNT_segments_reclaimed, 1);
        if (gb_segments_free(&store->segments, drained[i])) {
            freed++;
        }
    }
    return freed;
}

uint32_t gb_release_drained(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    struct gb_segment *drained[GB_WIPES_MAX];
    unsigned ready = 0;
    /* First free the segments that were wiped earlier but held for pins, if those pins are gone. */
    uint32_t freed = gb_segments_free_held(segments, false);
    uint32_t count = gb_segments_draining_count(segments) > 0 ? segments->count : 0;
    for (uint32_t i = 0; i < count; i++) {
        if (is_drained(segments, &segments->table[i])) {
            drained[ready++] = &segments->table[i];
        }
        if (ready == GB_WIPES_MAX || (ready > 0 && i + 1 == count)) {
            freed += wipe_and_free(store, drained, ready);
            ready = 0;
        }
    }
    return freed;
}

/* Marks a victim as draining: the index no longer refers to it, but requests may still read it. */
static void begin_draining(struct goblin *store, struct gb_segment *segment)
{
    struct gb_lane *lane = &store->lanes[segment->lane];
    atomic_store(&segment->cleaning.error, 0);
    gb_segments_set_status(&store->segments, segment, GB_SEGMENT_DRAINING);
    gb_lane_lock(lane);
    /* Take it off this lane's list of segments to sync, because another lane may use it next. */
    gb_lane_mark_clean(lane, segment);
    gb_lane_unlock(lane);
    /* Nor do its streamed bytes need a sync. One that is failing now would set the flag again. */
    (void)pthread_mutex_lock(&store->segments.streams_lock);
    atomic_store(&segment->stream_dirty, false);
    (void)pthread_mutex_unlock(&store->segments.streams_lock);
}

/* A victim to which a stream still writes has been emptied, but cannot be freed yet, so it is only
 * unclaimed. */
int gb_release_group(struct goblin *store, struct gb_emptied_group *group)
{
    GB_DEV_ASSERT(group->count > 0);
    int rc = 0;
    for (unsigned i = 0; i < group->count; i++) {
        const struct gb_emptied *emptied = &group->entries[i];
        GB_DEV_ASSERT(gb_segments_status(&store->segments, emptied->victim.segment) ==
                      GB_SEGMENT_RECLAIMING);
        if (emptied->error < 0) {
            gb_segments_set_status(&store->segments, emptied->victim.segment, GB_SEGMENT_SEALED);
            gb_victim_defer(store, emptied->victim.segment, emptied->error);
            rc = rc == 0 ? emptied->error : rc;
        } else if (emptied->victim.streaming) {
            gb_segments_set_status(&store->segments, emptied->victim.segment, GB_SEGMENT_SEALED);
            rc = 1;
        } else {
            GB_DEV_ASSERT(emptied->victim.segment->cleaning.phase == GB_PHASE_EMPTIED);
            begin_draining(store, emptied->victim.segment);
            rc = 1;
        }
    }
    if (rc < 0) {
        return rc;
    }
    /* Add the segments that have nothing to keep, so that they share the sync of the wipe. */
    struct gb_segment *others[GB_WIPES_MAX];
    unsigned count = gb_victim_claim_obsolete(store, others, GB_WIPES_MAX - group->count);
    for (unsigned i = 0; i < count; i++) {
        gb_throttle_earn(store, (int64_t)store->segments.segment_bytes);
        begin_draining(store, others[i]);
    }
    /* After a grace period, every request that found one of these segments in the index has
     * registered as its reader. */
    gb_rcu_synchronize();
    (void)gb_release_drained(store);
    return 1;
}
