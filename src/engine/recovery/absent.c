/* What the loss of a drive, or of a segment, costs besides the objects that lay on it.
 * docs/adr/0008 and 0012 explain. */
#include <errno.h>
#include <limits.h>

#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/file_list.h"
#include "engine/recovery/recover.h"

bool gb_absent_note(struct goblin *store, uint32_t slot)
{
    struct gb_segment *segment = &store->segments.table[slot];
    segment->unfound++;
    bool lost = segment->doubt < 0 || store->drives[segment->drive].bereft;
    gb_tally_add_shared(&store->tally, GB_COUNT_left_drive, lost);
    return lost;
}

/* Asks the file system, because opening lets go of the short file of a free segment. */
static bool is_missing_or_below(struct goblin *store, const struct gb_segment *segment,
                                uint64_t least_bytes)
{
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    uint64_t bytes = 0;
    int rc = gb_segment_path(&store->segments, segment->slot, path, sizeof(path));
    rc = rc < 0
             ? rc
             : gb_drive_open_file(gb_store_drive(store, segment), path, GB_OPEN_READ_ONLY, &file);
    if (rc < 0) {
        return rc == -ENOENT;
    }
    rc = file->io->ops->file_size(file, &bytes);
    file->io->ops->file_close(file);
    return rc == 0 && bytes < least_bytes;
}

/* After a crash it is no sign of loss that a segment is free, but it is that a file which must
 * exist is missing or short. Release 0.2 wrote no list; there the checkpoint's segments must exist,
 * unless files are removed to leave their space to it. Returns how many segments are truncated. */
static uint32_t find_removed_files(struct goblin *store, struct gb_drive *drive)
{
    if (drive->missing || drive->bereft) {
        return 0;
    }
    bool parks = gb_checkpoint_slots(store, drive) > 0;
    /* A power cut can undo the allocation, and the file then ends with its second header. */
    uint64_t header_end = store->segments.segment_bytes - GB_SEGMENT_FOOTER;
    uint32_t truncated = 0;
    for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
        struct gb_segment *segment = &store->segments.table[drive->identity.first_slot + i];
        bool listed = atomic_load(&segment->listing) == GB_FILE_LISTED;
        if (segment->status == GB_SEGMENT_FREE && (listed || (segment->held && !parks)) &&
            is_missing_or_below(store, segment, GB_BLOCK)) {
            segment->gone = drive->pierced = true;
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u is unexpectedly empty: its objects are lost", segment->slot);
        } else if (segment->status == GB_SEGMENT_SEALED && listed && !segment->named &&
                   is_missing_or_below(store, segment, header_end)) {
            truncated++;
            drive->pierced = true;
            gb_store_log(store, GOBLIN_LOG_ERROR, "segment %u is truncated: objects may be lost",
                         segment->slot);
        }
    }
    return truncated;
}

void gb_absent_count(struct goblin *store, bool exact)
{
    uint64_t objects = 0;
    uint64_t uncounted = 0;
    for (unsigned i = 0; !exact && i < store->drive_count; i++) {
        uncounted += find_removed_files(store, &store->drives[i]) + store->drives[i].bereft;
    }
    for (uint32_t i = 0; i < store->segments.count; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        objects += segment->gone ? segment->unfound : 0;
        uncounted += (segment->gone || segment->doubt < 0) && segment->unfound == 0;
    }
    gb_tally_add_shared(&store->tally, GB_COUNT_left_drive, objects);
    gb_tally_add_shared(&store->tally, GB_COUNT_damage_at_open, uncounted);
}

bool gb_absent_touches(const struct goblin *store, unsigned lane)
{
    unsigned home = gb_segments_home(&store->segments, lane);
    bool strayed = (store->drives[0].identity.strayed >> lane & 1) != 0;
    if (home >= store->drive_count || strayed) {
        return gb_drives_bereft(store->drives, store->drive_count);
    }
    return store->drives[home].bereft || store->drives[home].pierced;
}

struct doubt {
    struct goblin *store;
    bool lanes[GB_LANES_MAX];
    uint64_t count;
};

static void drop_doubtful(void *arg, struct gb_locked *locked, struct gb_item *item)
{
    struct doubt *doubt = arg;
    if (doubt->lanes[gb_store_lane(doubt->store, gb_item_key(item), gb_item_key_len(item))
                         ->number]) {
        gb_store_forget_locked(doubt->store, locked, item);
        doubt->count++;
    }
}

void gb_absent_settle(struct goblin *store, bool exact)
{
    struct doubt doubt = {.store = store};
    unsigned lanes = 0;
    for (unsigned i = 0; i < store->lane_count; i++) {
        doubt.lanes[i] = !exact && gb_absent_touches(store, i);
        lanes += doubt.lanes[i];
    }
    if (lanes == 0) {
        return;
    }
    if (store->options.mode == GOBLIN_MODE_STORE) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "a drive or segment was lost after an unclean shutdown: objects last written "
                     "to it may have reverted to older values");
        return;
    }
    uint64_t cursor = 0;
    do {
        gb_index_scan_bucket(store->index, &cursor, drop_doubtful, &doubt);
    } while (cursor != 0);
    gb_tally_add_shared(&store->tally, GB_COUNT_left_drive, doubt.count);
    gb_store_log(store, GOBLIN_LOG_WARN,
                 "a drive or segment was lost after an unclean shutdown: %llu other objects are "
                 "dropped, because it may have held newer values of them",
                 (unsigned long long)doubt.count);
}
