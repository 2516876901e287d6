/* Freeing emptied segments: see release.h. */
#include "engine/gc/release.h"

#include <stdlib.h>

#include "base/assert.h"
#include "engine/disk/segment_hold.h"
#include "engine/gc/relocate.h"
#include "engine/log/batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/throttle.h"
#include "engine/util/error_kinds.h"
#include "engine/util/rcu.h"

struct dead_list {
    unsigned lane;
    bool *dead; /* by slot */
};

static bool note_if_dead(void *arg, struct gb_segment *segment)
{
    struct dead_list *list = arg;
    list->dead[segment->slot] = segment->lane == list->lane &&
                                segment->status == GB_SEGMENT_SEALED &&
                                atomic_load(&segment->live_bytes) == 0;
    return false;
}

/* Syncs a lane, and notes of which of its segments that makes safe what has replaced them: where
 * most is dead, as in a cache that is overwritten, one sync does for many. */
static int sync_lane(struct goblin *store, struct gb_lane *lane)
{
    struct gb_segments *segments = &store->segments;
    bool *dead = calloc(segments->count, sizeof(*dead));
    struct dead_list list = {.lane = lane->number, .dead = dead};
    if (dead != NULL) {
        (void)gb_segments_visit(segments, 0, note_if_dead, &list);
    }
    int rc = gb_segments_sync_streams(segments);
    rc = rc < 0 ? rc : gb_lane_synced(lane, gb_lane_serial(lane));
    for (uint32_t i = 0; dead != NULL && rc >= 0 && i < segments->count; i++) {
        if (dead[i]) { /* else it is others' */
            segments->table[i].outlived = true;
        }
    }
    free(dead);
    return rc;
}

/* What replaced an object of a segment, or moved on from it, must not be less safe than what it
 * replaces: all of it lies in the segment's own lane, but for the rest of a batch. */
static void secure(struct goblin *store, struct gb_emptied_group *group)
{
    bool due[GB_LANES_MAX] = {false};
    int faults[GB_LANES_MAX] = {0};
    for (unsigned i = 0; i < group->count; i++) {
        struct gb_segment *segment = group->some[i].victim.segment;
        bool failing = atomic_load(&segment->failing);
        if (failing) {
            /* What was not safe in it is elsewhere now. */
            gb_lane_saved(&store->lanes[segment->lane], segment);
        }
        due[segment->lane] |= !segment->outlived || group->some[i].moved || failing;
    }
    for (unsigned i = 0; i < store->lane_count; i++) {
        faults[i] = due[i] ? sync_lane(store, &store->lanes[i]) : 0;
    }
    int batches = gb_batches_secure(store, GOBLIN_DURABILITY_SYNCED);
    for (unsigned i = 0; i < group->count; i++) {
        const struct gb_victim *victim = &group->some[i].victim;
        int rc = faults[victim->segment->lane];
        rc = rc < 0 ? rc : batches;
        /* A cache goes on beside a device that fails, as long as nothing can come back: to it what
         * it loses is evicted. */
        bool evicted = victim->evict && victim->oldest;
        /* One that failed before it got a record has nothing to wait for, and may be all the space
         * that its lane has to recover in. */
        bool unused = atomic_load(&victim->segment->laid_bytes) == 0;
        group->some[i].fault = evicted || unused ? 0 : rc;
    }
}

/* The cleaner alone makes segments draining, and free again; but lanes change what lies beside. */
static bool is_drained(struct gb_segments *segments, const struct gb_segment *segment)
{
    return gb_segments_status(segments, segment) == GB_SEGMENT_DRAINING && !segment->stuck &&
           atomic_load(&segment->readers) == 0 &&
           atomic_load(&segment->written) >= segment->used_bytes; /* no rescued block is kept */
}

static int bury_entry(void *arg, const struct gb_entry *entry)
{
    bool object = entry->record.type == GB_RECORD_PUT || entry->record.type == GB_RECORD_EXTENT;
    const struct goblin_slice key = {entry->key, entry->record.key_len};
    int rc = object ? gb_relocate_bury(arg, key) : 0;
    return rc == GOBLIN_ECORRUPT ? -EIO : rc;
}

/* Its headers cannot be wiped, so the next opening reads it: what left it without a tombstone,
 * because it was the oldest, has one now, and what leaves later too. */
static void bury_all(struct goblin *store, struct gb_segment *segment, int fault)
{
    atomic_store_explicit(&store->forgetful, true, memory_order_relaxed);
    segment->cleaning.phase = GB_PHASE_BURIED;
    gb_store_log(store, GOBLIN_LOG_ERROR, "segment %u could not be freed (%s): it is set aside",
                 segment->slot, goblin_strerror(fault));
    struct gb_mover mover;
    struct gb_segment_reader records;
    if (gb_mover_init(&mover, store, segment) < 0) {
        return;
    }
    if (gb_segment_reader_open(&records, &store->segments, segment) == 0) {
        uint64_t used = 0;
        bool sealed = false;
        (void)gb_segment_reader_records(&records, bury_entry, &mover, &used, &sealed);
        gb_segment_reader_close(&records);
    }
    gb_mover_fini(&mover);
}

/* Durably, before the slots can be reused: a tombstone elsewhere may only leave when what it guards
 * against is gone. Returns how many are free. */
static uint32_t wipe(struct goblin *store, struct gb_segment *const *drained, unsigned count)
{
    int results[GB_WIPES_MAX];
    uint32_t freed = 0;
    gb_headers_wipe_all(store, drained, count, results);
    for (unsigned i = 0; i < count; i++) {
        /* What the device refuses once it may take the next time. */
        int rc = results[i] < 0 ? gb_headers_wipe(store, drained[i]) : 0;
        if (rc < 0) {
            gb_segments_strand(&store->segments, drained[i]);
            gb_outage_suspect(&store->drives[drained[i]->drive].write_outage, rc);
            if (!gb_error_is_resource(rc) && drained[i]->cleaning.phase != GB_PHASE_BURIED) {
                bury_all(store, drained[i], rc);
            }
            continue;
        }
        gb_tally_add_shared(&store->tally, GB_COUNT_segments_reclaimed, 1);
        freed += gb_segments_free(&store->segments, drained[i]);
    }
    return freed;
}

uint32_t gb_release_drained(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    struct gb_segment *drained[GB_WIPES_MAX];
    unsigned some = 0;
    uint32_t freed = gb_segments_release(segments, false);
    uint32_t count = gb_segments_draining_count(segments) > 0 ? segments->count : 0;
    for (uint32_t i = 0; i < count; i++) {
        if (is_drained(segments, &segments->table[i])) {
            drained[some++] = &segments->table[i];
        }
        if (some == GB_WIPES_MAX || (some > 0 && i + 1 == count)) {
            freed += wipe(store, drained, some);
            some = 0;
        }
    }
    return freed;
}

/* Nothing names it any more. */
static void drain(struct goblin *store, struct gb_segment *segment)
{
    struct gb_lane *lane = &store->lanes[segment->lane];
    GB_ASSERT(atomic_load(&segment->live_bytes) == 0 && atomic_load(&segment->pending) == 0);
    atomic_store(&segment->cleaning.error, 0);
    gb_segments_drain(&store->segments, segment);
    gb_lane_lock(lane);
    gb_lane_clean(lane, segment); /* the next one to take it may be another lane */
    gb_lane_unlock(lane);
}

int gb_release_group(struct goblin *store, struct gb_emptied_group *group)
{
    int rc = 0;
    secure(store, group);
    for (unsigned i = 0; i < group->count; i++) {
        const struct gb_emptied *emptied = &group->some[i];
        if (emptied->fault < 0) {
            gb_segments_keep(&store->segments, emptied->victim.segment);
            gb_victim_defer(store, emptied->victim.segment, emptied->fault);
            rc = rc == 0 ? emptied->fault : rc;
        } else if (emptied->victim.streaming) {
            gb_segments_keep(&store->segments, emptied->victim.segment);
            rc = 1;
        } else {
            drain(store, emptied->victim.segment);
            rc = 1;
        }
    }
    if (rc < 0) {
        return rc;
    }
    struct gb_segment *others[GB_WIPES_MAX];
    unsigned count = gb_victim_choose_others(store, others, GB_WIPES_MAX - group->count);
    for (unsigned i = 0; i < count; i++) {
        gb_throttle_earn(store, (int64_t)store->segments.segment_bytes);
        drain(store, others[i]);
    }
    /* A request that looked the segment up has counted itself a reader by then. */
    gb_rcu_synchronize();
    (void)gb_release_drained(store);
    return 1;
}
