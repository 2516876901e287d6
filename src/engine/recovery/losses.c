/*
 * Handles lost drives and segments during recovery: counts the objects that were stored there, and
 * drops other objects that the loss may have made outdated (docs/adr/0008 and 0012).
 *
 * Problem: A lost segment may have held newer values or tombstones for keys whose older records
 * survive elsewhere. Replay then makes those older records current again.
 *
 * Method: An exact checkpoint (one after which nothing was written) lists the current objects, so
 * the losses only have to be counted. Without an exact checkpoint, a cache drops every object in
 * the lanes that may have written to the lost drive or segment. Store mode keeps those objects and
 * logs a warning. One drive also holds the buffered changes and the watermarks of all lanes, so its
 * loss affects them all.
 *
 * Invariants: All records of a key are in one lane, so lanes that never wrote to the affected drive
 * have a complete log.
 */
#include <errno.h>
#include <limits.h>

#include "base/assert.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/recovery/recover.h"

bool gb_losses_count_object(struct goblin *store, uint32_t slot)
{
    GB_DEV_ASSERT(slot < store->segments.count);
    struct gb_segment *segment = &store->segments.table[slot];
    segment->at_open.missing_objects++;
    /* The segment is lost if both its headers are unusable or its whole drive is lost. */
    bool lost = segment->at_open.header_error < 0 || store->drives[segment->drive].newly_lost;
    gb_counters_add_shared(&store->counters, GB_COUNT_left_drive, lost);
    return lost;
}

/* Returns whether the segment's file is missing or shorter than `min_bytes`. The file is opened by
 * name, because recovery has closed the handle of any free segment whose file is short. */
static bool is_missing_or_short(struct goblin *store, const struct gb_segment *segment,
                                uint64_t min_bytes)
{
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    uint64_t bytes = 0;
    int rc = gb_segment_path(&store->segments, segment->slot, path, sizeof(path));
    if (rc >= 0) {
        rc = gb_drive_open_file(gb_store_drive(store, segment), path, GB_OPEN_READ_ONLY, &file);
    }
    if (rc < 0) {
        return rc == -ENOENT;
    }
    rc = file->io->ops->file_size(file, &bytes);
    file->io->ops->file_close(file);
    return rc == 0 && bytes < min_bytes;
}

/*
 * After a crash, finds the drive's segment files that were removed or truncated, and marks the
 * drive as having lost a segment. Returns the number of truncated segments.
 *
 * A free segment is no sign of loss after a crash, but a missing or short file is, if the file list
 * (disk/file_list.h) requires that file. A file that the list leaves out may have been given up,
 * whatever an older checkpoint says. Release 0.2 wrote no list. For such a store, the segments in
 * which the checkpoint lists objects must exist, unless the store removes segment files to leave
 * their space to checkpoints.
 */
static uint32_t find_removed_files(struct goblin *store, struct gb_drive *drive)
{
    if (drive->missing || drive->newly_lost) {
        return 0;
    }
    bool removes_files = gb_checkpoint_slots_needed(store, drive) > 0;
    /* A power cut can undo the preallocation, so an intact file may end with its second header. */
    uint64_t header_end = store->segments.segment_bytes - GB_SEGMENT_FOOTER;
    uint32_t truncated = 0;
    for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
        struct gb_segment *segment = &store->segments.table[drive->identity.first_slot + i];
        bool listed = segment->at_open.file == GB_FILE_REQUIRED;
        bool expected = segment->at_open.file == GB_FILE_UNRECORDED &&
                        segment->at_open.live_in_checkpoint && !removes_files;
        if (segment->status == GB_SEGMENT_FREE && (listed || expected) &&
            is_missing_or_short(store, segment, GB_BLOCK)) {
            segment->at_open.contents_lost = drive->lost_segment = true;
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u is unexpectedly empty: its objects are lost", segment->slot);
        } else if (segment->status == GB_SEGMENT_SEALED && listed &&
                   !segment->at_open.in_checkpoint &&
                   is_missing_or_short(store, segment, header_end)) {
            truncated++;
            drive->lost_segment = true;
            gb_store_log(store, GOBLIN_LOG_ERROR, "segment %u is truncated: objects may be lost",
                         segment->slot);
        }
    }
    return truncated;
}

/* Counts lost objects where the checkpoint or the log gave their number. Each other lost drive or
 * segment counts as one loss of unknown size. */
void gb_losses_count_segments(struct goblin *store, bool exact)
{
    uint64_t objects = 0;
    uint64_t unknown_losses = 0;
    for (unsigned i = 0; !exact && i < store->drive_count; i++) {
        unknown_losses += find_removed_files(store, &store->drives[i]);
        if (store->drives[i].newly_lost) {
            unknown_losses++;
        }
    }
    for (uint32_t i = 0; i < store->segments.count; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        objects += segment->at_open.contents_lost ? segment->at_open.missing_objects : 0;
        if ((segment->at_open.contents_lost || segment->at_open.header_error < 0) &&
            segment->at_open.missing_objects == 0) {
            unknown_losses++;
        }
    }
    gb_counters_add_shared(&store->counters, GB_COUNT_left_drive, objects);
    gb_counters_add_shared(&store->counters, GB_COUNT_damage_at_open, unknown_losses);
}

bool gb_losses_affect_lane(const struct goblin *store, unsigned lane)
{
    GB_DEV_ASSERT(lane < store->lane_count);
    unsigned home = gb_segments_home_drive(&store->segments, lane);
    bool strayed = (store->drives[0].identity.strayed >> lane & 1) != 0;
    /* A lane that has no home drive, or that has left it, may have written to any drive. */
    if (home >= store->drive_count || strayed) {
        return gb_drives_have_new_loss(store->drives, store->drive_count);
    }
    return store->drives[home].newly_lost || store->drives[home].lost_segment;
}

/* Returns whether the drive with the files PENDING and BLOCKS may be lost: the first one that the
 * last run had. The superblocks can disagree about that after an interrupted open. */
static bool has_lost_buffered_changes(const struct goblin *store)
{
    bool may_be_next = true;
    for (unsigned i = 0; may_be_next && i < store->drive_count; i++) {
        if (store->drives[i].newly_lost) {
            return true;
        }
        may_be_next = false;
        for (unsigned k = 0; k < store->drive_count; k++) {
            if (gb_identity_absent(&store->drives[k].identity, i)) {
                may_be_next = true;
            }
        }
    }
    return false;
}

/* State of the index scan that drops possibly outdated objects. */
struct drop_scan {
    struct goblin *store;
    bool lanes[GB_LANES_MAX]; /* true for each lane whose objects are dropped */
    uint64_t count;
};

static void drop_if_lane_affected(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct drop_scan *scan = arg;
    GB_DEV_ASSERT(scan->store->options.mode == GOBLIN_MODE_CACHE);
    if (scan->lanes[gb_store_lane(scan->store, gb_item_key(item), gb_item_key_len(item))->number]) {
        gb_store_forget_locked(scan->store, locked, item);
        scan->count++;
    }
}

void gb_losses_drop_outdated(struct goblin *store, bool exact)
{
    struct drop_scan scan = {.store = store};
    unsigned lanes = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        scan.lanes[i] =
            !exact && (gb_losses_affect_lane(store, i) || has_lost_buffered_changes(store));
        if (scan.lanes[i]) {
            lanes++;
        }
    }
    if (lanes == 0) {
        return;
    }
    if (store->options.mode != GOBLIN_MODE_CACHE) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "a drive or segment was lost after an unclean shutdown: objects last written "
                     "to it may have reverted to older values");
        return;
    }
    gb_catalog_walk(store, drop_if_lane_affected, &scan);
    gb_counters_add_shared(&store->counters, GB_COUNT_left_drive, scan.count);
    gb_store_log(store, GOBLIN_LOG_WARN,
                 "a drive or segment was lost after an unclean shutdown: %llu other objects are "
                 "dropped, because it may have held newer values of them",
                 (unsigned long long)scan.count);
}
