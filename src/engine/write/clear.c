/* Implements goblin_clear, which appends a CLEAR record to every lane and empties the catalog, and
 * goblin_group_clear (core/catalog/group_clears.h). */
#include <errno.h>
#include <time.h>

#include <goblin/backup.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/log/lane_internal.h"

#define CLEAR_RETRIES 50u /* retries of a clear that finds no disk space, 20 ms apart */

/* Appends a CLEAR record to every lane, or to none if one lane fails. Each lane needs its own,
 * because the lanes' segments are collected independently. The caller has called lock_lanes. Sets
 * `serials` to the values for gb_lane_synced. Returns 0 or the error. */
static int append_clears(struct goblin *store, uint64_t serials[GB_LANES_MAX])
{
    struct gb_append appends[GB_LANES_MAX];
    int rc = 0;
    unsigned begun = 0;
    while (rc == 0 && begun < store->lane_count) {
        GB_ASSERT_LOCKED(&store->lanes[begun].lock);
        appends[begun] =
            (struct gb_append){.record = {.type = GB_RECORD_CLEAR, .flags = GB_CLEAR_ALL_LANES},
                               .priority = GB_PRIORITY_MOVE};
        gb_lane_stall_end(&store->lanes[begun]);
        rc = gb_lane_begin(&store->lanes[begun], &appends[begun]);
        gb_lane_stall_begin(&store->lanes[begun]);
        if (rc == 0) {
            begun++;
        }
    }
    /* Commit the records only if all lanes had space; otherwise cancel those that were begun. */
    for (unsigned i = 0; i < begun; i++) {
        gb_lane_stall_end(&store->lanes[i]);
        if (rc == 0) {
            serials[i] =
                gb_lane_commit(&store->lanes[i], &appends[i], gb_store_next_sequence(store));
        } else {
            gb_lane_cancel(&store->lanes[i], &appends[i]);
        }
        gb_lane_stall_begin(&store->lanes[i]);
    }
    return rc;
}

/* Locks all lanes and marks them as stalled, which lets readers copy from their write blocks. An
 * append to one lane may wait for the disk while all are locked, so a lane is unmarked only during
 * its own append. */
static void lock_lanes(struct goblin *store)
{
    for (unsigned i = 0; i < store->lane_count; i++) {
        gb_lane_lock(&store->lanes[i]);
        gb_lane_stall_begin(&store->lanes[i]);
    }
}

static void unlock_lanes(struct goblin *store)
{
    for (unsigned i = store->lane_count; i > 0; i--) {
        gb_lane_stall_end(&store->lanes[i - 1]);
        gb_lane_unlock(&store->lanes[i - 1]);
    }
}

/* Tries to give each lane an open segment before all are locked, because a full store may have
 * fewer free segments than lanes. Each lane obtains space as for a delete, which leaves the cleaner
 * the segment that it needs to free one for the next lane. */
static void prepare_lanes(struct goblin *store)
{
    const struct gb_load nothing = {.record_bytes = 0};
    for (unsigned i = 0; i < store->lane_count && store->options.mode != GOBLIN_MODE_CACHE &&
                         gb_segments_free_count(&store->segments) < store->lane_count;
         i++) {
        struct gb_lane *lane = &store->lanes[i];
        gb_lane_lock(lane);
        if (lane->segment == NULL &&
            gb_lane_make_space(lane, &nothing, GB_PRIORITY_DELETE) == -ENOSPC) {
            (void)gb_lane_wait_for_space(lane, GB_PRIORITY_DELETE);
        }
        gb_lane_unlock(lane);
    }
}

int goblin_clear(struct goblin *store)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.read_only) {
        return -EROFS;
    }
    uint64_t serials[GB_LANES_MAX] = {};
    uint64_t earlier = atomic_load(&store->sequence);
    prepare_lanes(store);
    /* While all lanes are locked, no object can be published between the CLEAR records and
     * gb_cleared_publish. */
    lock_lanes(store);
    int rc = append_clears(store, serials);
    for (unsigned i = 0; rc == -ENOSPC && i < CLEAR_RETRIES; i++) {
        /* Unlock, because the cleaner needs the lanes to free space. */
        unlock_lanes(store);
        const struct timespec pause = {.tv_nsec = 20000000};
        if (gb_store_request_cleaning(store)) {
            (void)nanosleep(&pause, NULL);
        }
        lock_lanes(store);
        rc = append_clears(store, serials);
    }
    if (rc < 0) {
        unlock_lanes(store);
        int error = rc == -ENOSPC ? gb_device_cleaning_error(store, 0) : 0;
        return error < 0 ? error : rc; /* the error that keeps the cleaner from freeing space */
    }
    struct gb_keypages old_tree;
    gb_cleared_publish(store, &old_tree);
    unlock_lanes(store);
    gb_cleared_finish(store, &old_tree);
    for (unsigned i = 0; rc == 0 && i < store->lane_count; i++) {
        rc = gb_lane_synced(&store->lanes[i], serials[i]);
    }
    if (rc < 0) {
        return rc;
    }
    atomic_store(&store->cleared.superseded, earlier);
    return goblin_mark_restoring(store, false);
}

/* The lanes stay locked while the file is written: a relocation in between would lift an object
 * above the saved sequence. A failed write may have reached the drive, so the clear is published
 * even then, and the cleaner repeats the write. */
static int clear_group_locked(struct goblin *store, unsigned group)
{
    gb_group_clears_aim_sweep(store, group);
    lock_lanes(store);
    uint64_t sequence = gb_store_next_sequence(store);
    int rc = gb_group_clears_save_locked(store, group, sequence);
    if (rc < 0) {
        /* A crash would bring the objects back, so a delete of one must write a tombstone. */
        atomic_store(&store->log_has_unindexed, true);
    }
    gb_group_clears_publish(store, group, sequence);
    unlock_lanes(store);
    gb_store_wake(store, GB_MAINTENANCE);
    return rc;
}

int goblin_group_prepare_clears(struct goblin *store)
{
    if (gb_store_is_inherited(store)) {
        return GOBLIN_EFORKED;
    }
    if (store->options.read_only) {
        return -EROFS;
    }
    struct gb_group_clears *clears = &store->group_clears;
    (void)pthread_mutex_lock(&clears->lock);
    int rc = clears->file == GB_CLEARS_FILE_SAVED ? 0 : gb_group_clears_save_locked(store, 0, 0);
    (void)pthread_mutex_unlock(&clears->lock);
    return rc < 0 ? rc : GOBLIN_OK;
}

int goblin_group_clear(struct goblin *store, unsigned group)
{
    /* Create the file first, while an error still leaves the group as it is. */
    int rc = group < GOBLIN_GROUPS ? goblin_group_prepare_clears(store) : -EINVAL;
    if (rc < 0) {
        return rc;
    }
    (void)pthread_mutex_lock(&store->group_clears.lock);
    rc = clear_group_locked(store, group);
    (void)pthread_mutex_unlock(&store->group_clears.lock);
    return rc < 0 ? rc : GOBLIN_OK;
}
