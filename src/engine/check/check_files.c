/* Checking structures: directories, identities, checkpoints, and the frames of segments. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/check/check_internal.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/disk/segment_reader.h"
#include "engine/format/format_pending.h"
#include "engine/format/format_state.h"
#include "engine/log/headers.h"
#include "engine/recovery/discards.h"
#include "engine/recovery/recover.h"
#include "engine/util/error_kinds.h"

static const struct goblin_slice no_key;

/* Whether `rc` is the error of a read, rather than a verdict on bytes that were read. If so, it has
 * been dealt with: as a finding about the place `about`, or by ending the check. */
static bool is_unread(struct gb_check *check, const struct gb_drive *drive, int64_t rc,
                      const struct gb_case *about)
{
    bool unread = gb_error_is_errno(rc) && rc != -ENODATA;
    if (unread && gb_check_is_bad_block(check, (unsigned)(drive - check->store->drives), (int)rc)) {
        struct gb_case block = *about;
        block.trouble = GB_TROUBLE_BAD_BLOCK;
        gb_check_found(check, &block, no_key);
    }
    return unread;
}

static void path_in(char *path, size_t len, const char *dir, const char *name)
{
    if (snprintf(path, len, "%s/%s", dir, name) >= (int)len) {
        path[0] = '\0'; /* longer than any path that could be opened */
    }
}

/* ---- directories --------------------------------------------------------------------------- */

struct listing {
    struct gb_check *check;
    const struct gb_drive *drive;
};

static int visit_name(void *arg, const char *name)
{
    static const char *const own[] = {"GOBLIN",      GB_CHECKPOINT_NAME, GB_BATCHES_NAME,
                                      GB_STATE_NAME, GB_PENDING_NAME,    "HEADS",
                                      "ORIGIN",      "lost+found"};
    const struct listing *listing = arg;
    struct gb_case about = {.trouble = GB_TROUBLE_STRANGER};
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++) {
        if (strcmp(name, own[i]) == 0) {
            return 0;
        }
    }
    uint32_t slot = 0;
    if (gb_drive_parse_segment_name(listing->drive, name, &slot)) {
        return 0;
    }
    if (strcmp(name, GB_CHECKPOINT_NAME GB_CHECKPOINT_NEW) == 0) {
        about.trouble = GB_TROUBLE_CHECKPOINT_HALF;
    }
    path_in(about.path, sizeof(about.path), listing->drive->dir, name);
    gb_check_found(listing->check, &about, no_key);
    return 0;
}

static int ignore_name(void *arg, const char *name)
{
    (void)arg;
    (void)name;
    return 0;
}

static void check_missing(struct gb_check *check, const struct gb_drive *drive)
{
    const struct gb_io *io = check->store->io;
    bool usable = io->ops->list(check->store->io, drive->dir, ignore_name, NULL) == 0;
    struct gb_case about = {
        .trouble = usable ? GB_TROUBLE_DRIVE_OUTSIDE : GB_TROUBLE_DRIVE_GONE,
        .slot = drive->identity.drive,
    };
    if (atomic_load(&drive->read_outage.error) < 0) {
        about.trouble = GB_TROUBLE_DRIVE_UNREADABLE;
    }
    (void)snprintf(about.path, sizeof(about.path), "%s", drive->dir);
    gb_check_found(check, &about, no_key);
}

/* ---- identities and checkpoints ------------------------------------------------------------ */

static void check_identity(struct gb_check *check, const struct gb_drive *drive)
{
    static const unsigned char zeros[GB_BLOCK];
    unsigned char blocks[2 * GB_BLOCK] = {0};
    struct gb_case about = {.trouble = GB_TROUBLE_IDENTITY};
    path_in(about.path, sizeof(about.path), drive->dir, "GOBLIN");
    int64_t n = gb_drive_read(drive, drive->identity_file, blocks, sizeof(blocks), 0, NULL);
    if (is_unread(check, drive, n, &about)) {
        return;
    }
    for (unsigned i = 0; i < 2; i++) {
        const unsigned char *block = blocks + (size_t)i * GB_BLOCK;
        struct gb_identity identity;
        /* One that was never written is as it should be; a store has had one epoch only then. */
        bool unwritten = drive->identity.epoch == 0 && memcmp(block, zeros, GB_BLOCK) == 0;
        if (!unwritten && gb_identity_decode(&identity, block) != 0) {
            about.offset = i * (uint64_t)GB_BLOCK;
            gb_check_found(check, &about, no_key);
        }
    }
}

/* Returns whether the drive has one. */
static bool check_checkpoint(struct gb_check *check, const struct gb_drive *drive)
{
    struct gb_case about = {.trouble = GB_TROUBLE_CHECKPOINT};
    int rc = gb_checkpoint_verify(check->store, drive, &about.offset);
    path_in(about.path, sizeof(about.path), drive->dir, GB_CHECKPOINT_NAME);
    if (rc < 0 && rc != -ENOENT && !is_unread(check, drive, rc, &about)) {
        gb_check_found(check, &about, no_key);
    }
    return rc != -ENOENT;
}

/* ---- segments ------------------------------------------------------------------------------ */

static struct gb_case case_in(const struct gb_check *check, const struct gb_segment *segment,
                              enum gb_trouble trouble, uint64_t offset)
{
    struct gb_case about = {
        .trouble = trouble,
        .slot = segment->slot,
        .generation = segment->generation,
        .offset = offset,
    };
    if (gb_segment_path(&check->store->segments, segment->slot, about.path, sizeof(about.path)) <
        0) {
        about.path[0] = '\0';
    }
    return about;
}

static void found_in(struct gb_check *check, const struct gb_segment *segment,
                     enum gb_trouble trouble, uint64_t offset)
{
    const struct gb_case about = case_in(check, segment, trouble, offset);
    gb_check_found(check, &about, no_key);
}

static bool is_unread_in(struct gb_check *check, const struct gb_segment *segment, int rc,
                         uint64_t offset)
{
    if (rc >= 0) {
        return false;
    }
    const struct gb_case about = case_in(check, segment, GB_TROUBLE_BAD_BLOCK, offset);
    return is_unread(check, gb_store_drive(check->store, segment), rc, &about);
}

static void check_length(struct gb_check *check, const struct gb_segment *segment)
{
    uint64_t bytes = 0;
    uint64_t whole = check->store->segments.segment_bytes;
    int rc = segment->file->io->ops->file_size(segment->file, &bytes);
    if (is_unread_in(check, segment, rc, 0)) {
        return;
    }
    if (bytes < whole) {
        bool sealed = segment->status == GB_SEGMENT_SEALED;
        found_in(check, segment, sealed ? GB_TROUBLE_SHORT : GB_TROUBLE_SHORT_FREE, bytes);
    } else if (bytes > whole) {
        found_in(check, segment, GB_TROUBLE_LONG, whole);
    }
}

/* What is wrong with one header, the other one and the state of the segment being known. */
static void judge_header(struct gb_check *check, const struct gb_segment *segment, unsigned number,
                         const struct gb_headers *headers)
{
    enum gb_copy copy = headers->copies[number];
    uint64_t at = gb_segment_header_at(check->store->segments.segment_bytes, number);
    bool left_by_crash = copy == GB_COPY_ZERO || copy == GB_COPY_TORN;
    if (headers->good && copy != GB_COPY_GOOD) {
        struct gb_case about =
            case_in(check, segment, left_by_crash ? GB_TROUBLE_HEADER_HALF : GB_TROUBLE_HEADER, at);
        about.what = copy == GB_COPY_UNREADABLE
                         ? "one of the segment's two headers could not be read"
                         : NULL;
        gb_check_found(check, &about, no_key);
    } else if (!headers->good && copy != GB_COPY_ZERO) {
        found_in(check, segment, GB_TROUBLE_HEADER_FREE, at);
    }
}

static void check_headers(struct gb_check *check, const struct gb_segment *segment)
{
    struct gb_headers headers;
    int rc = gb_headers_look(check->store, segment, &headers);
    if (rc < 0) {
        check->fault = rc;
    } else if (segment->status == GB_SEGMENT_LOST) {
        bool damaged = segment->doubt == GOBLIN_ECORRUPT;
        found_in(check, segment, damaged ? GB_TROUBLE_HEADERS : GB_TROUBLE_UNREADABLE, 0);
    } else {
        for (unsigned i = 0; i < GB_HEADER_COPIES; i++) {
            judge_header(check, segment, i, &headers);
        }
    }
}

struct census {
    struct gb_check *check;
    const struct gb_segment *segment;
    struct gb_segment_reader tape;
    bool sealed;
};

static void found_record(const struct census *census, enum gb_trouble trouble,
                         const struct gb_entry *entry)
{
    struct gb_check *check = census->check;
    struct gb_case about = case_in(check, census->segment, trouble, entry->place);
    about.record = entry->record;
    gb_check_found(check, &about, (struct goblin_slice){entry->key, entry->record.key_len});
}

static int judge_discard(void *arg, const struct gb_discard *discard)
{
    const struct census *census = arg;
    if (gb_discards_matters(census->check->store, discard)) {
        found_record(census, discard->torn ? GB_TROUBLE_TORN : GB_TROUBLE_DISCARDED,
                     &discard->entry);
    }
    return census->check->fault;
}

/* The record of a stream verifies though its extents may not: then the index has an older one. */
static int judge_scanned(void *arg, const struct gb_entry *entry)
{
    bool stream = entry->record.type == GB_RECORD_PUT && entry->record.extent_count > 0;
    return stream ? judge_discard(arg, &(struct gb_discard){*entry, true, true}) : 0;
}

/* A record of the summary against its own header. */
static int compare_record(void *arg, const struct gb_entry *entry)
{
    struct census *census = arg;
    if (!census->sealed || census->check->fault < 0) {
        return 1;
    }
    const unsigned char *bytes = NULL;
    struct gb_record record;
    uint32_t len = GB_RECORD_HEADER + entry->record.key_len;
    int rc = gb_segment_reader_at(&census->tape, entry->place, len, &bytes);
    if (rc == 0) {
        rc = gb_record_decode(&record, census->segment->salt, entry->place, bytes, len);
    }
    if (rc == 0 && record.sequence == entry->record.sequence && record.type == entry->record.type) {
        return 0;
    }
    if (!is_unread_in(census->check, census->segment, rc, entry->place)) {
        found_record(census, GB_TROUBLE_RECORD, entry);
    }
    return 0;
}

enum footer { FOOTER_NONE, FOOTER_GOOD, FOOTER_BAD };

/* None is zero, or that of an earlier generation, or one that cannot be told from that. */
static enum footer judge_footer(const unsigned char *block, const struct gb_segment *segment)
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

static void check_sealed(struct gb_check *check, struct census *census)
{
    const struct gb_segment *segment = census->segment;
    uint64_t at = check->store->segments.segment_bytes - GB_SEGMENT_FOOTER;
    const unsigned char *block = NULL;
    int rc = gb_segment_reader_at(&census->tape, at, GB_SEGMENT_FOOTER, &block);
    if (is_unread_in(check, segment, rc, at)) {
        return;
    }
    enum footer footer = rc < 0 ? FOOTER_BAD : judge_footer(block, segment);
    check->result->segments++;
    check->result->unsealed += footer == FOOTER_NONE;
    if (footer == FOOTER_BAD) {
        found_in(check, segment, GB_TROUBLE_FOOTER, at);
    }
    uint64_t used = 0;
    census->tape.discarded = footer == FOOTER_GOOD ? NULL : judge_discard;
    rc = gb_segment_reader_records(&census->tape,
                                   footer == FOOTER_GOOD ? compare_record : judge_scanned, census,
                                   &used, &census->sealed);
    if (check->fault < 0 || is_unread_in(check, segment, rc, used)) {
        return;
    }
    if (footer == FOOTER_GOOD && !census->sealed) {
        found_in(check, segment, census->tape.bad_block ? GB_TROUBLE_BAD_BLOCK : GB_TROUBLE_SUMMARY,
                 at);
    }
}

static void check_segment(struct gb_check *check, const struct gb_segment *segment)
{
    if (segment->gone) {
        found_in(check, segment, GB_TROUBLE_GONE, 0);
    }
    if (segment->file == NULL) {
        if (segment->doubt < 0) {
            found_in(check, segment, GB_TROUBLE_UNREADABLE, 0);
        }
        return; /* not made yet */
    }
    struct census census = {.check = check, .segment = segment};
    int rc = gb_segment_reader_open(&census.tape, &check->store->segments, segment);
    if (rc < 0) {
        check->fault = rc;
        return;
    }
    check_length(check, segment);
    check_headers(check, segment);
    if (segment->status == GB_SEGMENT_SEALED) {
        check_sealed(check, &census);
    }
    gb_segment_reader_close(&census.tape);
}

static void found_in_store(struct gb_check *check, enum gb_trouble trouble)
{
    struct gb_case about = {.trouble = trouble};
    (void)snprintf(about.path, sizeof(about.path), "%s", check->store->drives[0].dir);
    gb_check_found(check, &about, no_key);
}

void gb_check_files(struct gb_check *check)
{
    struct goblin *store = check->store;
    if (store->state.copied) {
        found_in_store(check, GB_TROUBLE_COPIED);
    }
    if (store->state.restoring) {
        found_in_store(check, GB_TROUBLE_RESTORING);
    }
    bool has_checkpoint = false;
    for (unsigned i = 0; i < store->drive_count && check->fault == 0; i++) {
        struct listing listing = {.check = check, .drive = &store->drives[i]};
        if (store->drives[i].missing) {
            check_missing(check, &store->drives[i]);
            continue;
        }
        (void)store->io->ops->list(store->io, store->drives[i].dir, visit_name, &listing);
        check_identity(check, &store->drives[i]);
        has_checkpoint |= check_checkpoint(check, &store->drives[i]);
    }
    if (check->fault == 0 && !has_checkpoint && store->drives[0].identity.floor != 0 &&
        store->options.mode == GOBLIN_MODE_STORE) {
        found_in_store(check, GB_TROUBLE_CHECKPOINT_LOST);
    }
    for (uint32_t i = 0; i < store->segments.count && check->fault == 0; i++) {
        const struct gb_segment *segment = &store->segments.table[i];
        if (!gb_store_drive(store, segment)->missing) {
            check_segment(check, segment);
        }
    }
}
