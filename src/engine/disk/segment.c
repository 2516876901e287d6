/*
 * The table of segments: prepares free ones, hands them to lanes, syncs them, and tracks their
 * failures. segment_state.h describes the states and their invariants.
 */
#include "engine/disk/segment.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "base/assert.h"
#include "base/clock.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/file_list.h"
#include "engine/disk/segment_hold.h"
#include "engine/io/io_many.h"
#include "engine/util/error_kinds.h"

#define ALREADY_PARKED (-EIDRM) /* internal result: the segment was parked before its sync began */

int gb_segments_init(struct gb_segments *segments, struct gb_io *io, struct gb_drive *drives,
                     unsigned drive_count)
{
    *segments = (struct gb_segments){
        .io = io,
        .drives = drives,
        .drive_count = drive_count,
        .segment_bytes = drives[0].identity.segment_bytes,
    };
    memcpy(segments->store_id, drives[0].identity.store_id, sizeof(segments->store_id));
    for (unsigned d = 0; d < drive_count; d++) {
        segments->count += drives[d].identity.slot_count;
    }
    GB_ASSERT(segments->count > 0);
    segments->table = calloc(segments->count, sizeof(*segments->table));
    if (segments->table == NULL) {
        return -ENOMEM;
    }
    for (unsigned d = 0; d < drive_count; d++) {
        const struct gb_identity *identity = &drives[d].identity;
        atomic_store(&drives[d].files_created, 1);
        for (uint32_t i = 0; i < identity->slot_count; i++) {
            struct gb_segment *segment = &segments->table[identity->first_slot + i];
            segment->slot = identity->first_slot + i;
            segment->file_serial = 1;
            segment->drive = (uint8_t)d;
            (void)pthread_mutex_init(&segment->sync_lock, NULL);
        }
    }
    segments->free_count = segments->count;
    (void)pthread_mutex_init(&segments->lock, NULL);
    (void)pthread_mutex_init(&segments->superblock_lock, NULL);
    (void)pthread_mutex_init(&segments->streams_lock, NULL);
    (void)pthread_cond_init(&segments->freed, NULL);
    return 0;
}

void gb_segments_fini(struct gb_segments *segments)
{
    if (segments->table == NULL) {
        return;
    }
    for (uint32_t i = 0; i < segments->count; i++) {
        gb_segment_overlay_free(&segments->table[i].overlay);
        if (segments->table[i].file != NULL) {
            segments->io->ops->file_close(segments->table[i].file);
        }
        (void)pthread_mutex_destroy(&segments->table[i].sync_lock);
    }
    free(segments->table);
    (void)pthread_mutex_destroy(&segments->lock);
    (void)pthread_mutex_destroy(&segments->superblock_lock);
    (void)pthread_mutex_destroy(&segments->streams_lock);
    (void)pthread_cond_destroy(&segments->freed);
    *segments = (struct gb_segments){};
}

/* Returns the drive's first free segment that has a file (`with_file`) or has none; or NULL. */
static struct gb_segment *find_on_drive_locked(struct gb_segments *segments, unsigned drive,
                                               bool with_file)
{
    GB_ASSERT_LOCKED(&segments->lock);
    const struct gb_identity *identity = &segments->drives[drive].identity;
    for (uint32_t i = 0; i < identity->slot_count; i++) {
        struct gb_segment *segment = &segments->table[identity->first_slot + i];
        if (segment->status == GB_SEGMENT_FREE && (segment->file != NULL) == with_file) {
            return segment;
        }
    }
    return NULL;
}

/* Like find_on_drive_locked, but takes the drives round robin to spread the load. If a file must be
 * created, the first pass skips full drives, and the second tries only those. */
static struct gb_segment *find_free_locked(struct gb_segments *segments, bool with_file)
{
    GB_ASSERT_LOCKED(&segments->lock);
    unsigned count = segments->drive_count;
    for (unsigned d = 0; d < 2 * count; d++) {
        unsigned drive = (segments->next_drive + d) % count;
        bool full = d >= count;
        if (!with_file && segments->drives[drive].full != full) {
            continue;
        }
        struct gb_segment *segment = find_on_drive_locked(segments, drive, with_file);
        if (segment != NULL) {
            segments->next_drive = drive + 1;
            return segment;
        }
    }
    return NULL;
}

/* Returns a free segment for a lane, or NULL. Prefers one with a file, if `with_file` allows that.
 * The lane leaves its home drive only when that drive is full. */
static struct gb_segment *find_for_lane_locked(struct gb_segments *segments, unsigned lane,
                                               bool with_file)
{
    GB_ASSERT_LOCKED(&segments->lock);
    unsigned home = gb_segments_home_drive(segments, lane);
    struct gb_segment *segment = NULL;
    if (home < segments->drive_count) {
        segment = with_file ? find_on_drive_locked(segments, home, true) : NULL;
        if (segment == NULL && !segments->drives[home].full) {
            segment = find_on_drive_locked(segments, home, false);
        }
    }
    if (segment == NULL && with_file) {
        segment = find_free_locked(segments, true);
    }
    return segment != NULL ? segment : find_free_locked(segments, false);
}

static uint32_t count_ready_locked(const struct gb_segments *segments)
{
    GB_ASSERT_LOCKED(&segments->lock);
    uint32_t count = 0;
    for (uint32_t i = 0; i < segments->count; i++) {
        if (segments->table[i].status == GB_SEGMENT_FREE && segments->table[i].file != NULL) {
            count++;
        }
    }
    return count;
}

/* Handles the failure to create a segment's file. The slot stays free, unless its drive is retired,
 * or a lane was taking it and the error may be specific to this file: then it is set aside. After a
 * lack of space, only slots with a file count as free on the drive. Returns the error, or 0 if
 * gb_segments_prepare has already reported it. */
static int on_create_failed(struct gb_segments *segments, struct gb_segment *segment, int error)
{
    bool no_space = gb_error_is_no_space(error);
    struct gb_drive *drive = &segments->drives[segment->drive];
    const bool directory_fails = !gb_error_is_resource(error) && gb_drive_check_mounted(drive) < 0;
    (void)pthread_mutex_lock(&segments->lock);
    GB_DEV_ASSERT(segment->status == GB_SEGMENT_PREPARING || segment->status == GB_SEGMENT_OPEN);
    bool was_free = segment->status == GB_SEGMENT_PREPARING;
    if (!gb_error_is_resource(error)) {
        drive->directory_fails = directory_fails;
    }
    bool reported = no_space ? drive->full_reported : was_free && drive->reported_error == error;
    drive->reported_error = was_free ? error : drive->reported_error;
    drive->create_error = no_space ? 0 : error;
    if (no_space) {
        drive->full = true;
    }
    if (no_space && was_free) {
        drive->full_reported = true; /* only gb_segments_prepare reports it */
    }
    bool usable = (was_free || gb_error_is_resource(error)) && !drive->retired;
    gb_segments_set_status_locked(segments, segment,
                                  usable ? GB_SEGMENT_FREE : GB_SEGMENT_SET_ASIDE);
    (void)pthread_mutex_unlock(&segments->lock);
    if (reported) {
        return 0;
    }
    return no_space ? -ENOSPC : error;
}

/* Makes a segment free again, or sets it aside if its drive was retired meanwhile. */
static void put_back_locked(struct gb_segments *segments, struct gb_segment *segment)
{
    GB_ASSERT_LOCKED(&segments->lock);
    bool retired = segments->drives[segment->drive].retired;
    gb_segments_set_status_locked(segments, segment,
                                  retired ? GB_SEGMENT_SET_ASIDE : GB_SEGMENT_FREE);
}

static void end_preparing_locked(struct gb_segments *segments, struct gb_segment *segment)
{
    GB_ASSERT_LOCKED(&segments->lock);
    if (segment->status == GB_SEGMENT_PREPARING) {
        put_back_locked(segments, segment);
    }
}

/* Clears the drive's creation errors after the segment's file has been created. */
static void on_file_created(struct gb_segments *segments, struct gb_segment *segment)
{
    (void)pthread_mutex_lock(&segments->lock);
    struct gb_drive *drive = &segments->drives[segment->drive];
    drive->full = false;
    drive->full_reported = false;
    drive->reported_error = 0;
    drive->create_error = 0;
    end_preparing_locked(segments, segment);
    (void)pthread_mutex_unlock(&segments->lock);
}

/* Returns free_count without the slots on full drives that have no file, or none yet. */
static uint32_t free_count_locked(const struct gb_segments *segments)
{
    GB_ASSERT_LOCKED(&segments->lock);
    uint32_t count = segments->free_count;
    for (unsigned d = 0; d < segments->drive_count; d++) {
        const struct gb_identity *identity = &segments->drives[d].identity;
        for (uint32_t i = 0; segments->drives[d].full && i < identity->slot_count; i++) {
            const struct gb_segment *segment = &segments->table[identity->first_slot + i];
            if (segment->status == GB_SEGMENT_PREPARING ||
                (segment->status == GB_SEGMENT_FREE && segment->file == NULL)) {
                count--;
            }
        }
    }
    GB_DEV_ASSERT(count <= segments->count);
    return count;
}

int gb_segments_prepare(struct gb_segments *segments, uint32_t ahead)
{
    for (;;) {
        (void)pthread_mutex_lock(&segments->lock);
        struct gb_segment *segment =
            count_ready_locked(segments) < ahead ? find_free_locked(segments, false) : NULL;
        if (segment != NULL) {
            gb_segments_set_status_locked(segments, segment, GB_SEGMENT_PREPARING);
        }
        (void)pthread_mutex_unlock(&segments->lock);
        if (segment == NULL) {
            return 0;
        }
        int rc = gb_segment_open_file(segments, segment, true);
        if (rc < 0) {
            rc = on_create_failed(segments, segment, rc);
            return rc < 0 ? rc : 1;
        }
        on_file_created(segments, segment);
    }
}

static bool needs_file(const struct gb_segment *segment)
{
    return (segment->status == GB_SEGMENT_FREE || segment->status == GB_SEGMENT_SET_ASIDE) &&
           segment->file == NULL;
}

int gb_segments_creation_error(struct gb_segments *segments, uint32_t reserve)
{
    int error = 0;
    (void)pthread_mutex_lock(&segments->lock);
    for (unsigned d = 0; error == 0 && d < segments->drive_count; d++) {
        const struct gb_drive *drive = &segments->drives[d];
        const struct gb_segment *first = &segments->table[drive->identity.first_slot];
        uint32_t count =
            drive->create_error < 0 && !drive->retired ? drive->identity.slot_count : 0;
        for (uint32_t i = 0; error == 0 && i < count; i++) {
            error = needs_file(&first[i]) ? drive->create_error : 0;
        }
    }
    error = error < 0 && count_ready_locked(segments) <= reserve ? error : 0;
    (void)pthread_mutex_unlock(&segments->lock);
    return error;
}

/* Finds a segment for a caller that must not block: with a file, and on the lane's home drive. */
static struct gb_segment *find_nowait_locked(struct gb_segments *segments, unsigned lane,
                                             uint32_t reserve)
{
    GB_ASSERT_LOCKED(&segments->lock);
    unsigned home = gb_segments_home_drive(segments, lane);
    if (count_ready_locked(segments) <= reserve) {
        return NULL;
    }
    return home < segments->drive_count ? find_on_drive_locked(segments, home, true)
                                        : find_free_locked(segments, true);
}

/* Clears the state of the segment's previous generation. */
static void reset_locked(struct gb_segment *segment)
{
    segment->used_bytes = 0;
    segment->packing = (struct gb_packing){.overhead_bytes = 0};
    segment->writing = (struct gb_segment_writing){.failed_headers = GB_FAILED_NO_HEADER};
    segment->cleaning.wait = GB_WAIT_NONE;
    atomic_store(&segment->expiry.noted.bytes, 0);
    atomic_store(&segment->expiry.noted.due_ms, 0);
    atomic_store(&segment->expiry.remaining.due_ms, 0);
    atomic_store(&segment->expiry.dead_bytes, 0);
    segment->cleaning.phase = GB_PHASE_NONE;
    segment->cleaning.unfound_objects = 0;
    segment->cleaning.failures = segment->cleaning.sync_failures = 0;
    segment->cleaning.collect = segment->cleaning.rewrite = (struct gb_backoff){};
    segment->cleaning.replacements_synced = false;
    atomic_store(&segment->dirty, false);
    atomic_store(&segment->health.unsafe, false);
    atomic_store(&segment->health.failing, false);
    atomic_store(&segment->health.damaged, false);
    atomic_store(&segment->health.resource_error, 0);
    atomic_store(&segment->written, 0);
    gb_segment_overlay_free(&segment->overlay);
    atomic_store(&segment->live_bytes, 0);
    atomic_store(&segment->appended_bytes, 0);
    atomic_store(&segment->tombstone_bytes, 0);
    atomic_store(&segment->batch, 0);
    atomic_store(&segment->marked_end, 0);
    atomic_store(&segment->records, 0);
    atomic_store(&segment->cleaning.error, 0);
    atomic_store(&segment->cleaning.stream_error, 0);
}

int gb_segments_take(struct gb_segments *segments, const struct gb_segment_request *request,
                     struct gb_segment **out)
{
    unsigned lane = request->lane;
    uint32_t reserve = request->reserve;
    uint64_t salt = 0;
    if (getrandom(&salt, sizeof(salt), 0) != (ssize_t)sizeof(salt)) {
        return -EIO;
    }
    (void)pthread_mutex_lock(&segments->lock);
    struct gb_segment *segment = NULL;
    if (segments->free_count > reserve && request->nowait) {
        segment = find_nowait_locked(segments, lane, reserve);
    } else if (segments->free_count > reserve) {
        segment = find_for_lane_locked(segments, lane, count_ready_locked(segments) > reserve);
    }
    /* Leave a full file system to gb_segments_prepare, which backs off unless a writer waits. */
    if (segment == NULL || (segment->file == NULL && segments->drives[segment->drive].full)) {
        (void)pthread_mutex_unlock(&segments->lock);
        return -ENOSPC;
    }
    GB_DEV_ASSERT(segment->status == GB_SEGMENT_FREE);
    bool had_no_file = segment->file == NULL;
    segment->lane = (uint8_t)lane;
    gb_segment_begin_generation(segment, request->generation);
    segment->salt = salt;
    reset_locked(segment);
    gb_segments_set_status_locked(segments, segment, GB_SEGMENT_OPEN);
    (void)pthread_mutex_unlock(&segments->lock);

    int rc = gb_segment_open_file(segments, segment, true);
    if (rc < 0 && request->nowait) {
        /* Finding the cause may block. A caller that can wait meets the error if it lasts. */
        (void)pthread_mutex_lock(&segments->lock);
        put_back_locked(segments, segment);
        (void)pthread_mutex_unlock(&segments->lock);
        return rc;
    }
    if (rc < 0) {
        int error = on_create_failed(segments, segment, rc);
        return error == 0 ? -ENOSPC : error;
    }
    if (had_no_file) {
        on_file_created(segments, segment);
    }
    *out = segment;
    return 0;
}

int gb_segments_give_back(struct gb_segments *segments, struct gb_segment *segment, int error)
{
    GB_DEV_ASSERT(gb_error_is_resource(error));
    segments->io->ops->file_close(segment->file);
    segment->file = NULL;
    gb_outage_suspect(&segments->drives[segment->drive].write_outage, error);
    int rc = on_create_failed(segments, segment, error);
    return rc == 0 ? -ENOSPC : rc;
}

void gb_segments_reopen(struct gb_segments *segments, struct gb_segment *segment)
{
    (void)pthread_mutex_lock(&segments->lock);
    GB_ASSERT(segment->status == GB_SEGMENT_SEALED);
    gb_segments_set_status_locked(segments, segment, GB_SEGMENT_OPEN);
    atomic_store(&segment->cleaning.stream_error, 0);
    atomic_store(&segment->expiry.dead_bytes, 0);
    (void)pthread_mutex_unlock(&segments->lock);
}

/* Syncs the drive's directory if the segment's file was created after the last such sync, because a
 * power cut could otherwise lose the file. */
static int sync_dir_entry(struct gb_segments *segments, const struct gb_segment *segment)
{
    struct gb_drive *drive = &segments->drives[segment->drive];
    uint32_t created = atomic_load(&drive->files_created);
    if (segment->file_serial <= atomic_load(&drive->files_durable)) {
        return 0;
    }
    int rc = segments->io->ops->sync_dir(segments->io, drive->dir);
    if (rc >= 0) {
        /* A race may lower it, which costs one more sync. */
        atomic_store(&drive->files_durable, created);
    }
    return rc < 0 ? rc : 0;
}

void gb_segments_sync_many(struct gb_segments *segments, struct gb_queue **queue,
                           struct gb_segment *const *list, unsigned count, int *results)
{
    GB_DEV_ASSERT(count <= GB_IO_MANY_MAX);
    struct gb_operation syncs[GB_IO_MANY_MAX] = {{.file = NULL}};
    uint64_t requested = 0;
    for (unsigned i = 0; i < count; i++) {
        /* A nonzero result makes gb_io_many skip the segment. */
        GB_DEV_ASSERT(i == 0 || list[i - 1]->slot < list[i]->slot); /* the lock order */
        (void)pthread_mutex_lock(&list[i]->sync_lock);
        results[i] = atomic_load(&list[i]->health.unsafe) ? gb_segment_error(list[i])
                                                          : sync_dir_entry(segments, list[i]);
        results[i] = list[i]->file == NULL ? ALREADY_PARKED : results[i];
        syncs[i] = (struct gb_operation){.op = GB_OP_SYNC, .file = list[i]->file};
        if (results[i] == 0) {
            requested++;
        }
        gb_drive_cache_sync_started(&segments->drives[list[i]->drive].cache);
    }
    gb_io_many(queue, syncs, count, results);
    if (segments->counters != NULL) {
        gb_counters_add_shared(segments->counters, GB_COUNT_device_syncs, requested);
    }
    for (unsigned i = 0; i < count; i++) {
        if (results[i] == 0 && atomic_load(&list[i]->listing) == GB_FILE_UNLISTED) {
            atomic_store(&list[i]->listing, GB_FILE_SYNCED);
        }
        results[i] = results[i] == ALREADY_PARKED ? 0 : results[i];
        /* Any error may have dropped written data, unless the sync never reached the file. */
        bool may_have_lost = results[i] < 0 && !gb_error_is_no_access(results[i]);
        if (may_have_lost) {
            gb_segments_mark_unsafe(segments, list[i], results[i]);
        } else if (results[i] < 0) {
            gb_outage_suspect(&segments->drives[list[i]->drive].write_outage, results[i]);
        }
    }
    for (unsigned i = 0; i < count; i++) {
        (void)pthread_mutex_unlock(&list[i]->sync_lock);
    }
}

int gb_segment_sync(struct gb_segments *segments, struct gb_segment *segment)
{
    struct gb_queue *queue = NULL; /* a single sync needs no queue */
    int rc = 0;
    gb_segments_sync_many(segments, &queue, &segment, 1, &rc);
    return rc;
}

int gb_segments_sync_streams(struct gb_segments *segments)
{
    int rc = 0;
    /* The lock makes this call wait for another thread that has cleared a flag and is still
     * syncing. */
    (void)pthread_mutex_lock(&segments->streams_lock);
    for (uint32_t i = 0; rc >= 0 && i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (!atomic_load_explicit(&segment->stream_dirty, memory_order_relaxed) ||
            !atomic_exchange(&segment->stream_dirty, false)) {
            continue;
        }
        rc = gb_segment_sync(segments, segment);
        if (rc < 0) {
            atomic_store(&segment->stream_dirty, true);
        }
    }
    (void)pthread_mutex_unlock(&segments->streams_lock);
    return rc < 0 ? rc : 0;
}

/* Stops writes to a drive: sets its free segments aside, and marks its open ones as failing. */
static void retire_locked(struct gb_segments *segments, unsigned drive)
{
    GB_ASSERT_LOCKED(&segments->lock);
    GB_DEV_ASSERT(!segments->drives[drive].retired);
    segments->drives[drive].retired = true;
    for (uint32_t i = 0; i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->drive == drive && segment->status == GB_SEGMENT_FREE) {
            gb_segments_set_status_locked(segments, segment, GB_SEGMENT_SET_ASIDE);
        } else if (segment->drive == drive && segment->status == GB_SEGMENT_OPEN &&
                   !atomic_exchange(&segment->health.failing, true)) {
            segment->health.failed_in_period = segments->drives[drive].reinstatements;
            atomic_fetch_add(&segments->failing_count, 1);
        }
    }
}

bool gb_segments_fail(struct gb_segments *segments, struct gb_segment *segment, int error)
{
    bool retired = false;
    bool is_resource = gb_error_is_resource(error);
    (void)pthread_mutex_lock(&segments->lock);
    struct gb_drive *drive = &segments->drives[segment->drive];
    /* A segment counts against its drive once, at its first device error. */
    bool first_failure = !atomic_load(&segment->health.failing);
    bool no_device_error =
        first_failure || atomic_load(&segment->health.resource_error) < 0; /* so far */
    atomic_store(&segment->health.resource_error, no_device_error && is_resource ? error : 0);
    atomic_store(&segment->health.failing, true);
    atomic_fetch_add(&segments->failing_count, first_failure);
    gb_outage_suspect(&drive->write_outage, error);
    if (no_device_error) {
        segment->health.failed_in_period = drive->reinstatements;
        if (!is_resource) {
            drive->failures++;
        }
        if (drive->failures >= GB_DRIVE_FAILURES_MAX && !drive->retired) {
            retire_locked(segments, segment->drive);
            retired = true;
        }
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return retired;
}

void gb_segments_mark_unsafe(struct gb_segments *segments, struct gb_segment *segment, int error)
{
    if (atomic_exchange(&segment->health.unsafe, true)) {
        return;
    }
    if (segments->on_data_lost != NULL) {
        segments->on_data_lost(segments->on_data_lost_arg);
    }
    (void)gb_segments_fail(segments, segment, error);
}

void gb_segments_restore(struct gb_segments *segments, struct gb_segment *segment)
{
    (void)pthread_mutex_lock(&segment->sync_lock);
    (void)pthread_mutex_lock(&segments->lock);
    GB_ASSERT(segment->status == GB_SEGMENT_SEALED);
    segment->health.restored_at = atomic_fetch_add(&segments->restores, 1) + 1;
    atomic_store(&segment->health.unsafe, false);
    atomic_store(&segment->health.failing, false);
    atomic_store(&segment->health.resource_error, 0);
    (void)pthread_mutex_unlock(&segments->lock);
    (void)pthread_mutex_unlock(&segment->sync_lock);
}

void gb_segments_wake_waiters(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    if (segments->draining_count == 0) {
        (void)pthread_cond_broadcast(&segments->freed);
    }
    (void)pthread_mutex_unlock(&segments->lock);
}

uint32_t gb_segments_free_count(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    uint32_t count = free_count_locked(segments);
    (void)pthread_mutex_unlock(&segments->lock);
    return count;
}

bool gb_segments_all_retired(struct gb_segments *segments)
{
    bool all = true;
    (void)pthread_mutex_lock(&segments->lock);
    for (unsigned i = 0; i < segments->drive_count; i++) {
        if (!segments->drives[i].retired && !segments->drives[i].missing) {
            all = false;
        }
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return all;
}

bool gb_segments_is_retired(struct gb_segments *segments, unsigned drive)
{
    (void)pthread_mutex_lock(&segments->lock);
    bool retired = segments->drives[drive].retired && !segments->drives[drive].missing;
    (void)pthread_mutex_unlock(&segments->lock);
    return retired;
}

bool gb_segments_has_set_aside(struct gb_segments *segments, unsigned drive)
{
    const struct gb_identity *identity = &segments->drives[drive].identity;
    bool found = false;
    (void)pthread_mutex_lock(&segments->lock);
    for (uint32_t i = 0; !found && i < identity->slot_count; i++) {
        const struct gb_segment *segment = &segments->table[identity->first_slot + i];
        found = segment->status == GB_SEGMENT_SET_ASIDE || segment->status == GB_SEGMENT_STUCK;
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return found;
}

struct gb_segment *gb_segments_borrow(struct gb_segments *segments, unsigned drive, uint32_t first)
{
    struct gb_segment *found = NULL;
    (void)pthread_mutex_lock(&segments->lock);
    for (uint32_t i = first; found == NULL && i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        bool empty = segment->status == GB_SEGMENT_SET_ASIDE || segment->status == GB_SEGMENT_FREE;
        found = empty && segment->drive == drive ? segment : NULL;
    }
    if (found != NULL && found->status == GB_SEGMENT_FREE) {
        gb_segments_set_status_locked(segments, found, GB_SEGMENT_PREPARING);
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return found;
}

void gb_segments_end_borrow(struct gb_segments *segments, struct gb_segment *segment)
{
    (void)pthread_mutex_lock(&segments->lock);
    end_preparing_locked(segments, segment);
    (void)pthread_mutex_unlock(&segments->lock);
}

void gb_segments_reinstate_drive(struct gb_segments *segments, unsigned drive)
{
    (void)pthread_mutex_lock(&segments->lock);
    segments->drives[drive].retired = false;
    segments->drives[drive].failures = 0;
    segments->drives[drive].reinstatements++;
    for (uint32_t i = 0; i < segments->count; i++) {
        struct gb_segment *segment = &segments->table[i];
        if (segment->drive == drive && segment->status == GB_SEGMENT_SET_ASIDE) {
            gb_segments_set_status_locked(segments, segment, GB_SEGMENT_FREE);
            atomic_store(&segment->health.failing, false);
        } else if (segment->drive == drive && segment->status == GB_SEGMENT_STUCK) {
            gb_segments_set_status_locked(segments, segment, GB_SEGMENT_DRAINING);
        }
    }
    (void)pthread_cond_broadcast(&segments->freed);
    (void)pthread_mutex_unlock(&segments->lock);
}

static uint32_t count_parked_locked(const struct gb_segments *segments)
{
    uint32_t count = 0;
    for (unsigned d = 0; d < segments->drive_count; d++) {
        count += segments->drives[d].parked;
    }
    return count;
}

uint32_t gb_segments_usable_count(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    uint32_t unusable = segments->free_count - free_count_locked(segments);
    unusable += unusable > 0 ? count_parked_locked(segments) : 0;
    (void)pthread_mutex_unlock(&segments->lock);
    return segments->count - unusable;
}

uint32_t gb_segments_file_count(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    uint32_t count = segments->count - segments->free_count - count_parked_locked(segments) +
                     count_ready_locked(segments);
    (void)pthread_mutex_unlock(&segments->lock);
    return count;
}

uint32_t gb_segments_used_count(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    uint32_t count = segments->count - segments->free_count;
    (void)pthread_mutex_unlock(&segments->lock);
    return count;
}

uint32_t gb_segments_free_soon_count(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    uint32_t count = free_count_locked(segments) + segments->draining_count;
    (void)pthread_mutex_unlock(&segments->lock);
    return count;
}

uint32_t gb_segments_draining_count(struct gb_segments *segments)
{
    (void)pthread_mutex_lock(&segments->lock);
    uint32_t count = segments->draining_count;
    (void)pthread_mutex_unlock(&segments->lock);
    return count;
}

void gb_segments_wait(struct gb_segments *segments, uint32_t count, int64_t wait_ns)
{
    int64_t until_ns = gb_now_ns() + wait_ns;
    const struct timespec until = {.tv_sec = until_ns / 1000000000,
                                   .tv_nsec = until_ns % 1000000000};
    (void)pthread_mutex_lock(&segments->lock);
    if (free_count_locked(segments) <= count) {
        (void)pthread_cond_clockwait(&segments->freed, &segments->lock, CLOCK_MONOTONIC, &until);
    }
    (void)pthread_mutex_unlock(&segments->lock);
}

enum gb_segment_status gb_segments_status(struct gb_segments *segments,
                                          const struct gb_segment *segment)
{
    (void)pthread_mutex_lock(&segments->lock);
    enum gb_segment_status status = segment->status;
    (void)pthread_mutex_unlock(&segments->lock);
    return status;
}

struct gb_segment *gb_segments_visit(struct gb_segments *segments, uint32_t first,
                                     gb_segment_fn visit, void *arg)
{
    struct gb_segment *found = NULL;
    (void)pthread_mutex_lock(&segments->lock);
    for (uint32_t i = first; found == NULL && i < segments->count; i++) {
        found = visit(arg, &segments->table[i]) ? &segments->table[i] : NULL;
    }
    (void)pthread_mutex_unlock(&segments->lock);
    return found;
}
