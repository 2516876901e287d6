/*
 * Checks the on-disk structures: directories, superblocks, checkpoints, and each segment's length,
 * headers, footer, summary and record headers. Values are checked in check_objects.c.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/macros.h"
#include "engine/check/check_internal.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/disk/segment_reader.h"
#include "engine/format/format_clears.h"
#include "engine/format/format_pending.h"
#include "engine/format/format_state.h"
#include "engine/log/headers.h"
#include "engine/recovery/discards.h"
#include "engine/recovery/recover.h"
#include "engine/util/error_kinds.h"

static const struct goblin_slice no_key;

/* Returns whether `rc` means that a read failed, as opposed to success or invalid bytes. Handles
 * such a failure: either records a bad block at the location in `finding`, or ends the check. */
static bool handle_read_error(struct gb_check *check, const struct gb_drive *drive, int64_t rc,
                              const struct gb_finding *finding)
{
    bool failed = gb_error_is_errno(rc) && rc != -ENODATA;
    if (failed && gb_check_is_bad_block(check, (unsigned)(drive - check->store->drives), (int)rc)) {
        struct gb_finding block = *finding;
        block.problem = GB_PROBLEM_BAD_BLOCK;
        gb_check_add_finding(check, &block, no_key);
    }
    return failed;
}

static void path_in(char *path, size_t len, const char *dir, const char *name)
{
    if (snprintf(path, len, "%s/%s", dir, name) >= (int)len) {
        path[0] = '\0'; /* longer than any path that could be opened */
    }
}

/* ---- directories --------------------------------------------------------------------------- */

struct check_listing {
    struct gb_check *check;
    const struct gb_drive *drive;
};

/* Directory visitor: reports foreign files and unfinished checkpoints. */
static int visit_name(void *arg, const char *name)
{
    static const char *const own[] = {
        "GOBLIN",        GB_CHECKPOINT_NAME, GB_BATCHES_NAME, GB_CLEARS_NAME, GB_STATE_NAME,
        GB_PENDING_NAME, GB_BLOCKS_NAME,     "HEADS",         "ORIGIN",       "SLOTS",
        "CREATOR",       "lost+found"};
    const struct check_listing *listing = arg;
    struct gb_finding finding = {.problem = GB_PROBLEM_FOREIGN_FILE};
    for (size_t i = 0; i < GB_ARRAY_LEN(own); i++) {
        if (strcmp(name, own[i]) == 0) {
            return 0;
        }
    }
    uint32_t slot = 0;
    if (gb_drive_parse_segment_name(listing->drive, name, &slot)) {
        return 0;
    }
    if (strcmp(name, GB_CHECKPOINT_NAME GB_CHECKPOINT_NEW) == 0) {
        finding.problem = GB_PROBLEM_CHECKPOINT_PARTIAL;
    }
    path_in(finding.path, sizeof(finding.path), listing->drive->dir, name);
    gb_check_add_finding(listing->check, &finding, no_key);
    return 0;
}

static int ignore_name(void *arg, const char *name)
{
    (void)arg;
    (void)name;
    return 0;
}

/* Reports a missing drive, by cause: it cannot be read, its directory is unusable, or the directory
 * exists but is stale or empty. */
static void check_missing(struct gb_check *check, const struct gb_drive *drive)
{
    const struct gb_io *io = check->store->io;
    bool usable = io->ops->list(check->store->io, drive->dir, ignore_name, NULL) == 0;
    struct gb_finding finding = {
        .problem = usable ? GB_PROBLEM_DRIVE_STALE : GB_PROBLEM_DRIVE_MISSING,
        .slot = drive->identity.drive,
    };
    if (atomic_load(&drive->read_outage.error) < 0) {
        finding.problem = GB_PROBLEM_DRIVE_UNREADABLE;
    }
    (void)snprintf(finding.path, sizeof(finding.path), "%s", drive->dir);
    gb_check_add_finding(check, &finding, no_key);
}

/* ---- superblocks and checkpoints ------------------------------------------------------------ */

static void check_superblock(struct gb_check *check, const struct gb_drive *drive)
{
    static const unsigned char zeros[GB_BLOCK];
    unsigned char blocks[2 * GB_BLOCK] = {};
    struct gb_finding finding = {.problem = GB_PROBLEM_SUPERBLOCK};
    path_in(finding.path, sizeof(finding.path), drive->dir, "GOBLIN");
    int64_t n = gb_drive_read(drive, drive->identity_file, blocks, sizeof(blocks), 0, NULL);
    if (handle_read_error(check, drive, n, &finding)) {
        return;
    }
    for (unsigned i = 0; i < 2; i++) {
        const unsigned char *block = blocks + (size_t)i * GB_BLOCK;
        struct gb_identity identity;
        /* In a store that is still in its first epoch, a copy may never have been written. */
        bool unwritten = drive->identity.epoch == 0 && memcmp(block, zeros, GB_BLOCK) == 0;
        if (!unwritten && gb_identity_decode(&identity, block) != 0) {
            finding.offset = i * (uint64_t)GB_BLOCK;
            gb_check_add_finding(check, &finding, no_key);
        }
    }
}

/* Verifies the drive's checkpoint. Returns whether the drive has one. */
static bool check_checkpoint(struct gb_check *check, const struct gb_drive *drive)
{
    struct gb_finding finding = {.problem = GB_PROBLEM_CHECKPOINT};
    int rc = gb_checkpoint_verify(check->store, drive, &finding.offset);
    path_in(finding.path, sizeof(finding.path), drive->dir, GB_CHECKPOINT_NAME);
    if (rc < 0 && rc != -ENOENT && !handle_read_error(check, drive, rc, &finding)) {
        gb_check_add_finding(check, &finding, no_key);
    }
    return rc != -ENOENT;
}

/* ---- segments ------------------------------------------------------------------------------ */

static struct gb_finding make_finding(const struct gb_check *check,
                                      const struct gb_segment *segment, enum gb_problem problem,
                                      uint64_t offset)
{
    struct gb_finding finding = {
        .problem = problem,
        .slot = segment->slot,
        .generation = segment->generation,
        .offset = offset,
    };
    if (gb_segment_path(&check->store->segments, segment->slot, finding.path,
                        sizeof(finding.path)) < 0) {
        finding.path[0] = '\0';
    }
    return finding;
}

static void report_in_segment(struct gb_check *check, const struct gb_segment *segment,
                              enum gb_problem problem, uint64_t offset)
{
    const struct gb_finding finding = make_finding(check, segment, problem, offset);
    gb_check_add_finding(check, &finding, no_key);
}

/* Like handle_read_error, for a read at `offset` in a segment. */
static bool handle_segment_read_error(struct gb_check *check, const struct gb_segment *segment,
                                      int rc, uint64_t offset)
{
    if (rc >= 0) {
        return false;
    }
    const struct gb_finding finding = make_finding(check, segment, GB_PROBLEM_BAD_BLOCK, offset);
    return handle_read_error(check, gb_store_drive(check->store, segment), rc, &finding);
}

static void check_length(struct gb_check *check, const struct gb_segment *segment)
{
    uint64_t bytes = 0;
    uint64_t whole = check->store->segments.segment_bytes;
    int rc = segment->file->io->ops->file_size(segment->file, &bytes);
    if (handle_segment_read_error(check, segment, rc, 0)) {
        return;
    }
    if (bytes < whole) {
        bool sealed = segment->status == GB_SEGMENT_SEALED;
        report_in_segment(check, segment, sealed ? GB_PROBLEM_SHORT : GB_PROBLEM_SHORT_FREE, bytes);
    } else if (bytes > whole) {
        report_in_segment(check, segment, GB_PROBLEM_LONG, whole);
    }
}

/* Reports a problem with header copy `number`. A segment with a valid header should have two, and a
 * segment without one is free, so both its copies should be zero. */
static void check_header_copy(struct gb_check *check, const struct gb_segment *segment,
                              unsigned number, const struct gb_headers *headers)
{
    enum gb_copy copy = headers->copies[number];
    uint64_t at = gb_segment_header_at(check->store->segments.segment_bytes, number);
    bool left_by_crash = copy == GB_COPY_ZERO || copy == GB_COPY_TORN;
    if (headers->good && copy != GB_COPY_GOOD) {
        struct gb_finding finding = make_finding(
            check, segment, left_by_crash ? GB_PROBLEM_HEADER_EMPTY : GB_PROBLEM_HEADER, at);
        finding.description = copy == GB_COPY_UNREADABLE
                                  ? "one of the segment's two headers could not be read"
                                  : NULL;
        gb_check_add_finding(check, &finding, no_key);
    } else if (!headers->good && copy != GB_COPY_ZERO) {
        report_in_segment(check, segment, GB_PROBLEM_HEADER_FREE, at);
    }
}

static void check_headers(struct gb_check *check, const struct gb_segment *segment)
{
    struct gb_headers headers;
    int rc = gb_headers_look(check->store, segment, &headers);
    if (rc < 0) {
        check->error = rc;
    } else if (gb_segment_is_out_of_use(segment)) {
        bool damaged = segment->at_open.header_error == GOBLIN_ECORRUPT;
        report_in_segment(check, segment, damaged ? GB_PROBLEM_HEADERS : GB_PROBLEM_UNREADABLE, 0);
    } else {
        for (unsigned i = 0; i < GB_HEADER_COPIES; i++) {
            check_header_copy(check, segment, i, &headers);
        }
    }
}

/* The state of checking one segment's records. */
struct segment_check {
    struct gb_check *check;
    const struct gb_segment *segment;
    struct gb_segment_reader reader;
    bool sealed; /* set by the reader: the records come from a valid summary, not from a scan */
};

static void report_record(const struct segment_check *segment_check, enum gb_problem problem,
                          const struct gb_entry *entry)
{
    struct gb_check *check = segment_check->check;
    struct gb_finding finding = make_finding(check, segment_check->segment, problem, entry->place);
    finding.record = entry->record;
    gb_check_add_finding(check, &finding, (struct goblin_slice){entry->key, entry->record.key_len});
}

/* Called for a record that fails verification in a segment without a valid footer. Reports it if
 * discarding it may expose an older value. */
static int on_discarded_record(void *arg, const struct gb_discard *discard)
{
    const struct segment_check *segment_check = arg;
    if (gb_discards_reverts_value(segment_check->check->store, discard)) {
        const struct gb_drive *drive =
            gb_store_drive(segment_check->check->store, segment_check->segment);
        report_record(segment_check,
                      gb_discard_may_be_torn(discard, drive) ? GB_PROBLEM_TORN
                                                             : GB_PROBLEM_DISCARDED,
                      &discard->entry);
    }
    return segment_check->check->error;
}

/* Called for each valid record of a segment without a valid footer. The commit record of a stream
 * can be valid although its extents are not. The index then has an older value, which is reported
 * as for a torn record. */
static int on_scanned_record(void *arg, const struct gb_entry *entry)
{
    bool stream = entry->record.type == GB_RECORD_PUT && entry->record.extent_count > 0;
    const struct gb_discard discard = {.entry = *entry, .verified = true, .torn = true};
    return stream ? on_discarded_record(arg, &discard) : 0;
}

/* Called for each entry of a segment's summary: compares the entry with the record's own header.
 * Returns nonzero to stop, if the summary is unusable or the check has failed. */
static int compare_record(void *arg, const struct gb_entry *entry)
{
    struct segment_check *segment_check = arg;
    if (!segment_check->sealed || segment_check->check->error < 0) {
        return 1;
    }
    const unsigned char *bytes = NULL;
    struct gb_record record;
    uint32_t len = GB_RECORD_HEADER + entry->record.key_len;
    int rc = gb_segment_reader_at(&segment_check->reader, entry->place, len, &bytes);
    if (rc == 0) {
        rc = gb_record_decode(&record, segment_check->segment->salt, entry->place, bytes, len);
    }
    if (rc == 0 && record.sequence == entry->record.sequence && record.type == entry->record.type) {
        return 0;
    }
    if (!handle_segment_read_error(segment_check->check, segment_check->segment, rc,
                                   entry->place)) {
        report_record(segment_check, GB_PROBLEM_RECORD, entry);
    }
    return 0;
}

enum footer { FOOTER_NONE, FOOTER_GOOD, FOOTER_BAD };

/* Classifies a footer block. FOOTER_NONE means that the block is zero, or is a footer of an earlier
 * generation of the segment, or cannot be distinguished from one. */
static enum footer classify_footer(const unsigned char *block, const struct gb_segment *segment)
{
    static const unsigned char zeros[GB_BLOCK];
    struct gb_segment_footer footer;
    int rc = gb_segment_footer_decode(&footer, segment->salt, block);
    if (rc == 0 && footer.generation == segment->generation) {
        return FOOTER_GOOD;
    }
    bool stale =
        memcmp(block, "GOBLINSF", 8) == 0 && gb_load_le64(block + 16) < segment->generation;
    return stale || memcmp(block, zeros, GB_BLOCK) == 0 ? FOOTER_NONE : FOOTER_BAD;
}

/* Checks the footer and the records of a sealed segment. */
static void check_sealed(struct gb_check *check, struct segment_check *segment_check)
{
    const struct gb_segment *segment = segment_check->segment;
    uint64_t at = check->store->segments.segment_bytes - GB_SEGMENT_FOOTER;
    const unsigned char *block = NULL;
    int rc = gb_segment_reader_at(&segment_check->reader, at, GB_SEGMENT_FOOTER, &block);
    if (handle_segment_read_error(check, segment, rc, at)) {
        return;
    }
    enum footer footer = rc < 0 ? FOOTER_BAD : classify_footer(block, segment);
    check->result->segments++;
    if (footer == FOOTER_NONE) {
        check->result->unsealed++;
    }
    if (footer == FOOTER_BAD) {
        report_in_segment(check, segment, GB_PROBLEM_FOOTER, at);
    }
    /* With a valid footer, verify the summary's entries. Without one, the reader scans the records
     * as recovery does. */
    uint64_t used = 0;
    segment_check->reader.discarded = footer == FOOTER_GOOD ? NULL : on_discarded_record;
    rc = gb_segment_reader_records(&segment_check->reader,
                                   footer == FOOTER_GOOD ? compare_record : on_scanned_record,
                                   segment_check, &used, &segment_check->sealed);
    if (check->error < 0 || handle_segment_read_error(check, segment, rc, used)) {
        return;
    }
    if (footer == FOOTER_GOOD && !segment_check->sealed) {
        report_in_segment(
            check, segment,
            segment_check->reader.bad_block ? GB_PROBLEM_BAD_BLOCK : GB_PROBLEM_SUMMARY, at);
    }
}

static void check_segment(struct gb_check *check, const struct gb_segment *segment)
{
    if (segment->at_open.contents_lost) {
        report_in_segment(check, segment, GB_PROBLEM_EMPTIED, 0);
    }
    if (segment->file == NULL) {
        if (segment->at_open.header_error < 0) {
            report_in_segment(check, segment, GB_PROBLEM_UNREADABLE, 0);
        }
        return; /* the file has not been created yet */
    }
    struct segment_check segment_check = {.check = check, .segment = segment};
    int rc = gb_segment_reader_open(&segment_check.reader, &check->store->segments, segment);
    if (rc < 0) {
        check->error = rc;
        return;
    }
    check_length(check, segment);
    check_headers(check, segment);
    if (segment->status == GB_SEGMENT_SEALED) {
        check_sealed(check, &segment_check);
    }
    gb_segment_reader_close(&segment_check.reader);
}

static void report_in_store(struct gb_check *check, enum gb_problem problem)
{
    struct gb_finding finding = {.problem = problem};
    (void)snprintf(finding.path, sizeof(finding.path), "%s", check->store->drives[0].dir);
    gb_check_add_finding(check, &finding, no_key);
}

void gb_check_files(struct gb_check *check)
{
    GB_DEV_ASSERT(check->store->options.read_only);
    struct goblin *store = check->store;
    if (store->state.copied) {
        report_in_store(check, GB_PROBLEM_COPIED);
    }
    if (store->state.restoring) {
        report_in_store(check, GB_PROBLEM_RESTORING);
    }
    bool has_checkpoint = false;
    for (unsigned i = 0; i < store->drive_count && check->error == 0; i++) {
        struct check_listing listing = {.check = check, .drive = &store->drives[i]};
        if (store->drives[i].missing) {
            check_missing(check, &store->drives[i]);
            continue;
        }
        (void)store->io->ops->list(store->io, store->drives[i].dir, visit_name, &listing);
        check_superblock(check, &store->drives[i]);
        if (check_checkpoint(check, &store->drives[i])) {
            has_checkpoint = true;
        }
    }
    /* A replay start means that data was lost earlier, and only a checkpoint records which. */
    if (check->error == 0 && !has_checkpoint && store->drives[0].identity.floor != 0 &&
        store->options.mode != GOBLIN_MODE_CACHE) {
        report_in_store(check, GB_PROBLEM_CHECKPOINT_LOST);
    }
    for (uint32_t i = 0; i < store->segments.count && check->error == 0; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        if (!gb_store_drive(store, segment)->missing) {
            check_segment(check, segment);
        }
    }
}
