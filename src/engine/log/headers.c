/* Segment headers, both of them: reading, judging, mending, wiping. */
#include "engine/log/headers.h"

#include <errno.h>
#include <limits.h>
#include <stdalign.h>
#include <string.h>

#include "base/assert.h"
#include "base/explain.h"
#include "engine/disk/config.h"
#include "engine/disk/drive.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/io/io_many.h"
#include "engine/util/error_kinds.h"

#define MEND_BOTH ((1u << GB_HEADER_COPIES) - 1)

static const alignas(GB_BLOCK) unsigned char zeros[GB_BLOCK];

static uint64_t place_of(const struct goblin *store, unsigned copy)
{
    return gb_segment_header_at(store->segments.segment_bytes, copy);
}

/* ---- looking ------------------------------------------------------------------------------- */

static bool belongs(const struct goblin *store, const struct gb_segment *segment,
                    const struct gb_segment_header *header)
{
    return memcmp(header->store_id, store->segments.store_id, sizeof(header->store_id)) == 0 &&
           header->slot == segment->slot && header->lane < store->lane_count &&
           header->segment_bytes == store->segments.segment_bytes;
}

/* One copy; an enum gb_copy, or what ends the opening. *header is its own if it is good, *fault is
 * why it is of no use. */
static int look_at(struct goblin *store, const struct gb_segment *segment, unsigned copy,
                   struct gb_segment_header *header, int *fault)
{
    alignas(GB_BLOCK) unsigned char block[GB_BLOCK];
    bool bad_block = false;
    int64_t n = gb_drive_read(gb_store_drive(store, segment), segment->file, block, GB_BLOCK,
                              place_of(store, copy), &bad_block);
    if (n < 0) {
        *fault = (int)n;
        return bad_block ? GB_COPY_UNREADABLE : (int)n;
    }
    gb_store_count_read(store, (uint64_t)n);
    /* A file that a crash left short reads as if it had been given its size. */
    memset(block + n, 0, GB_BLOCK - (size_t)n);
    int rc = gb_segment_header_decode(header, block);
    if (rc == GOBLIN_EFORMAT) {
        return rc; /* whoever wrote it is not to be written over */
    }
    if (rc == 0 && belongs(store, segment, header)) {
        return GB_COPY_GOOD;
    }
    if (memcmp(block, zeros, GB_BLOCK) == 0) {
        return GB_COPY_ZERO;
    }
    *fault = GOBLIN_ECORRUPT;
    return gb_segment_header_torn(block) ? GB_COPY_TORN : GB_COPY_DAMAGED;
}

int gb_headers_look(struct goblin *store, const struct gb_segment *segment,
                    struct gb_headers *headers)
{
    *headers = (struct gb_headers){.fault = 0};
    struct gb_segment_header found[GB_HEADER_COPIES];
    int unreadable = 0;
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        int rc = look_at(store, segment, copy, &found[copy], &headers->fault);
        if (rc < 0) {
            return rc;
        }
        headers->copies[copy] = (enum gb_copy)rc;
        unreadable = rc == GB_COPY_UNREADABLE ? headers->fault : unreadable;
        headers->empty |= rc == GB_COPY_ZERO || rc == GB_COPY_TORN;
        if (rc == GB_COPY_GOOD &&
            (!headers->good || found[copy].generation > headers->header.generation)) {
            headers->header = found[copy];
            headers->good = true;
        }
    }
    headers->fault = unreadable < 0 ? unreadable : headers->fault;
    headers->empty &= !headers->good;
    /* Two good ones differ where the device has lost a write: the older one is none. */
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        if (headers->copies[copy] == GB_COPY_GOOD &&
            found[copy].generation != headers->header.generation) {
            headers->copies[copy] = GB_COPY_DAMAGED;
            headers->fault = GOBLIN_ECORRUPT;
        }
    }
    return 0;
}

/* ---- opening ------------------------------------------------------------------------------- */

static void take_header(struct goblin *store, struct gb_segment *segment,
                        const struct gb_segment_header *header)
{
    segment->status = GB_SEGMENT_SEALED;
    segment->lane = (uint8_t)header->lane;
    segment->generation = header->generation;
    segment->salt = header->salt;
    segment->used_bytes = store->segments.segment_bytes;
    segment->has_rooms = true;
    atomic_store(&segment->written, store->segments.segment_bytes);
    store->segments.free_count--;
    atomic_store(&store->sequence, gb_max(atomic_load(&store->sequence), header->generation));
}

/* The segment is used on the word of one copy, or is free though something stands in the other. */
static void note_mending(struct goblin *store, struct gb_segment *segment,
                         const struct gb_headers *headers)
{
    bool hurt = false;
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        enum gb_copy found = headers->copies[copy];
        bool as_it_should_be = found == (headers->good ? GB_COPY_GOOD : GB_COPY_ZERO);
        segment->mend |= as_it_should_be ? 0 : (uint8_t)(1u << copy);
        hurt |= found == GB_COPY_DAMAGED || found == GB_COPY_UNREADABLE;
    }
    if (hurt && headers->good) {
        gb_tally_add_shared(&store->tally, GB_COUNT_headers_by_copy, 1);
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "segment %u: one of its two headers %s (%s): using the other", segment->slot,
                     headers->fault == GOBLIN_ECORRUPT ? "is damaged" : "could not be read",
                     goblin_strerror(headers->fault));
    }
}

/* A crash may have left the file of a free segment without the room that it is to have: it is to be
 * made again, ahead of need. */
static void let_go_if_short(struct goblin *store, struct gb_segment *segment)
{
    const struct gb_io_ops *ops = store->io->ops;
    uint64_t size = 0;
    if (ops->file_size(segment->file, &size) < 0 || size < store->segments.segment_bytes) {
        ops->file_close(segment->file);
        segment->file = NULL;
    }
}

/* 0, what ends the opening, or (*doubt) why nothing is known of the segment. */
static int read_segment(struct goblin *store, struct gb_segment *segment, int *doubt)
{
    struct gb_headers headers;
    int rc = gb_segment_open_file(&store->segments, segment, false);
    if (rc == -ENOENT) {
        return 0; /* not made yet, unless confirm_absences finds it */
    }
    if (rc < 0) {
        *doubt = rc;
        return gb_error_is_resource(rc) ? rc : 0;
    }
    rc = gb_headers_look(store, segment, &headers);
    if (rc < 0) {
        return rc;
    }
    if (headers.good) {
        take_header(store, segment, &headers.header);
    } else if (!headers.empty) {
        *doubt = headers.fault;
        return 0;
    }
    note_mending(store, segment, &headers);
    return 0;
}

static void lose(struct goblin *store, struct gb_segment *segment)
{
    segment->status = GB_SEGMENT_LOST;
    store->segments.free_count--;
}

static int read_or_lose(struct goblin *store, struct gb_segment *segment,
                        struct goblin_error *error)
{
    int doubt = 0;
    int rc = read_segment(store, segment, &doubt);
    if (rc < 0 && rc != GOBLIN_EFORMAT) {
        gb_explain_set(error, "%s/" GB_SEGMENT_NAME ": could not be read: %s",
                       gb_store_drive(store, segment)->dir, segment->slot, goblin_strerror(rc));
    }
    if (rc == 0 && doubt < 0) {
        lose(store, segment);
        segment->doubt = doubt;
    }
    return rc;
}

static bool was_unreadable(const struct gb_segment *segment)
{
    return segment->doubt < 0 && segment->doubt != GOBLIN_ECORRUPT;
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

/* Whether a segment file of the drive can be opened and read now. */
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

/* An error can cover all segment files and spare the superblock. So a segment that could not be
 * read is lost only if it still cannot, right after another one could. */
static int confirm_loss(struct goblin *store, struct gb_segment *segment,
                        struct goblin_error *error)
{
    const struct gb_drive *drive = gb_store_drive(store, segment);
    /* Store mode refuses any such loss later. */
    bool asks = store->options.mode == GOBLIN_MODE_CACHE && !store->options.degraded;
    if (!has_readable_segment(store, drive) && asks) {
        return gb_explain_fail(error, segment->doubt,
                               "%s: no segment file could be read (%s); if that is "
                               "permanent, open with `degraded` (--degraded)",
                               drive->dir, goblin_strerror(segment->doubt));
    }
    segment->doubt = 0;
    segment->status = GB_SEGMENT_FREE;
    store->segments.free_count++;
    return read_or_lose(store, segment, error);
}

struct absences {
    struct goblin *store;
    const struct gb_drive *drive;
};

static int refuse_unopened(void *arg, const char *name)
{
    const struct absences *absences = arg;
    uint32_t slot = 0;
    if (!gb_drive_parse_segment_name(absences->drive, name, &slot)) {
        return 0;
    }
    const struct gb_segment *segment = &absences->store->segments.table[slot];
    return segment->status == GB_SEGMENT_FREE && segment->file == NULL ? -EAGAIN : 0;
}

/* A segment without a file counts as free, and would be overwritten. */
static int confirm_absences(struct goblin *store, const struct gb_drive *drive,
                            struct goblin_error *error)
{
    struct absences absences = {store, drive};
    int rc = drive->missing ? 0 : gb_drive_list(drive, refuse_unopened, &absences);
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
            lose(store, segment);
        } else {
            rc = read_or_lose(store, segment, error);
        }
    }
    for (uint32_t i = 0; rc == 0 && i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        rc = was_unreadable(segment) ? confirm_loss(store, segment, error) : 0;
    }
    for (unsigned i = 0; rc == 0 && i < store->drive_count; i++) {
        rc = confirm_absences(store, &store->drives[i], error);
    }
    for (uint32_t i = 0; rc == 0 && !store->options.read_only && i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        if (segment->status == GB_SEGMENT_FREE && segment->file != NULL) {
            let_go_if_short(store, segment);
        }
    }
    return rc;
}

/* ---- what is lost -------------------------------------------------------------------------- */

/* Nothing that counts was in it: to be wiped and used. */
static void clear_up(struct goblin *store, struct gb_segment *segment)
{
    segment->doubt = 0;
    segment->status = GB_SEGMENT_FREE;
    segment->mend = MEND_BOTH;
    store->segments.free_count++;
}

/* Whether the checkpoint, exact, says that the segment holds something, and it does not. */
static bool is_gone(const struct goblin *store, const struct gb_segment *segment)
{
    const struct gb_drive *drive = gb_store_drive(store, segment);
    return segment->named && segment->status == GB_SEGMENT_FREE && !drive->missing &&
           !drive->bereft;
}

static const char *condition_of(const struct gb_segment *segment)
{
    return was_unreadable(segment) ? "could not be read" : "are damaged";
}

static int refuse(const struct goblin *store, const struct gb_segment *segment, unsigned count,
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
                   path, count > 1 ? " and others" : "", condition_of(segment),
                   goblin_strerror(segment->doubt), was_unreadable(segment) ? " --yes" : "");
    return GOBLIN_ESEGMENT;
}

int gb_headers_judge(struct goblin *store, bool exact, struct goblin_error *error)
{
    const struct gb_segment *first = NULL;
    unsigned count = 0;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        struct gb_drive *drive = &store->drives[segment->drive];
        /* What it deleted or replaced must not be found by a later opening. */
        drive->pierced |= segment->doubt < 0 && (!exact || segment->named);
        drive->pierced |= exact && is_gone(store, segment);
        if (segment->doubt < 0 && exact && !segment->held) {
            clear_up(store, segment);
        } else if (segment->doubt < 0) {
            first = first == NULL ? segment : first;
            count++;
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u: both of its headers %s (%s): its objects are unavailable", i,
                         condition_of(segment), goblin_strerror(segment->doubt));
        } else if (exact && segment->held && is_gone(store, segment)) {
            segment->gone = true;
            gb_store_log(store, GOBLIN_LOG_ERROR,
                         "segment %u is unexpectedly empty: its objects are lost", i);
        }
    }
    bool stern = store->options.mode == GOBLIN_MODE_STORE && !store->options.degraded;
    return count > 0 && stern ? refuse(store, first, count, error) : 0;
}

/* ---- mending ------------------------------------------------------------------------------- */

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
    int64_t n = store->io->ops->file_write(segment->file, block, GB_BLOCK, place_of(store, copy));
    gb_store_count_write(store, GB_BLOCK, n);
    return n < 0 ? (int)n : 0;
}

/* One operation on every segment that has no fault yet. */
static void do_all(struct goblin *store, const struct gb_operation *operation,
                   struct gb_segment *const *segments, unsigned count, int *results)
{
    struct gb_operation operations[GB_WIPES_MAX] = {{.file = NULL}};
    bool asked[GB_WIPES_MAX] = {false};
    for (unsigned i = 0; i < count; i++) {
        operations[i] = *operation;
        operations[i].file = segments[i]->file;
        asked[i] = results[i] == 0;
    }
    gb_io_many(&store->cleaning.queue, operations, count, results);
    for (unsigned i = 0; i < count; i++) {
        if (asked[i] && operation->op == GB_OP_WRITE) {
            gb_store_count_write(store, GB_BLOCK, results[i]);
        } else if (asked[i]) {
            gb_store_count_sync(store);
        }
    }
}

void gb_headers_wipe_all(struct goblin *store, struct gb_segment *const *segments, unsigned count,
                         int *results)
{
    memset(results, 0, count * sizeof(*results));
    for (unsigned copy = 0; copy < GB_HEADER_COPIES; copy++) {
        const struct gb_operation write = {
            .op = GB_OP_WRITE,
            .buffer = (void *)(uintptr_t)zeros, /* which is only read */
            .len = GB_BLOCK,
            .offset = place_of(store, copy),
        };
        do_all(store, &write, segments, count, results);
    }
    do_all(store, &(struct gb_operation){.op = GB_OP_SYNC}, segments, count, results);
}

int gb_headers_wipe(struct goblin *store, struct gb_segment *segment)
{
    int rc = 0;
    gb_headers_wipe_all(store, &segment, 1, &rc);
    return rc;
}

static void write_anew(struct goblin *store, struct gb_segment *segment)
{
    int rc = 0;
    uint64_t at = 0;
    for (unsigned copy = 0; rc == 0 && copy < GB_HEADER_COPIES; copy++) {
        if ((segment->mend >> copy & 1) != 0) {
            at = place_of(store, copy);
            rc = gb_headers_write(store, segment, copy);
        }
    }
    rc = rc < 0 ? rc : gb_segment_sync(&store->segments, segment);
    if (rc < 0) {
        gb_device_write_failed(store, segment, at, rc);
    }
}

/* Of a free segment, or of one that is lost for good. */
static int wipe_anew(struct goblin *store, struct gb_segment *segment)
{
    int rc = gb_segment_open_file(&store->segments, segment, false);
    rc = rc < 0 ? rc : gb_headers_wipe(store, segment);
    if (gb_error_is_resource(rc) && !gb_error_is_no_space(rc)) {
        return rc;
    }
    bool was_free = segment->status == GB_SEGMENT_FREE;
    segment->status = rc < 0 ? GB_SEGMENT_LOST : GB_SEGMENT_FREE;
    if (was_free && rc < 0) {
        store->segments.free_count--;
    } else if (!was_free && rc >= 0) {
        segment->doubt = 0;
        store->segments.free_count++;
    }
    if (rc < 0) {
        gb_store_log(store, GOBLIN_LOG_ERROR, "segment %u cannot be freed (%s): it is set aside",
                     segment->slot, goblin_strerror(rc));
    }
    return 0;
}

int gb_headers_mend(struct goblin *store)
{
    int rc = 0;
    for (uint32_t i = 0; rc == 0 && i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        /* A store keeps what it was opened without: its operator may find a way to it yet. */
        bool given_up = segment->doubt < 0 && store->options.mode == GOBLIN_MODE_CACHE;
        if (given_up || (segment->mend != 0 && segment->status == GB_SEGMENT_FREE)) {
            rc = wipe_anew(store, segment);
        } else if (segment->mend != 0 && segment->status == GB_SEGMENT_SEALED) {
            write_anew(store, segment);
        }
        segment->mend = 0;
    }
    return rc;
}
