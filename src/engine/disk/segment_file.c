/*
 * Opens a segment's file, and creates and preallocates it when it is first needed. Which segments
 * get a file, and what happens to one whose file fails, is decided in segment.c.
 */
#include <errno.h>
#include <stdio.h>

#include "engine/disk/drive_files.h"
#include "engine/disk/file_list.h"
#include "engine/disk/segment.h"
#include "engine/util/error_kinds.h"

int gb_segment_path(const struct gb_segments *segments, uint32_t slot, char *path, size_t len)
{
    const struct gb_segment *segment = &segments->table[slot];
    int n = snprintf(path, len, "%s/" GB_SEGMENT_NAME, segments->drives[segment->drive].dir, slot);
    return n > 0 && (size_t)n < len ? 0 : -ENAMETOOLONG;
}

/* Preallocates the segment's file. Returns -ENOSPC also if that has used up the headroom. */
static int allocate_file(struct gb_segments *segments, struct gb_segment *segment)
{
    const struct gb_headroom *headroom = &segments->headroom;
    int rc = segments->io->ops->file_allocate(segment->file, segments->segment_bytes);
    if (rc != 0 || !gb_headroom_is_kept(headroom)) {
        return rc;
    }
    bool essential = gb_segments_file_count(segments) <= headroom->min_files;
    uint64_t bytes = essential ? headroom->always_bytes : atomic_load(&headroom->usual_bytes);
    return segments->io->ops->file_lacks_space(segment->file, bytes, true) ? -ENOSPC : 0;
}

/* Removes a new file that did not fit, because it may hold the last of the free space. */
static void remove_unfinished(struct gb_segments *segments, const struct gb_segment *segment)
{
    char path[4096];
    if (gb_headroom_is_kept(&segments->headroom) &&
        atomic_load(&segment->listing) == GB_FILE_UNLISTED &&
        gb_segment_path(segments, segment->slot, path, sizeof(path)) == 0) {
        (void)segments->io->ops->unlink(segments->io, path);
    }
}

/* Opens or creates the file of a segment that has none open. Other threads look at the files of
 * segments that are set aside, so the file is attached under the lock. */
static int attach_file(struct gb_segments *segments, struct gb_segment *segment, bool create)
{
    struct gb_drive *drive = &segments->drives[segment->drive];
    char path[4096];
    int rc = gb_segment_path(segments, segment->slot, path, sizeof(path));
    if (rc < 0) {
        return rc;
    }
    unsigned flags = (create ? GB_OPEN_CREATE : 0u) | (drive->direct ? GB_OPEN_DIRECT : 0u);
    flags |= drive->read_only ? GB_OPEN_READ_ONLY : 0u;
    struct gb_file *file = NULL;
    /* Without `create` this is the scan at open, which lists the directory once for all files. */
    if (create) {
        rc = gb_drive_open_file(drive, path, flags, &file);
    } else {
        rc = segments->io->ops->file_open(segments->io, path, flags, &file);
    }
    if (rc >= 0) {
        (void)pthread_mutex_lock(&segments->lock);
        segment->file = file;
        drive->directory_fails = false;
        (void)pthread_mutex_unlock(&segments->lock);
    }
    return rc;
}

int gb_segment_open_file(struct gb_segments *segments, struct gb_segment *segment, bool create)
{
    struct gb_drive *drive = &segments->drives[segment->drive];
    int rc = segment->file == NULL ? attach_file(segments, segment, create) : 0;
    if (rc < 0 || !create) {
        return rc;
    }
    /* Preallocate a new file, or an old one that a crash has left too short. */
    uint64_t size = 0;
    rc = segments->io->ops->file_size(segment->file, &size);
    if (rc == 0 && size < segments->segment_bytes) {
        rc = allocate_file(segments, segment);
        segment->file_serial = atomic_fetch_add(&drive->files_created, 1) + 1;
        if (size == 0 && gb_error_is_no_space(rc)) {
            remove_unfinished(segments, segment);
        }
    }
    if (rc < 0) {
        segments->io->ops->file_close(segment->file);
        (void)pthread_mutex_lock(&segments->lock);
        segment->file = NULL;
        (void)pthread_mutex_unlock(&segments->lock);
    }
    return rc < 0 ? rc : 0;
}
