/*
 * Runs garbage collection: chooses victims (victim.h), empties them (empty.h) and frees them in
 * groups (release.h). A victim that cannot be emptied stays in the log, and its obstacle decides
 * when it is tried again.
 */
#include "engine/gc/reclaim.h"

#include <errno.h>

#include "base/assert.h"
#include "base/macros.h"
#include "engine/gc/empty.h"
#include "engine/gc/expired_space.h"
#include "engine/gc/health_probe.h"
#include "engine/gc/recount.h"
#include "engine/gc/release.h"
#include "engine/log/batches.h"
#include "engine/log/lane_internal.h"
#include "engine/log/lane_reserve.h"

#define SPARE_SHARE            20u /* at most 1/20 of the space without live data is kept free */
#define TIGHT_SHARE            6u /* a store is nearly full if less than 1/6 is without live data */
/* A cache evicts after measuring this many segments without gain, so that writers do not wait for
 * all. */
#define CACHE_MEASUREMENTS_MAX 4u
/* Limit for a group of several victims that are freed together. */
#define GROUP_BYTES            (12 * GB_MIB)

/* Returns a victim that could not be emptied to the sealed state, and defers its next attempt
 * according to the obstacle. */
static void keep_victim(struct goblin *store, struct gb_segment *segment,
                        const struct gb_emptying_result *result)
{
    gb_segments_set_status(&store->segments, segment, GB_SEGMENT_SEALED);
    switch (result->obstacle) {
    case GB_OBSTACLE_CLEAR:
        segment->cleaning.wait = GB_WAIT_FOR_OLDER;
        break;
    case GB_OBSTACLE_BAD_BLOCK:
        if (segment->cleaning.phase != GB_PHASE_UNREADABLE) {
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u could not be garbage-collected, because a part of it cannot "
                         "be read; goblin check lists the keys whose deletion frees it",
                         segment->slot);
        }
        segment->cleaning.phase = GB_PHASE_UNREADABLE;
        gb_victim_defer(store, segment, -ENOSPC); /* to writers this is only a lack of space */
        break;
    case GB_OBSTACLE_SPACE:
    case GB_OBSTACLE_MEMORY:
        /* Freeing another segment may end the shortage, so a healthy one gets no back-off. But an
         * attempt that lacked memory may have left unused copies of extents, and store mode cannot
         * evict to get that space back. */
        if (atomic_load(&segment->health.failing) ||
            (result->obstacle == GB_OBSTACLE_MEMORY && store->options.mode != GOBLIN_MODE_CACHE)) {
            gb_victim_defer(store, segment, result->error);
        }
        break;
    case GB_OBSTACLE_UNLISTED:
    case GB_OBSTACLE_READ:
    case GB_OBSTACLE_WRITE:
    case GB_OBSTACLE_NONE:
    default:
        gb_victim_defer(store, segment, result->error);
    }
}

/* Empties the victim and adds it to `group`, or leaves it in the log if there is an obstacle. */
static struct gb_emptying_result reclaim_victim(struct goblin *store,
                                                const struct gb_victim *victim,
                                                struct gb_emptied_group *group)
{
    struct gb_segment *segment = victim->segment;
    GB_DEV_ASSERT(gb_segments_status(&store->segments, segment) == GB_SEGMENT_RECLAIMING);
    GB_DEV_ASSERT(victim->eviction == GB_EVICTION_NONE || !victim->streaming);
    GB_DEV_ASSERT(group->count < GB_ARRAY_LEN(group->entries));
    /* Settle the victim's batches first. If that fails, their records move as batch members. */
    struct gb_backoff *backoff = &store->cleaning.records;
    const bool needs_settling =
        atomic_load(&segment->batch) > atomic_load(&store->batches.settled) ||
        (segment->writing.has_extents && gb_batches_need_extents(&store->batches));
    if (needs_settling && gb_backoff_is_due(backoff, gb_device_now_ms(store)) &&
        gb_batches_settle(store) < 0) {
        gb_backoff_extend(backoff, gb_device_now_ms(store));
    }
    struct gb_emptying_result result = gb_empty_victim(store, victim, gb_reclaim_target(store));
    gb_lane_reserve_end_move(&store->lanes[segment->lane]);
    if (result.obstacle != GB_OBSTACLE_NONE) {
        keep_victim(store, segment, &result);
        return result;
    }
    /* The copies made by an earlier, failed attempt may not be durable yet either. */
    bool moved = result.moved || segment->cleaning.failures > 0;
    if (!victim->streaming && victim->eviction != GB_EVICTION_BY_WATERMARK) {
        segment->cleaning.phase = GB_PHASE_EMPTIED;
    }
    group->entries[group->count++] = (struct gb_emptied){.victim = *victim, .moved = moved};
    return result;
}

/* Syncs the group, finishes its evictions and frees it. Returns as gb_release_group does. */
static int finish_group(struct goblin *store, struct gb_emptied_group *group)
{
    gb_release_sync(store, group);
    for (unsigned i = 0; i < group->count; i++) {
        struct gb_emptied *entry = &group->entries[i];
        if (entry->victim.eviction != GB_EVICTION_BY_WATERMARK || entry->error < 0) {
            continue;
        }
        const struct gb_emptying_result result =
            gb_empty_evict_rest(store, &entry->victim, gb_reclaim_target(store));
        if (result.obstacle == GB_OBSTACLE_NONE) {
            entry->victim.segment->cleaning.phase = GB_PHASE_EMPTIED;
        }
        /* The next attempt finds unlisted objects, so to writers this is only a lack of space. */
        entry->error = result.obstacle == GB_OBSTACLE_UNLISTED ? -ENOSPC : result.error;
    }
    return gb_release_group(store, group);
}

uint32_t gb_reclaim_target(struct goblin *store)
{
    struct gb_segments *segments = &store->segments;
    uint32_t usable = gb_segments_usable_count(segments);
    /* Lanes fill up at about the same time, so keep one segment free for each. A cache keeps a
     * second per lane, up to 1/128 of its segments, so that lanes find one while the next are being
     * emptied. Store mode does not: when nearly full, it would move more data for each segment kept
     * free. */
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    uint32_t more = cache ? (uint32_t)gb_min(store->lane_count, usable / 128) : 0;
    /* With space to spare, keep enough free for writers to continue while a group is emptied. */
    uint64_t whole = usable * segments->segment_bytes;
    uint64_t live = gb_segments_live_bytes(segments) + atomic_load(&store->cleaning.shed.bytes);
    uint64_t spare = whole - gb_min(whole, live);
    uint64_t ahead = gb_min(spare / SPARE_SHARE, 2 * GROUP_BYTES) / segments->segment_bytes;
    /* In a nearly full store, most writes are moves, and the lanes no longer fill up together. */
    uint32_t lanes = store->lane_count;
    if (!cache && spare < whole / TIGHT_SHARE) {
        lanes = (uint32_t)gb_min(lanes, lanes / 2 + 1);
    }
    /* A cache on a small file system would evict much of its contents. */
    if (cache && usable < segments->count) {
        lanes = (uint32_t)gb_min(lanes, gb_max(1, usable / 8));
    }
    return gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN) +
           (uint32_t)gb_max(lanes + more, ahead);
}

/* Returns whether to add another victim to the group. Small segments are grouped to share their
 * syncs, as long as there is space for more moves and more free segments are needed. */
static bool should_extend_group(struct goblin *store, const struct gb_emptied_group *group)
{
    struct gb_segments *segments = &store->segments;
    return group->count == 0 ||
           (group->count < GB_WIPES_MAX / 2 &&
            (group->count + 1) * segments->segment_bytes <= GROUP_BYTES &&
            gb_segments_free_count(segments) > 1 &&
            gb_segments_free_soon_count(segments) + group->count < gb_reclaim_target(store));
}

static bool choose_by_exact_counts(struct goblin *store, enum gb_effort effort,
                                   struct gb_victim *victim)
{
    bool found = gb_victim_choose(store, effort, victim);
    while (found && gb_recount_if_uncertain(store, victim)) {
        gb_lane_reserve_end_move(&store->lanes[victim->segment->lane]);
        gb_segments_set_status(&store->segments, victim->segment, GB_SEGMENT_SEALED);
        found = !atomic_load(&store->stopping) && gb_victim_choose(store, effort, victim);
    }
    return found;
}

/* Claims the next victim. Probes suspected drives first, so that the choice knows of outages.
 * Before each choice of a segment to move, measures one in which objects may have expired. */
static bool choose_victim(struct goblin *store, enum gb_effort effort, struct gb_victim *victim)
{
    gb_health_probe_suspects(store);
    bool cache = store->options.mode == GOBLIN_MODE_CACHE;
    uint32_t left = cache ? CACHE_MEASUREMENTS_MAX : store->segments.count;
    bool measured = true;
    while (measured && gb_device_can_write(store)) {
        measured = false;
        if (effort == GB_EFFORT_MOVE && left > 0 && !atomic_load(&store->stopping)) {
            left--;
            measured = gb_expired_space_measure(store);
        }
        if (choose_by_exact_counts(store, effort, victim)) {
            return true;
        }
    }
    return false;
}

/* Returns whether the search for victims continues after this one has met the obstacle. It does if
 * the next choice will skip the segment, and another victim may have no such obstacle. */
static bool may_try_another(struct gb_segment *segment, enum gb_obstacle obstacle)
{
    if (obstacle == GB_OBSTACLE_SPACE && segment->cleaning.wait != GB_WAIT_FOR_SPACE) {
        segment->cleaning.wait = GB_WAIT_FOR_SPACE;
        return true;
    }
    return obstacle == GB_OBSTACLE_NONE || obstacle == GB_OBSTACLE_CLEAR ||
           obstacle == GB_OBSTACLE_BAD_BLOCK;
}

/* The result of collecting a group of victims. */
struct group_result {
    int rc;        /* as gb_reclaim_some returns it */
    bool no_space; /* nothing was freed, for lack of space or memory to move objects into */
};

static struct group_result reclaim_group(struct goblin *store, enum gb_effort effort)
{
    struct gb_emptied_group group = {.count = 0};
    struct group_result outcome = {.rc = 0};
    struct gb_victim victim;
    bool more = true;
    while (more && should_extend_group(store, &group) && choose_victim(store, effort, &victim)) {
        const struct gb_emptying_result result = reclaim_victim(store, &victim, &group);
        more = may_try_another(victim.segment, result.obstacle);
        if (result.obstacle == GB_OBSTACLE_SPACE || result.obstacle == GB_OBSTACLE_MEMORY) {
            outcome.no_space = true;
        } else if (!more) {
            outcome = (struct group_result){.rc = result.error};
        }
    }
    gb_victim_clear_no_space(store);
    if (group.count > 0) {
        /* A full file system can fail the sync of the copies. */
        int rc = finish_group(store, &group);
        bool no_space = rc == -ENOSPC || rc == -ENOMEM;
        outcome = (struct group_result){.rc = no_space ? 0 : rc, .no_space = no_space};
    }
    return outcome;
}

int gb_reclaim_segment(struct goblin *store, struct gb_segment *segment)
{
    struct gb_emptied_group group = {.count = 0};
    struct gb_victim victim;
    if (!gb_victim_claim(store, segment, &victim)) {
        return -EBUSY;
    }
    int rc = reclaim_victim(store, &victim, &group).error;
    if (rc < 0) {
        return rc;
    }
    rc = finish_group(store, &group);
    if (rc >= 0 && gb_segments_status(&store->segments, segment) != GB_SEGMENT_FREE) {
        return -EIO;
    }
    return rc < 0 ? rc : 0;
}

int gb_reclaim_some(struct goblin *store, enum gb_effort effort)
{
    struct group_result result = reclaim_group(store, effort);
    /* A cache that has no space to move objects into evicts instead. */
    if (result.no_space && effort == GB_EFFORT_ANY && store->options.mode == GOBLIN_MODE_CACHE) {
        result = reclaim_group(store, GB_EFFORT_EVICT);
    }
    if (result.rc == 0 && !result.no_space && effort == GB_EFFORT_ANY) {
        gb_victim_expire_errors(store);
    }
    return result.rc;
}
