/*
 * Rescues the records of write blocks whose write failed.
 *
 * Problem: The index already points to the records in a failed block, and their writers may have
 * been acknowledged. The block may hold the only copy of them.
 *
 * Method: The block's data moves to the lane's rescue list, and its segment is abandoned. The next
 * time no append is open, the records that are still current are appended again, to another
 * segment. That needs a free segment, and a read if a record started in the preceding block. If
 * either fails, the block is written to its original place again. If that fails too, the block
 * stays on the list for the next attempt, so a temporary error loses nothing.
 *
 * A record may be obsolete only because of a batch that a crash could still undo. It is then needed
 * only if the batch is undone, which nothing at the end of the log can express: recovery would
 * apply a copy after the batch's delete, and a tombstone even without the batch. In its original
 * place it is right in both cases. So the block is also written there again. That place has just
 * failed, so the rescue still handles all records as usual, except those of deleted keys.
 *
 * Invariants: The list is sorted by serial. Reads are served from a failed block until it is
 * rescued, and afterwards for as long as earlier requests may still use its old place. No caller is
 * told that a block is durable while that block or an earlier one awaits rescue.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"
#include "engine/log/batch_deletes.h"
#include "engine/log/batches.h"
#include "engine/log/headers.h"
#include "engine/log/lane_internal.h"
#include "engine/log/refresh.h"
#include "engine/log/shadows.h"
#include "engine/log/write_through.h"

/* ---- the rescue list ------------------------------------------------------------------------ */

void gb_lane_detach(struct gb_lane *lane, struct gb_write_block *block)
{
    gb_shadows_release(lane, block);
    if (!lane->store->options.lose_writes_on_kill) {
        /* This keeps the shadow block until its records are written elsewhere. */
        gb_write_through_begin(lane);
    }
    if (block == lane->current) {
        lane->position = block->offset + gb_align_up(block->fill, GB_BLOCK);
        lane->current = NULL;
    }
    struct gb_rescue *rescue = lane->spare_rescue;
    lane->spare_rescue = NULL;
    if (rescue == NULL) {
        rescue = malloc(sizeof(*rescue));
    }
    if (rescue == NULL) {
        /* Without a list element the bytes are lost. Callers that wait for them must get an
         * error. */
        lane->lost_serial = gb_max(lane->lost_serial, block->serial);
        block->state = GB_WRITE_FREE;
        return;
    }
    *rescue = (struct gb_rescue){
        .data = block->data,
        .segment = block->segment,
        .offset = block->offset,
        .fill = block->fill,
        .serial = block->serial,
        .spills_from = block->spills_from,
        .first_record = block->first_record,
    };
    /* Keep the list sorted by serial. */
    struct gb_rescue **at = &lane->rescues;
    while (*at != NULL && (*at)->serial < rescue->serial) {
        at = &(*at)->next;
    }
    rescue->next = *at;
    *at = rescue;
    block->data = NULL;
    block->state = GB_WRITE_FREE;
}

void gb_lane_rescue_fini(struct gb_lane *lane)
{
    while (lane->rescues != NULL) {
        struct gb_rescue *next = lane->rescues->next;
        gb_slabs_give(lane->store, lane->rescues->data);
        free(lane->rescues);
        lane->rescues = next;
    }
    free(lane->spare_rescue);
    lane->spare_rescue = NULL;
}

bool gb_lane_rescue_pending(const struct gb_lane *lane, uint64_t serial)
{
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        if (!rescue->done && rescue->serial <= serial) {
            return true;
        }
    }
    return false;
}

/* ---- appending records again ---------------------------------------------------------------- */

/* Updates the record of `append` to its key's current state and gives it a new sequence. For a PUT,
 * also points the item at the new place. Returns false if the record is obsolete. The caller holds
 * the bucket's lock. */
static bool refresh_record(struct gb_lane *lane, struct gb_append *append, struct gb_item *item)
{
    struct goblin *store = lane->store;
    struct gb_record *record = &append->record;
    if (record->type != GB_RECORD_PUT) {
        bool current = gb_refresh_record(record, item);
        record->sequence = current ? gb_store_next_sequence(store) : record->sequence;
        return current;
    }
    if (item == NULL ||
        atomic_load_explicit(&item->sequence, memory_order_relaxed) != record->sequence) {
        return false;
    }
    uint64_t place = gb_place(lane->segment->slot, append->layout.payload_offset);
    gb_store_move_locked(store, item, place, record);
    return true;
}

/* Returns whether an obsolete batch member may become current again, because a later batch replaced
 * it and a crash could undo that batch. Such a member is appended unchanged, with its old sequence,
 * so that it still precedes its replacement. */
static bool may_become_current(const struct goblin *store, const struct gb_record *record,
                               const struct gb_item *item)
{
    return gb_record_is_member(record) && item != NULL &&
           gb_batches_may_undo(&store->batches,
                               atomic_load_explicit(&item->sequence, memory_order_relaxed));
}

/* The copy of a replaced member will follow its replacement in the log. The replacement must then
 * not be dropped without a tombstone, even from the lane's oldest segment. */
static void note_copy_behind(struct goblin *store, const struct gb_item *replacement)
{
    if (!gb_item_ram_only(replacement)) {
        struct gb_segment *segment =
            gb_segment_at(&store->segments, atomic_load(&replacement->place));
        atomic_store(&segment->writing.overrides_later, true);
    }
}

/* Returns whether a later batch has deleted the record's absent key, and a crash could undo that. A
 * tombstone in the record's place would then keep a part of the batch. */
static bool is_deleted_by_batch(struct gb_lane *lane, const struct gb_record *record,
                                const unsigned char *key)
{
    if (record->type == GB_RECORD_DELETE || gb_record_is_member(record)) {
        return false;
    }
    const enum gb_tombstone tombstone =
        gb_batch_deletes_check(lane, (struct goblin_slice){key, record->key_len}, record->sequence);
    /* If the lane has forgotten its deletes, the key has one unless it can have left without. */
    return tombstone == GB_TOMBSTONE_UNNEEDED ||
           (tombstone == GB_TOMBSTONE_AFTER_SYNC && !atomic_load(&lane->store->log_has_unindexed));
}

/* The change that a batch, which a crash could undo, may have made to a record's key. */
enum later_change {
    UNCHANGED,
    REPLACED, /* a plain put or a move looks the same while any batch is unsettled */
    DELETED,
};

static enum later_change find_later_change(struct gb_lane *lane, const struct gb_record *record,
                                           const unsigned char *key)
{
    if (record->key_len == 0) {
        return UNCHANGED;
    }
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(lane->store, key, record->key_len, &lookup);
    const bool is_present = item != NULL;
    const uint64_t current = is_present ? atomic_load(&item->sequence) : 0;
    gb_catalog_unlock(&lookup);
    if (is_present) {
        const bool may_undo = gb_batches_may_undo(&lane->store->batches, current);
        return current > record->sequence && may_undo ? REPLACED : UNCHANGED;
    }
    const uint64_t batch =
        gb_batch_deletes_latest(lane, (struct goblin_slice){key, record->key_len});
    /* A batch's own delete does not count: its sequence is at least the batch's number. */
    return batch > record->sequence ? DELETED : UNCHANGED;
}

/* The result of appending a record again. */
enum rescue_outcome {
    APPENDED,
    OUTDATED,    /* not appended: its key has a newer record */
    NOT_INDEXED, /* not appended: its key is not in the index, or its value is in RAM only */
};

/* The progress of a block's rescue, and buffers for the record that is being appended again. */
struct salvage {
    struct gb_rescue *rescue;
    bool tried_in_place; /* the block's write was repeated at its original place */
    bool is_in_place;    /* and that succeeded */
    int64_t records;     /* records processed so far that the segment still counts */
    /* The payload's marked units, which stay marked in the copy. */
    struct gb_damaged_units damaged;
    unsigned char head[GB_RECORD_HEADER + GOBLIN_KEY_MAX];
    unsigned char payload[];
};

/* Appends a copy of the record, and commits it only if the index shows that it is still needed.
 * Returns an enum rescue_outcome or an error. */
static int append_if_current(struct gb_lane *lane, const struct gb_record *record,
                             const struct salvage *salvage)
{
    GB_DEV_ASSERT(record->type != GB_RECORD_SUMMARY && record->type != GB_RECORD_EXTENT);
    const unsigned char *key = salvage->head + GB_RECORD_HEADER;
    uint64_t len = gb_record_inline_len(record);
    struct gb_append append = {
        .record = *record,
        .key = key,
        .parts = {salvage->payload},
        .part_len = {len},
        .damaged = &salvage->damaged,
        .priority = GB_PRIORITY_MOVE,
    };
    int rc = gb_lane_begin(lane, &append);
    if (rc < 0) {
        return rc;
    }
    /* A CLEAR keeps its sequence, so that it clears nothing newer. */
    enum rescue_outcome outcome = APPENDED;
    if (record->key_len > 0) {
        struct gb_lookup lookup;
        struct gb_item *item = gb_catalog_lock(lane->store, key, record->key_len, &lookup);
        if (item == NULL && is_deleted_by_batch(lane, record, key)) {
            outcome = OUTDATED;
        } else if (item != NULL && gb_item_ram_only(item) && record->type == GB_RECORD_PUT) {
            outcome = NOT_INDEXED; /* an unchanged copy would outlast the tombstone that hides it */
        } else if (refresh_record(lane, &append, item)) {
            outcome = APPENDED;
        } else if (may_become_current(lane->store, record, item)) {
            note_copy_behind(lane->store, item);
        } else {
            outcome = item != NULL ? OUTDATED : NOT_INDEXED;
        }
        gb_catalog_unlock(&lookup);
    }
    if (outcome == APPENDED) {
        (void)gb_lane_commit(lane, &append, append.record.sequence);
    } else {
        gb_lane_cancel(lane, &append);
    }
    return (int)outcome;
}

/* Appends a record again if it is needed. If its key has left the index, possibly without a
 * tombstone, appends a tombstone in its place; otherwise recovery could revive an older record of
 * the key. The tombstone also keeps the record's batch complete. Returns 0 or an error. */
static int append_record_or_tombstone(struct gb_lane *lane, struct gb_record *record,
                                      const struct salvage *salvage)
{
    gb_batches_strip_membership(lane->store, record);
    if (record->type == GB_RECORD_STANDIN && !gb_record_is_member(record)) {
        return 0;
    }
    int rc = append_if_current(lane, record, salvage);
    if (rc == NOT_INDEXED &&
        (gb_record_is_member(record) ||
         atomic_load_explicit(&lane->store->log_has_unindexed, memory_order_relaxed))) {
        struct gb_record tombstone = *record;
        tombstone.type = GB_RECORD_DELETE;
        (void)gb_refresh_record(&tombstone, NULL);
        rc = append_if_current(lane, &tombstone, salvage);
    }
    return rc < 0 ? rc : 0;
}

/* Finds the byte at `offset` of the segment in a failed block or a write block. Returns its address
 * and sets *count to the bytes available from there, or returns NULL. */
static const unsigned char *find_buffered_bytes(const struct gb_lane *lane,
                                                const struct gb_segment *segment, uint64_t offset,
                                                uint64_t *count)
{
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        uint64_t end = rescue->offset + rescue->fill;
        if (rescue->segment == segment && offset >= rescue->offset && offset < end) {
            *count = end - offset;
            return rescue->data + (offset - rescue->offset);
        }
    }
    for (unsigned i = 0; i < lane->block_count; i++) {
        const struct gb_write_block *block = &lane->blocks[i];
        uint64_t end = block->offset + block->fill;
        if (block->state != GB_WRITE_FREE && block->segment == segment && offset >= block->offset &&
            offset < end) {
            *count = end - offset;
            return block->data + (offset - block->offset);
        }
    }
    return NULL;
}

/* Copies [offset, offset + len) of the reader's segment, from the lane's blocks where they have the
 * bytes and otherwise from the device. Returns 0 or the read's error. */
static int fetch_range(const struct gb_lane *lane, struct gb_segment_reader *reader,
                       uint64_t offset, unsigned char *to, uint64_t len)
{
    while (len > 0) {
        uint64_t n = 0;
        const unsigned char *bytes = find_buffered_bytes(lane, reader->segment, offset, &n);
        if (bytes == NULL) {
            n = GB_BLOCK - offset % GB_BLOCK;
            int rc = gb_segment_reader_at(reader, offset, (uint32_t)n, &bytes);
            if (rc < 0) {
                return rc;
            }
        }
        n = gb_min(n, len);
        memcpy(to, bytes, n);
        offset += n;
        to += n;
        len -= n;
    }
    return 0;
}

int gb_lane_assemble(const struct gb_lane *lane, const struct gb_segment *segment, uint64_t offset,
                     void *to, uint32_t len)
{
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open(&reader, &lane->store->segments, segment);
    if (rc == 0) {
        rc = fetch_range(lane, &reader, offset, to, len);
        gb_segment_reader_close(&reader);
    }
    return rc < 0 ? rc : GB_PEEKED_MIXED;
}

/* Copies a record's payload into `salvage` and verifies it. Marked units are added to
 * salvage->damaged. Returns 0, GOBLIN_ECORRUPT for any other mismatch, or a read error. */
static int fetch_payload(const struct gb_lane *lane, struct gb_segment_reader *reader,
                         const struct gb_layout *layout, struct salvage *salvage)
{
    gb_damaged_units_fini(&salvage->damaged);
    int rc =
        fetch_range(lane, reader, layout->payload_offset, salvage->payload, layout->payload_len);
    for (uint64_t at = 0; rc == 0 && at < layout->payload_len; at += GB_UNIT) {
        unsigned char stored[GB_SUM_SIZE];
        uint64_t checksum =
            gb_unit_sum(salvage->payload + at, gb_min(GB_UNIT, layout->payload_len - at),
                        reader->segment->salt, layout->payload_offset + at);
        rc = fetch_range(lane, reader, layout->table_offset + at / GB_UNIT * GB_SUM_SIZE, stored,
                         sizeof(stored));
        if (rc == 0 && gb_load_le64(stored) == gb_marked_checksum(checksum)) {
            rc = gb_damaged_units_add(&salvage->damaged, at / GB_UNIT);
        } else if (rc == 0 && gb_load_le64(stored) != checksum) {
            rc = GOBLIN_ECORRUPT;
        }
    }
    return rc;
}

/* Classifies an error of reading a record. Returns GOBLIN_ECORRUPT, which gives the record up, only
 * if its bytes are wrong or in a bad block. Any other error may be temporary, and is reported and
 * returned unchanged. */
static int classify_read_error(const struct gb_lane *lane, const struct gb_segment_reader *reader,
                               uint64_t offset, int error)
{
    if (error == GOBLIN_ECORRUPT || error == -ENODATA || reader->bad_block) {
        return GOBLIN_ECORRUPT;
    }
    gb_device_read_failed(lane->store, gb_place(reader->segment->slot, offset), error);
    return error;
}

/* Repeats the failed write at its original place. Records that the rescue also appends again do no
 * harm, because their copies are in a newer segment. */
static int write_in_place(struct gb_lane *lane, struct gb_rescue *rescue)
{
    GB_DEV_ASSERT(!rescue->done);
    struct goblin *store = lane->store;
    struct gb_segment *segment = rescue->segment;
    if (gb_segments_is_retired(&store->segments, segment->drive)) {
        return -EIO;
    }
    uint32_t len = (uint32_t)gb_align_up(rescue->fill, GB_BLOCK);
    memset(rescue->data + rescue->fill, 0, len - rescue->fill);
    gb_lane_stall_begin(lane);
    bool headless = segment->writing.failed_headers == GB_FAILED_BOTH_HEADERS;
    int64_t n = headless ? gb_headers_write(store, segment, 0) : 0;
    if (n >= 0 && len > 0) {
        n = store->io->ops->file_write(segment->file, rescue->data, len, rescue->offset);
        gb_store_count_write(store, len, n);
    }
    gb_lane_stall_end(lane);
    if (n < 0) {
        gb_outage_suspect(&store->drives[segment->drive].write_outage, (int)n);
        return (int)n;
    }
    segment->writing.block_written = true;
    if (headless) {
        segment->writing.failed_headers = GB_FAILED_SECOND_HEADER;
    }
    rescue->lacks_headers = false;
    gb_lane_mark_dirty(lane, segment);
    return 0;
}

/* Reads the record at `offset` and appends it again if it is needed. Sets *end to the record's end,
 * or to 0 if no header could be decoded. Returns 0, GOBLIN_ECORRUPT if the record is
 * unrecoverable, or another error. */
static int salvage_record(struct gb_lane *lane, struct gb_segment_reader *reader,
                          struct salvage *salvage, uint64_t offset, uint64_t *end)
{
    struct gb_record record;
    unsigned char *key = salvage->head + GB_RECORD_HEADER;
    *end = 0;
    /* Drop the reader's buffered bytes: appending the previous record may have completed a
     * write. */
    gb_segment_reader_invalidate(reader);
    int rc = fetch_range(lane, reader, offset, salvage->head, GB_RECORD_HEADER);
    if (rc < 0) {
        return classify_read_error(lane, reader, offset, rc);
    }
    uint32_t key_len = gb_record_peek_key_len(salvage->head);
    rc = key_len > GOBLIN_KEY_MAX
             ? GOBLIN_ECORRUPT
             : fetch_range(lane, reader, offset + GB_RECORD_HEADER, key, key_len);
    if (rc < 0 || gb_record_decode(&record, reader->segment->salt, offset, salvage->head,
                                   GB_RECORD_HEADER + key_len) < 0) {
        return classify_read_error(lane, reader, offset, rc < 0 ? rc : GOBLIN_ECORRUPT);
    }
    struct gb_layout layout;
    gb_record_layout(&record, offset, &layout);
    *end = layout.end;
    if (record.type == GB_RECORD_SUMMARY || record.type == GB_RECORD_EXTENT) {
        return 0; /* the summary is abandoned with its segment; extents count only through a PUT */
    }
    const enum later_change change = find_later_change(lane, &record, key);
    if (change != UNCHANGED && !salvage->tried_in_place) {
        /* If the place fails again, continue without it: waiting for it could stop the lane. */
        salvage->tried_in_place = true;
        salvage->is_in_place = write_in_place(lane, salvage->rescue) == 0;
    }
    if (change == DELETED && salvage->is_in_place) {
        return 0;
    }
    if (!gb_segment_is_rescued(reader->segment, offset)) {
        salvage->records++;
    }
    rc = fetch_payload(lane, reader, &layout, salvage);
    if (rc < 0) {
        return classify_read_error(lane, reader, offset, rc);
    }
    return append_record_or_tombstone(lane, &record, salvage);
}

/* Rewrites the segment's first header, which was in the failed block. If that fails and the second
 * header is missing too, tries the second. Without either, recovery would ignore the segment, so
 * its written blocks are durable only once the cleaner has moved their records. */
static void rewrite_header(struct gb_lane *lane, struct gb_rescue *rescue)
{
    struct gb_segment *segment = rescue->segment;
    if (gb_headers_write(lane->store, segment, 0) == 0) {
        return;
    }
    while (lane->header != NULL && lane->header->state == GB_WRITE_IN_FLIGHT &&
           gb_lane_reap(lane, -1) >= 0) {
    }
    if (segment->writing.failed_headers != GB_FAILED_NO_HEADER &&
        gb_headers_write(lane->store, segment, 1) < 0) {
        segment->writing.failed_headers = GB_FAILED_BOTH_HEADERS;
        if (segment->writing.block_written) {
            rescue->lacks_headers = true;
        }
    }
}

/* Notes an unrecoverable record in `rescue` and returns 0, so that the rescue continues. Returns
 * other errors, such as lack of space, unchanged: the block then awaits another attempt. */
static int skip_if_corrupt(struct gb_rescue *rescue, int rc)
{
    if (rc == GOBLIN_ECORRUPT) {
        rescue->lost = true;
    }
    return rc == GOBLIN_ECORRUPT ? 0 : rc;
}

/* Notes that the old segment is no longer expected to hold the block's records. Its range of
 * rescued records grows only by adjacent blocks, so that it never covers a record that is
 * expected. */
static void uncount_records(const struct gb_rescue *rescue, int64_t records)
{
    struct gb_segment_writing *writing = &rescue->segment->writing;
    atomic_fetch_sub(&rescue->segment->records, records);
    if (atomic_load(&writing->rescued_to) == 0) {
        atomic_store(&writing->rescued_from,
                     rescue->spills_from != 0 ? rescue->spills_from : rescue->offset);
    } else if (rescue->offset != atomic_load(&writing->rescued_to)) {
        return;
    }
    atomic_store(&writing->rescued_to, rescue->offset + gb_align_up(rescue->fill, GB_BLOCK));
}

/* Appends again all needed records that have bytes in the failed block. Returns 0 or an error. */
static int salvage_block(struct gb_lane *lane, struct gb_rescue *rescue)
{
    GB_DEV_ASSERT(lane->rescuing && !rescue->done);
    struct salvage *salvage = malloc(sizeof(*salvage) + gb_lane_inline_max(lane->store));
    if (salvage == NULL) {
        return -ENOMEM;
    }
    salvage->rescue = rescue;
    salvage->tried_in_place = false;
    salvage->is_in_place = false;
    salvage->records = 0;
    salvage->damaged = (struct gb_damaged_units){.bits = NULL};
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open(&reader, &lane->store->segments, rescue->segment);
    if (rc == 0 && rescue->offset == 0) {
        rewrite_header(lane, rescue);
    }
    if (rc == 0) {
        uint64_t end = 0;
        if (rescue->spills_from != 0) {
            /* This record starts in an earlier block, which may have to be read from the failing
             * device. */
            rc = salvage_record(lane, &reader, salvage, rescue->spills_from, &end);
            rc = skip_if_corrupt(rescue, rc);
        }
        uint64_t offset = rescue->first_record;
        while (rc == 0 && offset != 0 && offset < rescue->offset + rescue->fill) {
            rc = salvage_record(lane, &reader, salvage, offset, &end);
            rc = skip_if_corrupt(rescue, rc);
            offset = end;
        }
    }
    if (rc == 0 && !salvage->is_in_place) {
        uncount_records(rescue, salvage->records);
    }
    gb_segment_reader_close(&reader);
    gb_damaged_units_fini(&salvage->damaged);
    free(salvage);
    return rc;
}

/* Returns whether the segment's failed blocks must be kept. Requests that looked up a record's
 * old place may still read them, and a neighbouring block that shares a record may still need
 * rescue. */
static bool must_keep_blocks(const struct gb_lane *lane, const struct gb_segment *segment)
{
    return atomic_load(&segment->readers) > 0 || gb_lane_has_unwritten(lane, segment);
}

void gb_lane_free_rescued(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->lock);
    for (struct gb_rescue **at = &lane->rescues; *at != NULL;) {
        struct gb_rescue *rescue = *at;
        if (must_keep_blocks(lane, rescue->segment)) {
            at = &rescue->next;
            continue;
        }
        GB_DEV_ASSERT(rescue->done);
        *at = rescue->next;
        struct gb_segment *segment = rescue->segment;
        gb_slabs_give(lane->store, rescue->data);
        free(rescue);
        gb_lane_update_written(lane, segment);
    }
}

#define EXTRA_ATTEMPTS 16u

int gb_lane_rescue(struct gb_lane *lane)
{
    GB_ASSERT_LOCKED(&lane->lock);
    if (lane->rescues == NULL || lane->rescuing) {
        return 0;
    }
    lane->rescuing = true;
    /* Limit the attempts, because blocks that fail during the rescue join the list, possibly
     * without end. */
    unsigned attempts = EXTRA_ATTEMPTS;
    for (const struct gb_rescue *rescue = lane->rescues; rescue != NULL; rescue = rescue->next) {
        attempts += rescue->done ? 0 : 2;
    }
    int rc = 0;
    for (struct gb_rescue *rescue = lane->rescues; rc == 0 && rescue != NULL;
         rescue = rescue->next) {
        if (rescue->done) {
            continue;
        }
        if (attempts > 0) {
            rc = salvage_block(lane, rescue);
            attempts--;
        } else {
            rc = gb_lane_rescue_error(lane);
        }
        if (rc < 0) {
            rc = write_in_place(lane, rescue) == 0 ? 0 : rc;
        }
        if (rc == 0) {
            rescue->done = true;
            if (rescue->lost || rescue->lacks_headers) {
                lane->lost_serial = gb_max(lane->lost_serial, rescue->serial);
            }
            /* Callers that wait for this block must now wait for the blocks with the copies. */
            atomic_store(&lane->moved_to, lane->next_serial - 1);
            gb_counters_add(&lane->counters, GB_COUNT_blocks_rescued, 1);
        }
    }
    atomic_store(&lane->rescue_error, rc < 0 ? gb_lane_rescue_error(lane) : 0);
    gb_lane_free_rescued(lane);
    lane->rescuing = false;
    return rc;
}

/* Matches another failing segment of the same lane that the cleaner has not emptied yet. */
static bool fails_in_same_lane(void *arg, struct gb_segment *segment)
{
    const struct gb_segment *evacuated = arg;
    return segment != evacuated && segment->lane == evacuated->lane &&
           atomic_load(&segment->health.failing) && gb_segment_is_log(segment) &&
           !gb_segment_status_awaits_wipe(segment->status) &&
           segment->cleaning.phase != GB_PHASE_EMPTIED;
}

void gb_lane_segment_evacuated(struct gb_lane *lane, struct gb_segment *segment)
{
    gb_lane_lock(lane);
    gb_lane_mark_clean(lane, segment);
    /* The moved records are in blocks that may not be written yet. */
    atomic_store(&lane->moved_to, lane->next_serial - 1);
    /* Once the lane's last failing segment is empty, waits for durability may succeed again. */
    if (gb_segments_visit(&lane->store->segments, 0, fails_in_same_lane, segment) == NULL) {
        lane->lost_serial = 0;
    }
    /* An unfinished stream may have committed in the meantime. Commits hold the lane's lock, so
     * none can race with this check. */
    atomic_store(&segment->stream_dirty, atomic_load(&segment->live_bytes) > 0);
    gb_lane_unlock(lane);
}
