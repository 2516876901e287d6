/*
 * Repairs the findings of a check; check_internal.h describes each kind of problem. The store is
 * open for writing and has no background threads. Tombstones for damaged objects are written first,
 * so that no older value reappears, whichever records a later scan finds. The files are repaired
 * afterwards.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include <goblin/backup.h>

#include "base/assert.h"
#include "engine/check/check_internal.h"
#include "engine/log/headers.h"

/* ---- single repairs ------------------------------------------------------------------------- */

/* Writes `len` bytes at any offset of a segment, and syncs the file. Reads, changes and writes
 * whole blocks, as direct I/O requires. Returns 0 or an error. */
static int patch_segment(const struct gb_segment *segment, uint64_t offset,
                         const unsigned char *bytes, size_t len)
{
    void *block = NULL;
    if (posix_memalign(&block, GB_BLOCK, GB_BLOCK) != 0) {
        return -ENOMEM;
    }
    const struct gb_io_ops *ops = segment->file->io->ops;
    int rc = 0;
    while (rc >= 0 && len > 0) {
        uint64_t at = gb_align_down(offset, GB_BLOCK);
        size_t n = gb_min(len, at + GB_BLOCK - offset);
        int64_t moved = ops->file_read(segment->file, block, GB_BLOCK, at);
        if (moved >= 0) {
            memcpy((unsigned char *)block + (offset - at), bytes, n);
            moved = ops->file_write(segment->file, block, GB_BLOCK, at);
        }
        rc = moved < 0 ? (int)moved : 0;
        offset += n;
        bytes += n;
        len -= n;
    }
    if (rc >= 0) {
        rc = ops->file_sync(segment->file);
    }
    free(block);
    return rc;
}

static int wipe_block(const struct gb_segment *segment, uint64_t offset)
{
    static const unsigned char zeros[GB_BLOCK];
    return patch_segment(segment, offset, zeros, GB_BLOCK);
}

/* Rewrites a record's header and key from the summary entry that the finding holds. */
static int rewrite_record(const struct gb_segment *segment, const struct gb_finding *finding)
{
    unsigned char bytes[GB_RECORD_HEADER + GOBLIN_KEY_MAX];
    gb_record_encode(&finding->record, finding->key, segment->salt, finding->offset, bytes);
    return patch_segment(segment, finding->offset, bytes, GB_RECORD_HEADER + finding->key_len);
}

/* Returns whether the finding still applies to the segment. The writable open may have freed or
 * reused the segment since the check. */
static bool still_applies(const struct gb_segment *segment, const struct gb_finding *finding)
{
    switch (finding->problem) {
    case GB_PROBLEM_SHORT_FREE:
    case GB_PROBLEM_HEADER_FREE:
    case GB_PROBLEM_UNREADABLE:
    case GB_PROBLEM_HEADERS: /* a cache frees such a segment during the open */
        return segment->status == GB_SEGMENT_FREE || gb_segment_is_out_of_use(segment);
    case GB_PROBLEM_LONG:
        return true;
    default:
        return segment->status == GB_SEGMENT_SEALED && segment->generation == finding->generation;
    }
}

/* Rewrites one of a segment's two headers. The open has already done so, if it could. */
static int rewrite_header(struct goblin *store, const struct gb_segment *segment,
                          const struct gb_finding *finding)
{
    int rc = gb_headers_write(store, segment, finding->offset == 0 ? 0 : 1);
    if (rc < 0) {
        return rc;
    }
    return store->io->ops->file_sync(segment->file);
}

/* Repairs a finding in a segment file. Returns 0, also if there is nothing to do, or an error. */
static int repair_segment(struct goblin *store, const struct gb_finding *finding)
{
    struct gb_segment *segment = &store->segments.table[finding->slot];
    if (segment->file == NULL || !still_applies(segment, finding)) {
        bool headers =
            finding->problem == GB_PROBLEM_HEADERS || finding->problem == GB_PROBLEM_UNREADABLE;
        bool lost = headers && gb_segment_is_out_of_use(segment);
        return lost ? -EIO : 0; /* otherwise the segment has been rewritten meanwhile */
    }
    const struct gb_io_ops *ops = store->io->ops;
    int rc = 0;
    switch (finding->problem) {
    case GB_PROBLEM_SHORT:
    case GB_PROBLEM_SHORT_FREE:
        rc = ops->file_allocate(segment->file, store->segments.segment_bytes);
        if (rc < 0) {
            return rc;
        }
        return ops->file_sync(segment->file);
    case GB_PROBLEM_LONG:
        rc = ops->file_truncate(segment->file, store->segments.segment_bytes);
        if (rc < 0) {
            return rc;
        }
        return ops->file_sync(segment->file);
    case GB_PROBLEM_HEADER:
    case GB_PROBLEM_HEADER_EMPTY:
        return rewrite_header(store, segment, finding);
    case GB_PROBLEM_HEADER_FREE:
    case GB_PROBLEM_UNREADABLE:
    case GB_PROBLEM_HEADERS: /* the open has made sure that its contents stay lost */
        return gb_headers_wipe(store, segment);
    case GB_PROBLEM_FOOTER:
    case GB_PROBLEM_SUMMARY:
        /* Without a footer, the segment's records are found by scanning it. */
        return wipe_block(segment, store->segments.segment_bytes - GB_SEGMENT_FOOTER);
    case GB_PROBLEM_RECORD:
        return rewrite_record(segment, finding);
    case GB_PROBLEM_DISCARDED:
    case GB_PROBLEM_TORN:
        /* Erase its magic. */
        return patch_segment(segment, finding->offset, (const unsigned char[8]){}, 8);
    case GB_PROBLEM_DRIVE_MISSING:
    case GB_PROBLEM_DRIVE_STALE:
    case GB_PROBLEM_COPIED:
    case GB_PROBLEM_RESTORING:
    case GB_PROBLEM_FOREIGN_FILE:
    case GB_PROBLEM_SUPERBLOCK:
    case GB_PROBLEM_CHECKPOINT:
    case GB_PROBLEM_CHECKPOINT_PARTIAL:
    case GB_PROBLEM_CHECKPOINT_LOST:
    case GB_PROBLEM_DRIVE_UNREADABLE:
    case GB_PROBLEM_BAD_BLOCK:
    case GB_PROBLEM_EMPTIED: /* opening and closing the store repairs this */
    case GB_PROBLEM_OBJECT_UNREADABLE:
    case GB_PROBLEM_OBJECT:
    default:
        return 0;
    }
}

/* Deletes a damaged object with a synced tombstone, unless the key has another value by now. */
static int remove_object(struct goblin *store, const struct gb_finding *finding)
{
    const struct goblin_slice key = {finding->key, finding->key_len};
    const struct goblin_put_options options = {
        .condition = GOBLIN_IF_VERSION,
        .if_version = finding->version,
        .durability = GOBLIN_DURABILITY_SYNCED,
    };
    int rc = goblin_delete(store, key, &options);
    return rc < 0 ? rc : 0;
}

/* Returns whether a repair can resolve the finding. */
static bool has_remedy(const struct gb_check *check, const struct gb_finding *finding)
{
    switch (finding->problem) {
    /* The open has added the drive again, if the caller confirmed that with readd_drives. */
    case GB_PROBLEM_DRIVE_STALE:
        return !check->store->drives[finding->slot].missing;
    case GB_PROBLEM_DRIVE_MISSING:
    case GB_PROBLEM_FOREIGN_FILE:
    case GB_PROBLEM_DRIVE_UNREADABLE:
    case GB_PROBLEM_BAD_BLOCK:
    case GB_PROBLEM_OBJECT_UNREADABLE:
        return false;
    /* Opening and closing the store repair the next four. The open begins a new epoch, which
     * rewrites both superblock copies. The close writes a new checkpoint, under the same temporary
     * name as the unfinished one. */
    case GB_PROBLEM_SUPERBLOCK:
    case GB_PROBLEM_CHECKPOINT:
    case GB_PROBLEM_CHECKPOINT_PARTIAL:
    case GB_PROBLEM_CHECKPOINT_LOST:
    /* repair_finding repairs the rest, except GB_PROBLEM_EMPTIED, which opening and closing
     * repair. */
    case GB_PROBLEM_SHORT:
    case GB_PROBLEM_SHORT_FREE:
    case GB_PROBLEM_LONG:
    case GB_PROBLEM_HEADER:
    case GB_PROBLEM_HEADER_EMPTY:
    case GB_PROBLEM_HEADER_FREE:
    case GB_PROBLEM_HEADERS:
    case GB_PROBLEM_UNREADABLE:
    case GB_PROBLEM_EMPTIED:
    case GB_PROBLEM_FOOTER:
    case GB_PROBLEM_SUMMARY:
    case GB_PROBLEM_RECORD:
    case GB_PROBLEM_DISCARDED:
    case GB_PROBLEM_TORN:
    case GB_PROBLEM_COPIED:
    case GB_PROBLEM_RESTORING:
    case GB_PROBLEM_OBJECT:
    default:
        return true;
    }
}

/* ---- repairing all findings ----------------------------------------------------------------- */

/* Removes a corrupt or unfinished checkpoint file. The close may not write a checkpoint to this
 * drive, in which case the file would remain. */
static int remove_checkpoint(struct goblin *store, const struct gb_finding *finding)
{
    int rc = store->io->ops->unlink(store->io, finding->path);
    return rc == -ENOENT ? 0 : rc;
}

static void repair_finding(struct gb_check *check, const struct gb_finding *finding)
{
    struct goblin *store = check->store;
    int rc = 0;
    if (finding->problem == GB_PROBLEM_CHECKPOINT_PARTIAL ||
        finding->problem == GB_PROBLEM_CHECKPOINT) {
        rc = remove_checkpoint(store, finding);
    } else if (finding->problem == GB_PROBLEM_COPIED) {
        store->state.copied = false;
        /* Keep the store marked as open, and sync the write. */
        rc = gb_state_write(store->drives, store->drive_count, &store->state, true, true);
    } else if (finding->problem == GB_PROBLEM_RESTORING) {
        rc = goblin_mark_restoring(store, false);
    } else if (finding->problem == GB_PROBLEM_OBJECT) {
        rc = remove_object(store, finding);
        if (rc >= 0) {
            check->result->removed++;
        }
    } else {
        rc = repair_segment(store, finding);
    }
    gb_check_report_repair(check, finding, has_remedy(check, finding) && rc >= 0, rc < 0 ? rc : 0);
}

void gb_check_repair(struct gb_check *check)
{
    GB_DEV_ASSERT(!check->store->options.read_only && !check->store->cleaner.running);
    /* The first pass removes damaged objects, and the second repairs everything else. */
    for (unsigned pass = 0; pass < 2; pass++) {
        for (const struct gb_finding *finding = check->first; finding != NULL;
             finding = finding->next) {
            if ((finding->problem == GB_PROBLEM_OBJECT) == (pass == 0)) {
                repair_finding(check, finding);
            }
        }
    }
}
