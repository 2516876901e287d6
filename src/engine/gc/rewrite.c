/* Writes a segment again in place after a failed sync, and verifies it: see rewrite.h. */
#include "engine/gc/rewrite.h"

#include "base/assert.h"
#include "engine/disk/segment_reader.h"
#include "engine/gc/victim.h"
#include "engine/log/headers.h"

#define STEP_BYTES (64 * GB_KIB) /* the largest read that a segment reader allows */

bool gb_rewrite_applies(const struct goblin *store, const struct gb_segment *segment)
{
    GB_ASSERT_LOCKED(&store->segments.lock);
    const struct gb_drive *drive = gb_store_drive(store, segment);
    return segment->status == GB_SEGMENT_SEALED && gb_segment_is_at_risk(segment) &&
           segment->cleaning.phase != GB_PHASE_EMPTIED &&
           store->lanes[segment->lane].lost_serial == 0 && !drive->retired &&
           gb_outage_error(&drive->write_outage) == 0 && gb_outage_error(&drive->read_outage) == 0;
}

/* Writes both headers and all used bytes of the segment back in place, then syncs the file. */
static int write_in_place(struct goblin *store, const struct gb_segment *segment,
                          struct gb_segment_reader *reader)
{
    const struct gb_io_ops *ops = store->io->ops;
    uint64_t end = gb_align_up(segment->used_bytes, GB_BLOCK);
    int rc = gb_headers_write(store, segment, 0);
    if (rc >= 0) {
        rc = gb_headers_write(store, segment, 1);
    }
    for (uint64_t at = GB_SEGMENT_HEADER; rc == 0 && at < end; at += STEP_BYTES) {
        uint32_t len = (uint32_t)gb_min(STEP_BYTES, end - at);
        const unsigned char *bytes = NULL;
        rc = gb_segment_reader_at(reader, at, len, &bytes);
        if (rc == 0) {
            int64_t n = ops->file_write(segment->file, bytes, len, at);
            gb_store_count_write(store, len, n);
            rc = n < 0 ? (int)n : 0;
        }
    }
    if (rc < 0) {
        return rc;
    }
    gb_store_count_sync(store);
    return ops->file_sync(segment->file);
}

struct verification {
    struct goblin *store;
    struct gb_segment_reader extents; /* a second reader: the scan's buffer must not change */
    int64_t records;
};

/* Returns the length of the extent that the key's object has at `place`, or 0 if it has none
 * there. */
static uint64_t extent_len_at(struct goblin *store, const struct gb_entry *entry, uint64_t place)
{
    uint64_t len = 0;
    uint32_t key_len = entry->record.key_len;
    struct gb_lookup lookup;
    const struct gb_item *item = gb_catalog_lock(store, entry->key, key_len, &lookup);
    uint32_t end = item != NULL ? gb_item_side_len(item) : 0;
    for (uint32_t at = GB_EXTENTS_HEADER; at < end; at += GB_EXTENT_SIZE) {
        struct gb_extent extent;
        if (gb_extent_decode(&extent, gb_item_side(item) + at) == 0 && extent.place == place) {
            len = extent.len;
        }
    }
    gb_catalog_unlock(&lookup);
    return len;
}

/* Counts a record, or verifies the payload of an extent that is in use. The scan has already
 * verified all other payloads. */
static int verify_entry(void *arg, const struct gb_entry *entry)
{
    struct verification *verification = arg;
    if (entry->record.type != GB_RECORD_EXTENT) {
        if (!gb_segment_is_rescued(verification->extents.segment, entry->place)) {
            verification->records++;
        }
        return 0;
    }
    struct gb_layout layout;
    gb_record_layout(&entry->record, entry->place, &layout);
    uint64_t place = gb_place(verification->extents.segment->slot, layout.payload_offset);
    uint64_t len = extent_len_at(verification->store, entry, place);
    return gb_segment_reader_check_complete(&verification->extents, layout.payload_offset, len);
}

/* Drops the segment's cached pages and scans it from the device. Returns 0, GOBLIN_ECORRUPT if the
 * device lacks some of the records, or the error of a read. */
static int verify_segment(struct goblin *store, const struct gb_segment *segment,
                          struct gb_segment_reader *reader)
{
    struct verification verification = {.store = store};
    int rc = gb_segment_reader_open_narrow(&verification.extents, &store->segments, segment);
    if (rc < 0) {
        return rc;
    }
    uint64_t used = 0;
    bool sealed = false;
    (void)store->io->ops->file_advise_away(segment->file);
    gb_segment_reader_invalidate(reader);
    rc = gb_segment_reader_records(reader, verify_entry, &verification, &used, &sealed);
    gb_segment_reader_close(&verification.extents);
    return rc == 0 && verification.records < atomic_load(&segment->records) ? GOBLIN_ECORRUPT : rc;
}

/* Rewrites and verifies one segment. Marks it as safe on success, and otherwise extends its
 * back-off. */
static void rewrite_segment(struct goblin *store, struct gb_segment *segment)
{
    GB_DEV_ASSERT(gb_segments_status(&store->segments, segment) == GB_SEGMENT_SEALED);
    GB_DEV_ASSERT(atomic_load(&segment->health.unsafe));
    /* Unfinished streams with bytes in this segment fail at their commit. */
    atomic_store(&segment->cleaning.stream_error, gb_segment_error(segment));
    struct gb_segment_reader reader;
    int rc = gb_segment_reader_open(&reader, &store->segments, segment);
    if (rc >= 0) {
        rc = write_in_place(store, segment, &reader);
    }
    if (rc >= 0) {
        rc = verify_segment(store, segment, &reader);
    }
    gb_segment_reader_close(&reader);
    if (rc == GOBLIN_ECORRUPT && segment->cleaning.rewrite.pause_ms == 0) {
        gb_store_log(store, GOBLIN_LOG_ERROR,
                     "segment %u: a sync failed (%s), and the drive has lost changes that were not "
                     "synced; the rest of the segment is moved",
                     segment->slot, goblin_strerror(gb_segment_error(segment)));
    }
    if (rc < 0) {
        gb_backoff_extend(&segment->cleaning.rewrite, gb_device_now_ms(store));
        return;
    }
    if (gb_device_may_log(store, GB_LINES_WRITES)) {
        gb_store_log(store, GOBLIN_LOG_WARN,
                     "segment %u: a sync failed (%s); its data has been written again and verified",
                     segment->slot, goblin_strerror(gb_segment_error(segment)));
    }
    gb_segments_restore(&store->segments, segment);
    segment->cleaning.phase = GB_PHASE_REWRITTEN;
    gb_victim_forget_failures(store); /* deferred victims may have waited for this segment */
}

static bool is_due(void *arg, struct gb_segment *segment)
{
    const struct goblin *store = arg;
    return gb_rewrite_applies(store, segment) &&
           gb_backoff_is_due(&segment->cleaning.rewrite, gb_device_now_ms(store));
}

void gb_rewrite_tick(struct goblin *store)
{
    struct gb_segment *segment = gb_segments_visit(&store->segments, 0, is_due, store);
    while (segment != NULL && !atomic_load(&store->stopping)) {
        rewrite_segment(store, segment);
        segment = gb_segments_visit(&store->segments, segment->slot + 1, is_due, store);
    }
}
