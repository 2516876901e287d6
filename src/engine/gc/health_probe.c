/*
 * Health probes: detect the start and the end of a drive's outage.
 *
 * Problem: Drives and file systems often fail only for a while: a network volume reconnects, a path
 * is switched, or space is freed. The store has to notice both the start and the end of such an
 * outage by itself, without retrying in a tight loop and without mistaking one bad block for a dead
 * drive.
 *
 * Method: An error marks its drive as suspected (disk/outage.h), and the cleaner probes it at once.
 * A read probe reads the superblock and a segment header. A write probe writes, syncs and reads
 * back part of an empty segment, which has no header and so is not part of the log. If the probe
 * fails, the outage is logged, and the probe is repeated with back-off until it passes. A passed
 * write probe also puts a retired drive, and the segments that were set aside, back into use. That
 * obeys the same back-off, so a segment with a bad block is not reused over and over.
 *
 * Invariants: A probe never makes a segment safe again after a failed sync; rewrite.h does that.
 */
#include "engine/gc/health_probe.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_read.h"
#include "engine/gc/victim.h"
#include "engine/log/headers.h"
#include "engine/util/error_kinds.h"

#define PROBE_BYTES    (64 * GB_KIB)
#define PROBE_SEGMENTS 3u             /* segments to try, in case only one file has the error */
#define QUIET_MS       INT64_C(60000) /* the back-off restarts after this long without a probe */

/* ---- segments with records ----------------------------------------------------------------- */

static bool has_header(void *arg, struct gb_segment *segment)
{
    const unsigned *drive = arg;
    return segment->drive == *drive &&
           (segment->status == GB_SEGMENT_SEALED ||
            (segment->status == GB_SEGMENT_OPEN && atomic_load(&segment->written) > 0));
}

/* Returns the drive's first segment from `first_slot` on that has a header, or NULL. Its file stays
 * open, because only the cleaner frees segments. */
static struct gb_segment *find_in_use(struct goblin *store, unsigned drive, uint32_t first_slot)
{
    return gb_segments_visit(&store->segments, first_slot, has_header, &drive);
}

int gb_health_probe_reads(struct goblin *store, unsigned drive)
{
    int rc = gb_drive_probe_read(&store->drives[drive]);
    struct gb_segment *segment = rc == 0 ? find_in_use(store, drive, 0) : NULL;
    for (unsigned tried = 0; segment != NULL && tried < PROBE_SEGMENTS; tried++) {
        alignas(GB_BLOCK) unsigned char block[GB_BLOCK];
        int64_t n = store->io->ops->file_read(segment->file, block, sizeof(block), 0);
        if (n >= 0) {
            gb_store_count_read(store, (uint64_t)n);
            return 0;
        }
        rc = gb_error_of_read(n);
        segment = find_in_use(store, drive, segment->slot + 1);
    }
    return rc;
}

static int sync_header(struct goblin *store, struct gb_segment *segment)
{
    if (!atomic_load(&segment->health.unsafe)) {
        return gb_segment_sync(&store->segments, segment);
    }
    gb_store_count_sync(store);
    /* gb_segment_sync would fail without trying. The segment stays unsafe. */
    return store->io->ops->file_sync(segment->file);
}

/*
 * Writes a segment's second header again, unchanged, syncs it and reads it back. This is the write
 * probe for a drive without a usable empty segment.
 *
 * The probe of an empty segment reads too. If the two disagreed during an outage of reads, the
 * outage of writes would end and begin again with the free space. Each reads only what it has
 * written, so that a bad block elsewhere cannot keep the drive from taking writes.
 */
static int rewrite_header(struct goblin *store, struct gb_segment *segment)
{
    const struct gb_io_ops *ops = store->io->ops;
    int rc = gb_headers_write(store, segment, 1);
    if (rc == 0) {
        rc = sync_header(store, segment);
    }
    if (rc < 0) {
        return rc;
    }
    alignas(GB_BLOCK) unsigned char block[GB_BLOCK];
    const uint64_t offset = gb_segment_header_at(store->segments.segment_bytes, 1);
    /* The page cache may hold the only copy of an unsafe segment's records (rewrite.h). */
    if (!atomic_load(&segment->health.unsafe)) {
        (void)ops->file_advise_away(segment->file);
    }
    const int64_t n = ops->file_read(segment->file, block, sizeof(block), offset);
    if (n < 0) {
        return gb_error_of_read(n);
    }
    gb_store_count_read(store, (uint64_t)n);
    return 0;
}

/* Probes writes on up to PROBE_SEGMENTS segments in use, from `first` on. Returns 0 as soon as one
 * works, or else the last error. */
static int probe_segments_in_use(struct goblin *store, struct gb_segment *first)
{
    int rc = 0;
    struct gb_segment *segment = first;
    for (unsigned tried = 0; segment != NULL && tried < PROBE_SEGMENTS; tried++) {
        rc = rewrite_header(store, segment);
        if (rc == 0) {
            break;
        }
        segment = find_in_use(store, first->drive, segment->slot + 1);
    }
    return rc;
}

/* ---- empty segments ------------------------------------------------------------------------ */

/* Writes a pattern of `len` bytes to an empty segment, syncs it and reads it back from the device.
 * `buffer` holds 2 × `len` bytes. Returns 0, -EIO if the bytes differ, or the I/O error. */
static int write_and_read(struct goblin *store, const struct gb_segment *segment,
                          unsigned char *buffer, uint64_t len)
{
    const struct gb_io_ops *ops = store->io->ops;
    unsigned char *back = buffer + len;
    uint64_t mark = gb_store_next_sequence(store); /* differs from every earlier probe's pattern */
    for (uint64_t at = 0; at < len; at += sizeof(mark)) {
        uint64_t word = mark + (at << 32);
        memcpy(buffer + at, &word, sizeof(word));
    }
    int64_t n = ops->file_write(segment->file, buffer, len, GB_SEGMENT_HEADER);
    gb_store_count_write(store, len, 0);
    if (n < 0) {
        return (int)n;
    }
    int rc = ops->file_sync(segment->file);
    gb_store_count_sync(store);
    if (rc < 0) {
        return rc;
    }
    (void)ops->file_advise_away(segment->file);
    n = ops->file_read(segment->file, back, len, GB_SEGMENT_HEADER);
    if (n < 0) {
        return gb_error_of_read(n);
    }
    gb_store_count_read(store, len);
    return (uint64_t)n == len && memcmp(buffer, back, len) == 0 ? 0 : -EIO;
}

static int probe_empty_segment(struct goblin *store, const struct gb_segment *segment)
{
    /* The probe overwrites the start of the segment. */
    GB_DEV_ASSERT(!gb_segment_status_is_log(gb_segments_status(&store->segments, segment)));
    uint64_t capacity = gb_segment_header_at(store->segments.segment_bytes, 1) - GB_SEGMENT_HEADER;
    uint64_t len = gb_min(PROBE_BYTES, gb_align_down(capacity, GB_BLOCK));
    void *buffer = NULL;
    if (posix_memalign(&buffer, GB_BLOCK, 2 * len) != 0) {
        return -ENOMEM;
    }
    int rc = write_and_read(store, segment, buffer, len);
    free(buffer);
    return rc;
}

/* Probes writes to the drive on up to PROBE_SEGMENTS empty segments, and returns 0 as soon as one
 * works. If none could be opened, it probes segments in use: a failure to create a file proves
 * nothing about writes to existing files. */
static int probe_writes(struct goblin *store, unsigned drive)
{
    struct gb_segments *segments = &store->segments;
    int open_error = 0;
    int write_error = 0;
    uint32_t slot = 0;
    for (unsigned tried = 0; tried < PROBE_SEGMENTS; tried++) {
        struct gb_segment *segment = gb_segments_borrow(segments, drive, slot);
        if (segment == NULL) {
            break;
        }
        slot = segment->slot + 1;
        open_error = segment->file == NULL ? gb_segment_open_file(segments, segment, true) : 0;
        write_error = open_error == 0 ? probe_empty_segment(store, segment) : write_error;
        gb_segments_end_borrow(segments, segment);
        if (open_error == 0 && write_error == 0) {
            return 0;
        }
    }
    struct gb_segment *in_use = write_error == 0 ? find_in_use(store, drive, 0) : NULL;
    if (in_use != NULL) {
        return probe_segments_in_use(store, in_use);
    }
    return write_error < 0 ? write_error : open_error;
}

/* ---- one drive ----------------------------------------------------------------------------- */

/* Writes the drive's superblock again if the drive is `returning` to use or has missed an update.
 * Superblocks record which lanes have segments outside their own drive, and such an update may have
 * failed or torn the block. A store with one drive has no such updates, so its newest superblock is
 * left alone. */
static int rewrite_superblock(struct goblin *store, struct gb_drive *drive, bool returning)
{
    if (store->drive_count == 1) {
        return 0;
    }
    (void)pthread_mutex_lock(&store->segments.superblock_lock);
    int rc = returning || drive->strayed_unwritten != 0 ? gb_drives_note_again(drive) : 0;
    gb_store_count_superblock_writes(store);
    (void)pthread_mutex_unlock(&store->segments.superblock_lock);
    return rc;
}

/* Clears a suspicion before the probe, so that an error during the probe raises it again. Returns
 * the previous state, or GB_OUTAGE_ENDING to request a probe regardless of the back-off. */
static enum gb_outage_state begin_probe(const struct goblin *store, struct gb_outage *outage)
{
    /* After a resource error, a waiting writer need not wait for the back-off: such a probe fails
     * at once, and puts no load on the drive. */
    if (atomic_load(&store->cleaning.waiting) > 0 &&
        gb_error_is_resource(gb_outage_error(outage))) {
        return GB_OUTAGE_ENDING;
    }
    int state = GB_OUTAGE_SUSPECTED;
    (void)atomic_compare_exchange_strong(&outage->state, &state, GB_OUTAGE_NONE);
    return (enum gb_outage_state)state;
}

/* Records the result of a probe, and logs the start or the end of an outage. `kind` is "reads" or
 * "writes". */
static void end_probe(struct goblin *store, const struct gb_drive *drive, struct gb_outage *outage,
                      const char *kind, int rc)
{
    bool was_confirmed = gb_outage_error(outage) < 0;
    if (rc < 0) {
        atomic_store(&outage->error, rc);
        atomic_store(&outage->state, GB_OUTAGE_CONFIRMED);
    }
    if (rc < 0 && !outage->logged && gb_device_may_log(store, GB_LINES_OUTAGES)) {
        outage->logged = true;
        gb_store_log(store, GOBLIN_LOG_ERROR,
                     "%s: %s are failing (%s); the drive is probed until it recovers", drive->dir,
                     kind, goblin_strerror(rc));
    } else if (rc == 0 && was_confirmed) {
        atomic_store(&outage->state, GB_OUTAGE_NONE);
        if (outage->logged) {
            gb_store_log(store, GOBLIN_LOG_WARN, "%s: %s work again", drive->dir, kind);
        }
        outage->logged = false;
        gb_victim_forget_failures(store);
    }
}

/* Returns whether the pause since the last scheduled probe has elapsed, and if so starts the next,
 * longer pause. Unless the outage is `ongoing`, the pauses restart from the shortest after
 * QUIET_MS. */
static bool start_if_due(struct gb_backoff *backoff, int64_t now_ms, bool ongoing)
{
    if (!gb_backoff_is_due(backoff, now_ms)) {
        return false;
    }
    if (!ongoing && now_ms - backoff->since_ms > QUIET_MS) {
        *backoff = (struct gb_backoff){};
    }
    gb_backoff_extend(backoff, now_ms);
    return true;
}

/* Runs a read probe if the drive is suspected, or has an outage and the next probe is due. */
static void check_reads(struct goblin *store, unsigned number)
{
    struct gb_drive *drive = &store->drives[number];
    struct gb_outage *outage = &drive->read_outage;
    enum gb_outage_state state = begin_probe(store, outage);
    if (state == GB_OUTAGE_NONE ||
        (state == GB_OUTAGE_CONFIRMED &&
         !start_if_due(&outage->backoff, gb_device_now_ms(store), true))) {
        return;
    }
    int rc = gb_health_probe_reads(store, number);
    /* A suspected drive that passes has an error at one place only, which is logged once. */
    uint64_t place = atomic_load(&outage->place);
    if (rc == 0 && state == GB_OUTAGE_SUSPECTED && gb_device_is_new_error(store, place)) {
        gb_store_log(
            store, GOBLIN_LOG_ERROR,
            "segment %u, offset %llu: could not be read (%s), but the rest of the drive can",
            gb_place_slot(place), (unsigned long long)gb_place_offset(place),
            goblin_strerror(atomic_load(&outage->error)));
    }
    if (rc == 0) {
        outage->backoff = (struct gb_backoff){};
    }
    end_probe(store, drive, outage, "reads", rc);
}

/* Runs a write probe if the drive is suspected or its outage seems to end. A drive that has an
 * outage, is retired or has segments set aside is probed on the schedule of its back-off. */
static void check_writes(struct goblin *store, unsigned number)
{
    struct gb_segments *segments = &store->segments;
    struct gb_drive *drive = &store->drives[number];
    struct gb_outage *outage = &drive->write_outage;
    bool retired = gb_segments_is_retired(segments, number);
    enum gb_outage_state state = begin_probe(store, outage);
    if (state == GB_OUTAGE_NONE && !retired && !gb_segments_has_set_aside(segments, number)) {
        return;
    }
    bool scheduled =
        start_if_due(&outage->backoff, gb_device_now_ms(store), state >= GB_OUTAGE_CONFIRMED);
    /* Without a free segment, waiting for the schedule would make a cache evict. */
    if (state == GB_OUTAGE_ENDING && gb_segments_free_soon_count(segments) == 0) {
        scheduled = true;
    }
    if (!scheduled && (state == GB_OUTAGE_NONE || state == GB_OUTAGE_CONFIRMED)) {
        return;
    }
    gb_counters_add_shared(&store->counters, GB_COUNT_drive_trials, retired);
    int rc = probe_writes(store, number);
    bool returning = retired ? scheduled : state >= GB_OUTAGE_CONFIRMED;
    if (rc == 0) {
        rc = rewrite_superblock(store, drive, returning);
    }
    end_probe(store, drive, outage, "writes", rc);
    /* Drives often fail together. At the start of an outage, have the others probed before a cache
     * evicts to make space on them. */
    for (unsigned i = 0; rc < 0 && state < GB_OUTAGE_CONFIRMED && i < store->drive_count; i++) {
        if (!store->drives[i].missing) {
            gb_outage_suspect(&store->drives[i].write_outage, rc);
        }
    }
    /* Only a scheduled probe puts the drive and its segments back into use, or the end of an outage
     * on a drive that is not retired. */
    if (rc < 0 || (!scheduled && (retired || state != GB_OUTAGE_ENDING))) {
        return;
    }
    gb_segments_reinstate_drive(segments, number);
    if (retired) {
        gb_counters_add_shared(&store->counters, GB_COUNT_drive_returns, 1);
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "%s: the drive passed a health probe and is in use again", drive->dir);
    }
    gb_store_wake(store, GB_MAINTENANCE | GB_CLEANER);
}

void gb_health_probe_tick(struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (!store->drives[i].missing) {
            check_reads(store, i);
            check_writes(store, i);
        }
    }
}

void gb_health_probe_suspects(struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        if (atomic_load(&store->drives[i].read_outage.state) == GB_OUTAGE_SUSPECTED) {
            check_reads(store, i);
        }
        if (atomic_load(&store->drives[i].write_outage.state) == GB_OUTAGE_SUSPECTED) {
            check_writes(store, i);
        }
    }
}
