/* Parking: slots that are kept without a file, so that their space is left to checkpoints. */
#include <limits.h>

#include "engine/disk/file_list.h"

/* One without a file if there is any. */
static struct gb_segment *find_locked(struct gb_segments *segments, const struct gb_drive *drive,
                                      enum gb_segment_status status)
{
    struct gb_segment *found = NULL;
    for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
        struct gb_segment *segment = &segments->table[drive->identity.first_slot + i];
        if (segment->status == status && (found == NULL || segment->file == NULL)) {
            found = segment;
        }
    }
    return found;
}

/* Its headers have been wiped durably, so the file may as well come back after a crash. */
static void remove_file(struct gb_segments *segments, struct gb_segment *segment)
{
    char path[PATH_MAX];
    (void)pthread_mutex_lock(&segments->streams_lock);
    atomic_store(&segment->stream_dirty, false);
    (void)pthread_mutex_lock(&segment->sync_lock);
    struct gb_file *file = segment->file;
    segment->file = NULL;
    (void)pthread_mutex_unlock(&segment->sync_lock);
    (void)pthread_mutex_unlock(&segments->streams_lock);
    segments->io->ops->file_close(file);
    gb_file_list_remove(segments, segment);
    if (gb_segment_path(segments, segment->slot, path, sizeof(path)) == 0) {
        (void)segments->io->ops->unlink(segments->io, path);
    }
}

static struct gb_segment *park_one(struct gb_segments *segments, struct gb_drive *drive,
                                   uint32_t reserve)
{
    (void)pthread_mutex_lock(&segments->lock);
    struct gb_segment *segment =
        segments->free_count > reserve ? find_locked(segments, drive, GB_SEGMENT_FREE) : NULL;
    if (segment != NULL) {
        segment->status = GB_SEGMENT_PARKED;
        segments->free_count--;
        drive->parked++;
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return segment;
}

static void unpark_one(struct gb_segments *segments, struct gb_drive *drive)
{
    (void)pthread_mutex_lock(&segments->lock);
    struct gb_segment *segment = find_locked(segments, drive, GB_SEGMENT_PARKED);
    segment->status = drive->retired ? GB_SEGMENT_LOST : GB_SEGMENT_FREE;
    segment->spare = drive->retired;
    segments->free_count += !drive->retired;
    drive->parked--;
    (void)pthread_cond_broadcast(&segments->freed);
    (void)pthread_mutex_unlock(&segments->lock);
}

void gb_segments_park(struct gb_segments *segments, unsigned drive, uint32_t count,
                      uint32_t reserve)
{
    struct gb_drive *own = &segments->drives[drive];
    while (own->parked > count) {
        unpark_one(segments, own);
    }
    while (own->parked < count) {
        struct gb_segment *segment = park_one(segments, own, reserve);
        if (segment == NULL) {
            return;
        }
        if (segment->file != NULL) {
            remove_file(segments, segment);
        }
    }
}

void gb_segments_hope(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    for (unsigned i = 0; i < segments->drive_count; i++) {
        segments->drives[i].full = false;
    }
    (void)pthread_mutex_unlock(&segments->lock);
}
