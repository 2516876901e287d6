/* The list of segment files that must exist: see file_list.h. */
#include "engine/disk/file_list.h"

#include "base/bits.h"
#include "engine/disk/state.h"
#include "engine/util/error_kinds.h"

/* Returns how many of the drive's slots the list covers. It has a fixed number of bits. */
static uint32_t listable_count(const struct gb_drive *drive)
{
    return (uint32_t)gb_min(drive->identity.slot_count, GB_STATE_FILES_MAX);
}

static struct gb_segment *first_segment_of(struct gb_segments *segments,
                                           const struct gb_drive *drive)
{
    return &segments->table[drive->identity.first_slot];
}

int gb_file_list_read(struct gb_segments *segments)
{
    for (unsigned d = 0; d < segments->drive_count; d++) {
        const struct gb_drive *drive = &segments->drives[d];
        struct gb_segment *drive_segments = first_segment_of(segments, drive);
        struct gb_state_files files;
        int found = drive->newly_lost ? GB_STATE_LIST_NONE : gb_state_read_files(drive, &files);
        if (found < 0) {
            return found;
        }
        for (uint32_t i = 0; found != GB_STATE_LIST_NONE && i < drive->identity.slot_count; i++) {
            struct gb_segment *segment = &drive_segments[i];
            if (i >= listable_count(drive) || (files.bits[i / 8] >> i % 8 & 1) == 0) {
                segment->at_open.file = GB_FILE_OPTIONAL;
            } else if (found == GB_STATE_LIST_CURRENT) {
                segment->at_open.file = GB_FILE_REQUIRED;
                atomic_store(&segment->listing, GB_FILE_LISTED);
            }
        }
    }
    return 0;
}

/* Writes the drive's list with all files that are synced or already listed, and marks them as
 * listed. */
static int write_list(struct gb_segments *segments, const struct gb_drive *drive, bool sync)
{
    struct gb_segment *drive_segments = first_segment_of(segments, drive);
    struct gb_state_files files = {.epoch = drive->identity.epoch};
    for (uint32_t i = 0; i < listable_count(drive); i++) {
        bool durable = atomic_load(&drive_segments[i].listing) != GB_FILE_UNLISTED;
        if (durable) {
            files.bits[i / 8] |= (unsigned char)(1u << i % 8);
        }
    }
    int rc = gb_state_write_files(drive, &files, sync);
    for (uint32_t i = 0; rc >= 0 && i < listable_count(drive); i++) {
        if ((files.bits[i / 8] >> i % 8 & 1) != 0) {
            atomic_store(&drive_segments[i].listing, GB_FILE_LISTED);
        }
    }
    return rc;
}

void gb_file_list_begin(struct gb_segments *segments)
{
    for (uint32_t i = 0; i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->file == NULL) {
            atomic_store(&segment->listing, GB_FILE_UNLISTED);
        } else if (segment->at_open.in_checkpoint && gb_segment_is_log(segment)) {
            /* It was synced before the checkpoint was written. */
            atomic_store(&segment->listing, GB_FILE_SYNCED);
        }
    }
    for (unsigned d = 0; d < segments->drive_count; d++) {
        (void)write_list(segments, &segments->drives[d], false);
    }
}

int gb_file_list_update(struct gb_segments *segments)
{
    int error = 0;
    for (unsigned d = 0; d < segments->drive_count; d++) {
        const struct gb_drive *drive = &segments->drives[d];
        const struct gb_segment *drive_segments = first_segment_of(segments, drive);
        bool changed = false;
        for (uint32_t i = 0; !changed && i < listable_count(drive); i++) {
            changed = atomic_load(&drive_segments[i].listing) == GB_FILE_SYNCED;
        }
        int rc = changed ? write_list(segments, drive, false) : 0;
        error = rc < 0 ? rc : error;
    }
    return error;
}

/* The list is written even if this run has not listed the file, because the one on the device may
 * be that of an earlier run. */
int gb_file_list_remove(struct gb_segments *segments, struct gb_segment *segment)
{
    const struct gb_drive *drive = &segments->drives[segment->drive];
    atomic_store(&segment->listing, GB_FILE_UNLISTED);
    int rc = write_list(segments, drive, true);
    return gb_error_is_no_space(rc) ? gb_state_erase_files(drive) : rc;
}
