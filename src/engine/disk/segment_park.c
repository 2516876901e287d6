/*
 * Parks slots: takes them out of use and removes their files, which leaves their disk space to
 * checkpoints. A slot is also parked for a moment while its file is removed or replaced.
 */
#include <limits.h>

#include "base/assert.h"
#include "engine/disk/file_list.h"

/* Returns a segment of the drive with the given status, preferably one without a file, or NULL. */
static struct gb_segment *find_by_status_locked(struct gb_segments *segments,
                                                const struct gb_drive *drive,
                                                enum gb_segment_status status)
{
    GB_ASSERT_LOCKED(&segments->lock);
    struct gb_segment *found = NULL;
    for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
        struct gb_segment *segment = &segments->table[drive->identity.first_slot + i];
        if (segment->status == status && (found == NULL || segment->file == NULL)) {
            found = segment;
        }
    }
    return found;
}

/* Closes and removes the file of a parked segment. The removal is not synced: the headers have been
 * wiped durably, so it is harmless if the file reappears after a crash. */
static void remove_file(struct gb_segments *segments, struct gb_segment *segment)
{
    char path[PATH_MAX];
    /* Detach the file under the locks that syncs hold, so that no sync is using it. */
    (void)pthread_mutex_lock(&segments->streams_lock);
    atomic_store(&segment->stream_dirty, false);
    (void)pthread_mutex_lock(&segment->sync_lock);
    struct gb_file *file = segment->file;
    segment->file = NULL;
    (void)pthread_mutex_unlock(&segment->sync_lock);
    (void)pthread_mutex_unlock(&segments->streams_lock);
    segments->io->ops->file_close(file);
    if (gb_file_list_remove(segments, segment) == 0 &&
        gb_segment_path(segments, segment->slot, path, sizeof(path)) == 0) {
        (void)segments->io->ops->unlink(segments->io, path);
    }
}

/* Parks a free slot of the drive and returns it. Returns NULL if the drive has none, or if no more
 * than `reserve` are free in the whole store. */
static struct gb_segment *park_one(struct gb_segments *segments, struct gb_drive *drive,
                                   uint32_t reserve)
{
    (void)pthread_mutex_lock(&segments->lock);
    struct gb_segment *segment = segments->free_count > reserve
                                     ? find_by_status_locked(segments, drive, GB_SEGMENT_FREE)
                                     : NULL;
    if (segment != NULL) {
        gb_segments_set_status_locked(segments, segment, GB_SEGMENT_PARKED);
        drive->parked++;
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return segment;
}

static void unpark_locked(struct gb_segments *segments, struct gb_segment *segment)
{
    bool retired = segments->drives[segment->drive].retired;
    gb_segments_set_status_locked(segments, segment,
                                  retired ? GB_SEGMENT_SET_ASIDE : GB_SEGMENT_FREE);
    (void)pthread_cond_broadcast(&segments->freed);
}

/* Frees one parked slot of the drive, or sets it aside if the drive is retired. */
static void unpark_one(struct gb_segments *segments, struct gb_drive *drive)
{
    (void)pthread_mutex_lock(&segments->lock);
    struct gb_segment *segment = find_by_status_locked(segments, drive, GB_SEGMENT_PARKED);
    GB_DEV_ASSERT(segment != NULL && drive->parked > 0);
    unpark_locked(segments, segment);
    drive->parked--;
    (void)pthread_mutex_unlock(&segments->lock);
}

void gb_segments_park(struct gb_segments *segments, unsigned drive, uint32_t count,
                      uint32_t reserve)
{
    struct gb_drive *target = &segments->drives[drive];
    while (target->parked > count) {
        unpark_one(segments, target);
    }
    while (target->parked < count) {
        struct gb_segment *segment = park_one(segments, target, reserve);
        if (segment == NULL) {
            return;
        }
        if (segment->file != NULL) {
            remove_file(segments, segment);
        }
    }
}

static void unpark(struct gb_segments *segments, struct gb_segment *segment)
{
    (void)pthread_mutex_lock(&segments->lock);
    unpark_locked(segments, segment);
    (void)pthread_mutex_unlock(&segments->lock);
}

void gb_segments_drop_file(struct gb_segments *segments, struct gb_segment *segment)
{
    gb_segments_set_status(segments, segment, GB_SEGMENT_PARKED);
    remove_file(segments, segment);
    unpark(segments, segment);
}

bool gb_segments_drop_spare_file(struct gb_segments *segments, unsigned drive, uint32_t keep)
{
    struct gb_segment *spare = NULL;
    uint32_t count = 0;
    (void)pthread_mutex_lock(&segments->lock);
    for (uint32_t i = 0; i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->status == GB_SEGMENT_FREE && segment->file != NULL) {
            spare = segment->drive == drive ? segment : spare;
            count++;
        }
    }
    bool drops = spare != NULL && count > keep;
    if (drops) {
        gb_segments_set_status_locked(segments, spare, GB_SEGMENT_PARKED);
    }
    (void)pthread_mutex_unlock(&segments->lock);
    if (drops) {
        remove_file(segments, spare);
        unpark(segments, spare);
    }
    return drops;
}

void gb_segments_replace_file(struct gb_segments *segments, struct gb_segment *segment)
{
    remove_file(segments, segment);
    /* After an error the slot has no file, and gb_segments_prepare tries again and reports. */
    (void)gb_segment_open_file(segments, segment, true);
    unpark(segments, segment);
}

void gb_segments_clear_full(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    for (unsigned i = 0; i < segments->drive_count; i++) {
        segments->drives[i].full = false;
    }
    (void)pthread_mutex_unlock(&segments->lock);
}
