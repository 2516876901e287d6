/*
 * Classifies the two headers of each segment when a store opens, decides which segments are lost,
 * and rewrites and wipes headers. headers.h gives the order of these steps.
 */
#include "engine/log/headers.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/disk/segment_hold.h"
#include "engine/io/io_many.h"
#include "engine/util/error_kinds.h"

#define REPAIR_BOTH ((1u << GB_HEADER_COPIES) - 1)

static const alignas(GB_BLOCK) unsigned char zeros[GB_BLOCK];

static uint64_t header_offset(const struct goblin *store, unsigned copy)
{
    GB_DEV_ASSERT(copy < GB_HEADER_COPIES);
    return gb_segment_header_at(store->segments.segment_bytes, copy);
}

/* ---- reading one segment's headers ---------------------------------------------------------- */

/* Returns whether a decoded header was written for this slot of this store. */
static bool header_matches(const struct goblin *store, const struct gb_segment *segment,
                           const struct gb_segment_header *header)
{
    return memcmp(header->store_id, store->segments.store_id, sizeof(header->store_id)) == 0 &&
           header->slot == segment->slot && header->lane < store->lane_count &&
           header->segment_bytes == store->segments.segment_bytes;
}

/* Reads one copy of the header. Returns an enum gb_copy, or an error that fails the open. Fills
 * *header if the copy is good, and sets *error if it is torn, damaged or unreadable. */
static int read_copy(struct goblin *store, const struct gb_segment *segment, unsigned copy,
                     struct gb_segment_header *header, int *error)
{
    alignas(GB_BLOCK) unsigned char block[GB_BLOCK];
    bool bad_block = false;
    int64_t n = gb_drive_read(gb_store_drive(store, segment), segment->file, block, GB_BLOCK,
                              header_offset(store, copy), &bad_block);
    if (n < 0) {
        *error = (int)n;
        return bad_block ? GB_COPY_UNREADABLE : (int)n;
    }
    gb_store_count_read(store, (uint64_t)n);
    /* A crash may have left the file short. Treat the missing bytes as zeros. */
    memset(block + n, 0, GB_BLOCK - (size_t)n);
    int rc = gb_segment_header_decode(header, block);
    if (rc == GOBLIN_EFORMAT) {
        return rc; /* never overwrite data of another format version */
    }
    if (rc == 0 && header_matches(store, segment, header)) {
        return GB_COPY_GOOD;
    }
    if (memcmp(block, zeros, GB_BLOCK) == 0) {
        return GB_COPY_ZERO;
    }
    *error = GOBLIN_ECORRUPT;
    return gb_segment_header_torn(block) ? GB_COPY_TORN : GB_COPY_DAMAGED;
}

int gb_headers_look(struct goblin *store, const struct gb_segment *segment,
                    struct gb_headers *headers)
{
    *headers = (struct gb_headers){.error = 0};
    struct gb_segment_header found[GB_HEADER_COPIES];
    int unreadable = 0;
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        int rc = read_copy(store, segment, copy, &found[copy], &headers->error);
        if (rc < 0) {
            return rc;
        }
        headers->copies[copy] = (enum gb_copy)rc;
        unreadable = rc == GB_COPY_UNREADABLE ? headers->error : unreadable;
        if (rc == GB_COPY_ZERO || rc == GB_COPY_TORN) {
            headers->empty = true;
        }
        if (rc == GB_COPY_GOOD &&
            (!headers->good || found[copy].generation > headers->header.generation)) {
            headers->header = found[copy];
            headers->good = true;
        }
    }
    headers->error = unreadable < 0 ? unreadable : headers->error;
    if (headers->good) {
        headers->empty = false;
    }
    /* Two good copies differ if the device has lost a write. The older one then counts as
     * damaged. */
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        if (headers->copies[copy] == GB_COPY_GOOD &&
            found[copy].generation != headers->header.generation) {
            headers->copies[copy] = GB_COPY_DAMAGED;
            headers->error = GOBLIN_ECORRUPT;
        }
    }
    return 0;
}

/* ---- reading all segments at open ----------------------------------------------------------- */

/* Enters a segment with a good header into the log, as sealed and completely used. */
static void adopt_header(struct goblin *store, struct gb_segment *segment,
                         const struct gb_segment_header *header)
{
    gb_segments_set_status(&store->segments, segment, GB_SEGMENT_SEALED);
    segment->lane = (uint8_t)header->lane;
    gb_segment_begin_generation(segment, header->generation);
    segment->salt = header->salt;
    segment->used_bytes = store->segments.segment_bytes;
    segment->writing.has_extents = true;
    atomic_store(&segment->written, store->segments.segment_bytes);
    atomic_store(&store->sequence, gb_max(atomic_load(&store->sequence), header->generation));
}

/* Marks the copies that gb_headers_repair must write: in a used segment those that are not good,
 * and in a free segment those that are not zero. Logs a used segment that depends on one copy. */
static void schedule_repair(struct goblin *store, struct gb_segment *segment,
                            const struct gb_headers *headers)
{
    bool damaged = false;
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        enum gb_copy found = headers->copies[copy];
        bool as_expected = found == (headers->good ? GB_COPY_GOOD : GB_COPY_ZERO);
        segment->at_open.headers_to_repair |= as_expected ? 0 : (uint8_t)(1u << copy);
        if (found == GB_COPY_DAMAGED || found == GB_COPY_UNREADABLE) {
            damaged = true;
        }
    }
    if (damaged && headers->good) {
        gb_counters_add_shared(&store->counters, GB_COUNT_headers_by_copy, 1);
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "segment %u: one of its two headers %s (%s): using the other", segment->slot,
                     headers->error == GOBLIN_ECORRUPT ? "is damaged" : "could not be read",
                     goblin_strerror(headers->error));
    }
}

/* Closes the file of a free segment if a crash has left it shorter than a segment. The segment then
 * counts as having no file, and is preallocated again before it is needed. */
static void close_if_short(struct goblin *store, struct gb_segment *segment)
{
    const struct gb_io_ops *ops = store->io->ops;
    uint64_t size = 0;
    if (ops->file_size(segment->file, &size) < 0 || size < store->segments.segment_bytes) {
        ops->file_close(segment->file);
        segment->file = NULL;
    }
}

/* Opens a segment's file and reads its headers. Returns 0, or an error that fails the open. If
 * it stays unknown whether the segment holds records, returns 0 and sets *header_error to the
 * reason. */
static int read_segment(struct goblin *store, struct gb_segment *segment, int *header_error)
{
    struct gb_headers headers;
    int rc = gb_segment_open_file(&store->segments, segment, false);
    if (rc == -ENOENT) {
        return 0; /* no file yet; confirm_absences checks that */
    }
    if (rc < 0) {
        *header_error = rc;
        return gb_error_is_resource(rc) ? rc : 0;
    }
    rc = gb_headers_look(store, segment, &headers);
    if (rc < 0) {
        return rc;
    }
    if (headers.good) {
        adopt_header(store, segment, &headers.header);
    } else if (!headers.empty) {
        *header_error = headers.error;
        return 0;
    }
    schedule_repair(store, segment, &headers);
    return 0;
}

/* Reads a segment's headers, and marks the segment lost if neither is usable. */
static int read_or_mark_lost(struct goblin *store, struct gb_segment *segment,
                             struct goblin_error *error)
{
    int header_error = 0;
    int rc = read_segment(store, segment, &header_error);
    if (rc < 0 && rc != GOBLIN_EFORMAT) {
        gb_explain_set(error, "%s/" GB_SEGMENT_NAME ": could not be read: %s",
                       gb_store_drive(store, segment)->dir, segment->slot, goblin_strerror(rc));
    }
    if (rc == 0 && header_error < 0) {
        gb_segments_set_status(&store->segments, segment, GB_SEGMENT_LOST);
        segment->at_open.header_error = header_error;
    }
    return rc;
}

/* Returns whether the segment is lost because of an I/O error, as opposed to damaged headers. */
static bool was_unreadable(const struct gb_segment *segment)
{
    return segment->at_open.header_error < 0 && segment->at_open.header_error != GOBLIN_ECORRUPT;
}

static bool can_open(struct goblin *store, const struct gb_segment *segment)
{
    char path[PATH_MAX];
    struct gb_file *file = NULL;
    if (gb_segment_path(&store->segments, segment->slot, path, sizeof(path)) < 0 ||
        store->io->ops->file_open(store->io, path, GB_OPEN_READ_ONLY, &file) < 0) {
        return false;
    }
    store->io->ops->file_close(file);
    return true;
}

/* Returns whether some segment file of the drive can be opened and read now. */
static bool has_readable_segment(struct goblin *store, const struct gb_drive *drive)
{
    for (uint32_t i = 0; i < drive->identity.slot_count; i++) {
        struct gb_segment *segment = &store->segments.table[drive->identity.first_slot + i];
        alignas(GB_BLOCK) unsigned char block[GB_BLOCK];
        if (segment->file != NULL && can_open(store, segment) &&
            store->io->ops->file_read(segment->file, block, GB_BLOCK, 0) >= 0) {
            gb_store_count_read(store, GB_BLOCK);
            return true;
        }
    }
    return false;
}

/* Reads an unreadable segment again. A temporary error can affect all segment files and spare the
 * superblock, so a segment is lost only if it still fails right after another one could be read. If
 * no segment of the drive can be read, a cache without `degraded` fails to open. */
static int confirm_loss(struct goblin *store, struct gb_segment *segment,
                        struct goblin_error *error)
{
    GB_DEV_ASSERT(segment->status == GB_SEGMENT_LOST);
    const struct gb_drive *drive = gb_store_drive(store, segment);
    /* Store mode needs no check here: gb_headers_check_lost refuses any such loss. */
    bool needs_consent = store->options.mode == GOBLIN_MODE_CACHE && !store->options.degraded;
    if (!has_readable_segment(store, drive) && needs_consent) {
        return gb_explain_fail(error, segment->at_open.header_error,
                               "%s: no segment file could be read (%s); if that is "
                               "permanent, open with `degraded` (--degraded)",
                               drive->dir, goblin_strerror(segment->at_open.header_error));
    }
    segment->at_open.header_error = 0;
    gb_segments_set_status(&store->segments, segment, GB_SEGMENT_FREE);
    return read_or_mark_lost(store, segment, error);
}

struct absence_check {
    struct goblin *store;
    const struct gb_drive *drive;
};

/* Callback for each name in a drive's directory. Returns -EAGAIN for a segment file that exists
 * although opening it reported that it does not. */
static int refuse_unopened(void *arg, const char *name)
{
    const struct absence_check *absence_check = arg;
    uint32_t slot = 0;
    if (!gb_drive_parse_segment_name(absence_check->drive, name, &slot)) {
        return 0;
    }
    const struct gb_segment *segment = &absence_check->store->segments.table[slot];
    return segment->status == GB_SEGMENT_FREE && segment->file == NULL ? -EAGAIN : 0;
}

/* Lists the drive's directory to confirm that the segment files which were not found really are
 * absent. A segment without a file counts as free, so a mistake would overwrite its records. */
static int confirm_absences(struct goblin *store, const struct gb_drive *drive,
                            struct goblin_error *error)
{
    struct absence_check absence_check = {store, drive};
    int rc = drive->missing ? 0 : gb_drive_list(drive, refuse_unopened, &absence_check);
    if (rc < 0) {
        gb_explain_set(error, "%s: the segment files could not be read: %s", drive->dir,
                       rc == -EAGAIN ? "some were not found, but may exist" : goblin_strerror(rc));
    }
    return rc;
}

int gb_headers_read(struct goblin *store, struct goblin_error *error)
{
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        if (gb_store_drive(store, segment)->missing) {
            gb_segments_set_status(&store->segments, segment, GB_SEGMENT_LOST);
        } else {
            rc = read_or_mark_lost(store, segment, error);
        }
    }
    for (uint32_t i = 0; rc == 0 && i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        /* Give each segment that had an I/O error a second chance. */
        rc = was_unreadable(segment) ? confirm_loss(store, segment, error) : 0;
    }
    for (unsigned i = 0; rc == 0 && i < store->drive_count; i++) {
        rc = confirm_absences(store, &store->drives[i], error);
    }
    for (uint32_t i = 0; rc == 0 && !store->options.read_only && i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        if (segment->status == GB_SEGMENT_FREE && segment->file != NULL) {
            close_if_short(store, segment);
        }
    }
    return rc;
}

/* ---- lost segments -------------------------------------------------------------------------- */

/* Frees a segment without usable headers that is known to hold nothing live. gb_headers_repair will
 * wipe both headers. */
static void free_unused(struct goblin *store, struct gb_segment *segment)
{
    GB_DEV_ASSERT(segment->status == GB_SEGMENT_LOST);
    segment->at_open.header_error = 0;
    gb_segments_set_status(&store->segments, segment, GB_SEGMENT_FREE);
    segment->at_open.headers_to_repair = REPAIR_BOTH;
}

/* Returns whether the checkpoint lists a segment that has turned out to be empty, on a drive that
 * is not lost as a whole. Meaningful only if the checkpoint is exact. */
static bool is_unexpectedly_empty(const struct goblin *store, const struct gb_segment *segment)
{
    const struct gb_drive *drive = gb_store_drive(store, segment);
    return segment->at_open.in_checkpoint && segment->status == GB_SEGMENT_FREE &&
           !drive->missing && !drive->newly_lost;
}

static const char *describe_headers(const struct gb_segment *segment)
{
    return was_unreadable(segment) ? "could not be read" : "are damaged";
}

/* Fails the open because `count` segments are lost, and names the first of them. */
static int refuse_open(const struct goblin *store, const struct gb_segment *segment, unsigned count,
                       struct goblin_error *error)
{
    char path[256];
    if (gb_segment_path(&store->segments, segment->slot, path, sizeof(path)) < 0) {
        path[0] = '\0';
    }
    gb_explain_set(error,
                   "%s%s: both headers of the segment %s (%s); without it its objects are lost, "
                   "and values that it replaced or deleted may reappear: fix the drive, accept the "
                   "loss with goblin check --repair%s, or open with `degraded` (--degraded)",
                   path, count > 1 ? " and others" : "", describe_headers(segment),
                   goblin_strerror(segment->at_open.header_error),
                   was_unreadable(segment) ? " --yes" : "");
    return GOBLIN_ESEGMENT;
}

int gb_headers_check_lost(struct goblin *store, bool exact, struct goblin_error *error)
{
    const struct gb_segment *first = NULL;
    unsigned count = 0;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        struct gb_drive *drive = &store->drives[segment->drive];
        /* Mark the drive as having lost a segment, so that no later open revives the values that
         * the segment's records deleted or replaced. */
        const bool may_have_records =
            !exact || segment->at_open.in_checkpoint || segment->at_open.live_in_checkpoint;
        if (segment->at_open.header_error < 0 && may_have_records) {
            drive->lost_segment = true;
        }
        if (exact && is_unexpectedly_empty(store, segment)) {
            drive->lost_segment = true;
        }
        /* There are three cases: unusable headers, but an exact checkpoint lists no object in the
         * segment; unusable headers otherwise; and an empty segment that should hold objects. */
        if (segment->at_open.header_error < 0 && exact && !segment->at_open.live_in_checkpoint) {
            free_unused(store, segment);
        } else if (segment->at_open.header_error < 0) {
            first = first == NULL ? segment : first;
            count++;
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u: both of its headers %s (%s): its objects are unavailable", i,
                         describe_headers(segment), goblin_strerror(segment->at_open.header_error));
        } else if (exact && segment->at_open.live_in_checkpoint &&
                   is_unexpectedly_empty(store, segment)) {
            segment->at_open.contents_lost = true;
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u is unexpectedly empty: its objects are lost", i);
        }
    }
    bool strict = store->options.mode != GOBLIN_MODE_CACHE && !store->options.degraded;
    return count > 0 && strict ? refuse_open(store, first, count, error) : 0;
}

/* ---- writing, wiping and repairing ---------------------------------------------------------- */

void gb_headers_encode(const struct gb_segments *segments, const struct gb_segment *segment,
                       unsigned char *block)
{
    struct gb_segment_header header = {
        .slot = segment->slot,
        .lane = segment->lane,
        .generation = segment->generation,
        .salt = segment->salt,
        .segment_bytes = segments->segment_bytes,
    };
    memcpy(header.store_id, segments->store_id, sizeof(header.store_id));
    gb_segment_header_encode(&header, block);
}

int gb_headers_write(struct goblin *store, const struct gb_segment *segment, unsigned copy)
{
    alignas(GB_BLOCK) unsigned char block[GB_BLOCK];
    gb_headers_encode(&store->segments, segment, block);
    int64_t n =
        store->io->ops->file_write(segment->file, block, GB_BLOCK, header_offset(store, copy));
    gb_store_count_write(store, GB_BLOCK, n);
    return n < 0 ? (int)n : 0;
}

/* Runs `operation` on the file of each segment whose result is still 0, and stores the results. */
static void run_on_segments(struct goblin *store, const struct gb_operation *operation,
                            struct gb_segment *const *segments, unsigned count, int *results)
{
    struct gb_operation operations[GB_WIPES_MAX] = {{.file = NULL}};
    bool submitted[GB_WIPES_MAX] = {false};
    for (unsigned i = 0; i < count; i++) {
        operations[i] = *operation;
        operations[i].file = segments[i]->file;
        submitted[i] = results[i] == 0;
    }
    gb_io_many(&store->cleaning.queue, operations, count, results);
    for (unsigned i = 0; i < count; i++) {
        if (submitted[i] && operation->op == GB_OP_WRITE) {
            gb_store_count_write(store, GB_BLOCK, results[i]);
        } else if (submitted[i]) {
            gb_store_count_sync(store);
        }
    }
}

void gb_headers_wipe_all(struct goblin *store, struct gb_segment *const *segments, unsigned count,
                         int *results)
{
    GB_DEV_ASSERT(count <= GB_WIPES_MAX);
    memset(results, 0, count * sizeof(*results));
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        const struct gb_operation write = {
            .op = GB_OP_WRITE,
            .buffer = (void *)(uintptr_t)zeros, /* a write only reads its buffer */
            .len = GB_BLOCK,
            .offset = header_offset(store, copy),
        };
        run_on_segments(store, &write, segments, count, results);
    }
    run_on_segments(store, &(struct gb_operation){.op = GB_OP_SYNC}, segments, count, results);
}

int gb_headers_wipe(struct goblin *store, struct gb_segment *segment)
{
    int rc = 0;
    gb_headers_wipe_all(store, &segment, 1, &rc);
    return rc;
}

/* Rewrites and syncs the bad header copies of a used segment. On an error, the segment becomes
 * failing. */
static void rewrite_headers(struct goblin *store, struct gb_segment *segment)
{
    int rc = 0;
    uint64_t at = 0;
    for (unsigned copy = 0; rc == 0 && copy < GB_HEADER_COPIES; copy++) {
        if ((segment->at_open.headers_to_repair >> copy & 1) != 0) {
            at = header_offset(store, copy);
            rc = gb_headers_write(store, segment, copy);
        }
    }
    if (rc >= 0) {
        rc = gb_segment_sync(&store->segments, segment);
    }
    if (rc < 0) {
        gb_device_write_failed(store, segment, at, rc);
    }
}

/* Wipes the headers of a free segment, or of a lost one that is being abandoned. The segment is
 * then free, or set aside if the wipe failed. Returns 0, or a resource error other than lack of
 * space. */
static int wipe_or_set_aside(struct goblin *store, struct gb_segment *segment)
{
    int rc = gb_segment_open_file(&store->segments, segment, false);
    if (rc >= 0) {
        rc = gb_headers_wipe(store, segment);
    }
    if (gb_error_is_resource(rc) && !gb_error_is_no_space(rc)) {
        return rc;
    }
    bool was_free = segment->status == GB_SEGMENT_FREE;
    if (was_free && rc < 0) {
        gb_segments_set_status(&store->segments, segment, GB_SEGMENT_LOST);
    } else if (!was_free && rc >= 0) {
        segment->at_open.header_error = 0;
        gb_segments_set_status(&store->segments, segment, GB_SEGMENT_FREE);
    }
    if (rc < 0) {
        gb_store_log(store, GOBLIN_LOG_ERROR, "segment %u cannot be freed (%s): it is set aside",
                     segment->slot, goblin_strerror(rc));
    }
    return 0;
}

/* Wipes `count` free segments again, and schedules another attempt for those where that fails.
 * Without space for the zeros, a sync has to do. */
static void wipe_free_group(struct goblin *store, struct gb_segment *const *group, unsigned count)
{
    int results[GB_WIPES_MAX];
    gb_headers_wipe_all(store, group, count, results);
    for (unsigned i = 0; i < count; i++) {
        if (gb_error_is_no_space(results[i])) {
            results[i] = store->io->ops->file_sync(group[i]->file);
            gb_store_count_sync(store);
        }
        group[i]->at_open.headers_to_repair |= results[i] < 0 ? REPAIR_BOTH : 0;
    }
}

/* A killed process may have wiped a segment without syncing it. A power loss could still bring that
 * segment back, after this process has dropped the tombstones of its objects. The zeros are
 * written again, because after a failed sync no later one makes them durable. */
static void wipe_free_segments(struct goblin *store)
{
    struct gb_segment *group[GB_WIPES_MAX];
    unsigned count = 0;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        if (segment->status == GB_SEGMENT_FREE && segment->file != NULL &&
            segment->at_open.headers_to_repair == 0) {
            group[count++] = segment;
        }
        if (count == GB_WIPES_MAX || (count > 0 && i + 1 == store->segments.count)) {
            wipe_free_group(store, group, count);
            count = 0;
        }
    }
}

int gb_headers_repair(struct goblin *store)
{
    if (!store->closed_cleanly) {
        wipe_free_segments(store);
    }
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        /* Only a cache wipes lost segments. Store mode keeps them, because the operator may yet
         * recover their data. */
        bool abandoned =
            segment->at_open.header_error < 0 && store->options.mode == GOBLIN_MODE_CACHE;
        if (abandoned ||
            (segment->at_open.headers_to_repair != 0 && segment->status == GB_SEGMENT_FREE)) {
            rc = wipe_or_set_aside(store, segment);
        } else if (segment->at_open.headers_to_repair != 0 &&
                   segment->status == GB_SEGMENT_SEALED) {
            rewrite_headers(store, segment);
        }
        segment->at_open.headers_to_repair = 0;
    }
    return rc;
}
