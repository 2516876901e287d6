/*
 * Restores the records that were still buffered when the process was killed. Each write buffer has
 * a copy in the file BLOCKS, its *shadow block*. A table at the start of BLOCKS shows where in
 * which *segment*, or file of the log, each one belongs. An open takes three steps:
 *
 * 1. gb_completion_load reads each shadow block into a range of its segment's *overlay*: bytes in
 * memory that reads see in place of those in the file. Only records with correct checksums are
 * kept.
 *
 * 2. After recovery has succeeded, gb_completion_write writes the overlays to the segments and
 * syncs them.
 *
 * 3. gb_completion_discard_shadows empties BLOCKS.
 *
 * Nothing is written before step 2, because until then the open may be refused, and BLOCKS may hold
 * the only copy of acknowledged changes. completion.h has the invariants.
 */
#include "engine/recovery/completion.h"

#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/memory/budget.h"
#include "engine/disk/drive_files.h"
#include "engine/disk/drive_read.h"
#include "engine/disk/segment_reader.h"
#include "engine/io/iomem.h"

static const unsigned char empty_table[GB_BLOCK];

/* ---- loading -------------------------------------------------------------------------------- */

/* The file BLOCKS of one drive. */
struct shadow_file {
    struct goblin *store;
    const struct gb_drive *drive;
    struct gb_file *file;
};

/* Returns the bytes that were read, 0 for a bad block, or an error. */
static int64_t read_source(const struct shadow_file *source, void *to, size_t len,
                           uint64_t position)
{
    bool bad_block = false;
    int64_t n = gb_drive_read(source->drive, source->file, to, len, position, &bad_block);
    if (n < 0 && bad_block) {
        gb_counters_add_shared(&source->store->counters, GB_COUNT_damage_at_open, 1);
        source->store->pending.blocks.read_error = (int)n;
        gb_store_log(source->store, GOBLIN_LOG_WARN,
                     "%s/" GB_BLOCKS_NAME
                     " cannot be read (%s): changes made just before a crash may be lost",
                     source->drive->dir, goblin_strerror((int)n));
        return 0;
    }
    return n;
}

/* Adds the shadow block to the overlay of its segment, without the segment's header. */
static int load_shadow(const struct shadow_file *source, const struct gb_shadow_entry *entry)
{
    struct gb_segments *segments = &source->store->segments;
    struct gb_segment *segment =
        entry->slot < segments->count ? &segments->table[entry->slot] : NULL;
    /* Ignore a shadow block whose segment has been freed or reused since. During recovery, a
     * segment that holds records has the status SEALED, even if it was not finished. The *salt* is
     * a random number in the segment's header that changes whenever the file is reused. */
    if (segment == NULL || segment->status != GB_SEGMENT_SEALED || segment->salt != entry->salt) {
        return 0;
    }
    uint64_t skipped = gb_max(entry->offset, entry->first_record) - entry->offset;
    struct gb_segment_overlay *range = malloc(sizeof(*range) + entry->len - skipped);
    int64_t n = range != NULL ? read_source(source, range->bytes, entry->len - skipped,
                                            entry->position + skipped)
                              : -ENOMEM;
    if (n <= 0) {
        free(range);
        return (int)n;
    }
    struct gb_segment_overlay **at = &segment->overlay;
    while (*at != NULL && (*at)->offset < entry->offset + skipped) {
        at = &(*at)->next;
    }
    *range =
        (struct gb_segment_overlay){*at, entry->offset + skipped, (uint64_t)n, entry->first_record};
    *at = range;
    return 0;
}

/* Loads the shadow blocks that the table at the start of the drive's file BLOCKS describes. Returns
 * 1 if that table is not empty, 0 if it is, or an error. */
static int load_shadows(struct goblin *store, const struct gb_drive *drive)
{
    struct shadow_file source = {.store = store, .drive = drive};
    int rc = gb_drive_open_named(drive, GB_BLOCKS_NAME, GB_OPEN_READ_ONLY, &source.file);
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    unsigned char table[GB_BLOCK] = {};
    int64_t n = read_source(&source, table, sizeof(table), 0);
    rc = n < 0 ? (int)n : 0;
    for (int64_t at = 0; rc == 0 && at + GB_SHADOW_ENTRY <= n; at += GB_SHADOW_ENTRY) {
        struct gb_shadow_entry entry;
        if (gb_shadow_entry_decode(&entry, table + at, store->segments.segment_bytes)) {
            rc = load_shadow(&source, &entry);
        }
    }
    /* An *ordered change* is a numbered batch that recovery accepts only if it has the one before.
     * The table also holds the first and last number of those that were saved (log/saved_order.h).
     * A kill cannot have lost them, so recovery treats a missing one as damaged, and still accepts
     * its successors. A power loss can lose them, so the numbers are used only if the system has
     * not restarted since the first was saved. */
    const uint64_t first_saved = gb_load_le64(table + GB_SAVED_FIRST_AT);
    if (n == GB_BLOCK && first_saved != 0 && first_saved >= drive->boot.first_sequence &&
        store->pending.blocks.read_error == 0) {
        store->pending.blocks.old_first_saved = first_saved;
        store->pending.blocks.old_last_saved = gb_load_le64(table + GB_SAVED_LAST_AT);
    }
    store->io->ops->file_close(source.file);
    if (rc < 0) {
        return rc;
    }
    return n == 0 || memcmp(table, empty_table, sizeof(table)) != 0;
}

/* Cuts the range before its first record that does not verify. */
static int cut_range(struct gb_segment_reader *reader, struct gb_segment_overlay *range)
{
    /* The length in a torn entry may reach into the next range, which would hide those bytes. */
    if (range->next != NULL) {
        range->len = gb_min(range->len, range->next->offset - range->offset);
    }
    gb_segment_reader_invalidate(reader);
    uint64_t end = range->first_record;
    int rc = 0;
    while (rc == 0 && end < range->offset + range->len) {
        rc = gb_segment_reader_verify(reader, &end);
    }
    range->len = gb_min(range->len, end - gb_min(end, range->offset));
    return rc == GOBLIN_ECORRUPT || rc == -ENODATA || reader->bad_block ? 0 : rc;
}

/* Keeps only the verified records of the segment's overlay. A segment with a *footer*, which is
 * written after all its records are on disk, needs no overlay at all. Returns 0 or an error. */
static int verify_overlay(struct goblin *store, struct gb_segment *segment)
{
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open_narrow(&reader, &store->segments, segment);
    /* Drop the cached pages. As in the replay of the log, only bytes on the device count. */
    (void)store->io->ops->file_advise_away(segment->file);
    if (rc >= 0) {
        rc = gb_segment_reader_has_footer(&reader);
    }
    if (rc > 0) {
        gb_segment_overlay_free(&segment->overlay);
    }
    for (struct gb_segment_overlay *range = segment->overlay; rc == 0 && range != NULL;
         range = range->next) {
        rc = cut_range(&reader, range);
    }
    gb_segment_reader_close(&reader);
    return rc < 0 ? rc : 0;
}

/* ---- writing -------------------------------------------------------------------------------- */

/* Makes the segment's file hold the range, and keeps the other bytes of its last page. Returns 0 or
 * an error, which is -EROFS if a read-only store would have to write. */
static int merge_range(struct goblin *store, const struct gb_segment *segment,
                       const struct gb_segment_overlay *range)
{
    const struct gb_io_ops *ops = store->io->ops;
    uint64_t from = gb_align_down(range->offset, GB_BLOCK);
    uint64_t len = gb_align_up(range->offset + range->len, GB_BLOCK) - from;
    GB_ASSERT(from >= GB_SEGMENT_HEADER &&
              from + len <= store->segments.segment_bytes - GB_SEGMENT_TRAILER);
    const struct gb_iomem_buffer pages = gb_iomem_alloc(len);
    if (pages.data == NULL) {
        return -ENOMEM;
    }
    memset(pages.data, 0, len);
    unsigned char *bytes = pages.data + (range->offset - from);
    int64_t n = ops->file_read(segment->file, pages.data, len, from);
    gb_store_count_read(store, len);
    bool differs = n >= 0 && memcmp(bytes, range->bytes, range->len) != 0;
    if (differs && store->options.read_only) {
        n = -EROFS;
    } else if (differs) {
        memcpy(bytes, range->bytes, range->len);
        n = ops->file_write(segment->file, pages.data, len, from);
        gb_store_count_write(store, len, n);
    }
    free(pages.allocation);
    return n < 0 ? (int)n : 0;
}

/* Writes the overlay to the segment's file, and frees it. Returns 0 or an error. After an error the
 * overlay stays in memory, and is charged to the memory budget. The file may then lack those bytes,
 * so `written`, the offset up to which gets trust the file, is lowered to the overlay's start. */
static int merge_overlay(struct goblin *store, struct gb_segment *segment)
{
    int rc = 0;
    for (const struct gb_segment_overlay *range = segment->overlay; rc == 0 && range != NULL;
         range = range->next) {
        rc = range->len > 0 ? merge_range(store, segment, range) : 0;
    }
    if (rc == 0 && !store->options.read_only) {
        rc = store->io->ops->file_sync(segment->file);
        gb_store_count_sync(store);
    }
    if (rc == 0) {
        gb_segment_overlay_free(&segment->overlay);
    }
    for (const struct gb_segment_overlay *range = segment->overlay; range != NULL;
         range = range->next) {
        atomic_store(&segment->written, gb_min(atomic_load(&segment->written), range->offset));
        gb_budget_charge(store, GB_ACCOUNT_OTHER, range->len);
    }
    return rc;
}

/* Empties the table of the drive's file BLOCKS. That is necessary because a reopened segment
 * (resume.c) may get other records at the offsets of an old shadow block. */
static int empty_file(struct goblin *store, const struct gb_drive *drive)
{
    const struct gb_io_ops *ops = store->io->ops;
    struct gb_file *file = NULL;
    int rc = gb_drive_open_named(drive, GB_BLOCKS_NAME, 0, &file);
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    /* On a full copy-on-write file system, even overwriting the table can fail for lack of space.
     * Truncating the file still works there, and also removes the table. */
    if (ops->file_write(file, empty_table, sizeof(empty_table), 0) < 0) {
        rc = ops->file_truncate(file, 0);
    }
    if (rc >= 0) {
        rc = ops->file_sync(file);
    }
    gb_store_count_sync(store);
    ops->file_close(file);
    return rc;
}

/* Makes the drive's file BLOCKS and its directory entry durable, if the file exists. */
static int sync_file(struct goblin *store, const struct gb_drive *drive)
{
    struct gb_file *file = NULL;
    int rc = gb_drive_open_named(drive, GB_BLOCKS_NAME, 0, &file);
    if (rc < 0) {
        return rc == -ENOENT ? 0 : rc;
    }
    rc = store->io->ops->file_sync(file);
    gb_store_count_sync(store);
    store->io->ops->file_close(file);
    if (rc < 0) {
        return rc;
    }
    return store->io->ops->sync_dir(store->io, drive->dir);
}

/* Keeps the file BLOCKS unchanged for this run, because the next open needs its records again. */
static void retain_file(struct goblin *store, int error)
{
    store->pending.blocks.is_retained = true;
    gb_store_log(store, GOBLIN_LOG_WARN,
                 "the last changes before the crash could not be written (%s): they stay in "
                 "the file " GB_BLOCKS_NAME ", and new changes are slower until the next start",
                 goblin_strerror(error));
}

/* Returns 0, or the error of a segment that keeps its overlay. */
static int merge_overlays(struct goblin *store)
{
    int error = 0;
    for (uint32_t i = 0; i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        int rc = segment->overlay != NULL ? merge_overlay(store, segment) : 0;
        error = rc < 0 ? rc : error;
    }
    return error;
}

/* ---- the three steps ------------------------------------------------------------------------ */

int gb_completion_load(struct goblin *store)
{
    for (unsigned i = 0; i < store->drive_count; i++) {
        int rc = store->drives[i].missing ? 0 : load_shadows(store, &store->drives[i]);
        if (rc < 0) {
            return rc;
        }
        if (rc > 0) {
            store->pending.blocks.has_old_shadows = true;
        }
    }
    for (uint32_t i = 0; i < store->segments.count; i++) {
        struct gb_segment *segment = &store->segments.table[i];
        int rc = segment->overlay != NULL ? verify_overlay(store, segment) : 0;
        if (rc < 0) {
            return rc;
        }
    }
    if (store->options.read_only) {
        (void)merge_overlays(store); /* only frees the overlays that the files already hold */
    }
    return 0;
}

int gb_completion_write(struct goblin *store)
{
    GB_ASSERT(!store->options.read_only);
    int rc = merge_overlays(store);
    if (rc == 0) {
        return 0;
    }
    retain_file(store, rc);
    /* From now on the store counts the shadow blocks' records as durable, and lists them in
     * checkpoints (saved copies of the index). So BLOCKS must survive a power loss too. */
    rc = 0;
    for (unsigned i = 0; rc == 0 && i < store->drive_count; i++) {
        rc = store->drives[i].missing ? 0 : sync_file(store, &store->drives[i]);
    }
    return rc;
}

void gb_completion_discard_shadows(struct goblin *store)
{
    const struct gb_blocks_file *blocks = &store->pending.blocks;
    if (!blocks->has_old_shadows || blocks->is_retained) {
        return;
    }
    int rc = 0;
    for (unsigned i = 0; rc == 0 && i < store->drive_count; i++) {
        rc = store->drives[i].missing ? 0 : empty_file(store, &store->drives[i]);
    }
    if (rc < 0) {
        retain_file(store, rc);
    }
}
