/*
 * Writes again the deletes and metadata updates that a drive has lost in a failed sync. The cleaner
 * does this when the affected segment turns out to hold fewer records than were appended to it. The
 * lost keys are unknown, so the lane's surviving records are compared with the index: see
 * lost_changes.h.
 */
#include "engine/gc/lost_changes.h"

#include "base/assert.h"

static bool same_metadata(const struct gb_record *a, const struct gb_record *b)
{
    return a->version == b->version && a->expires_ms == b->expires_ms && a->flags == b->flags &&
           a->marks == b->marks;
}

/* Compares a PUT or META record with the key's item, and appends a record if they differ. */
static int rewrite_if_changed(void *arg, const struct gb_entry *entry)
{
    struct gb_mover *mover = arg;
    const struct gb_record *record = &entry->record;
    if (record->type != GB_RECORD_PUT && record->type != GB_RECORD_META) {
        return 0;
    }
    /* The link of a META record is the sequence number of the PUT that it updates. */
    struct gb_entry update = {
        .record = {.type = GB_RECORD_META,
                   .key_len = record->key_len,
                   .link = record->type == GB_RECORD_PUT ? record->sequence : record->link},
        .key = entry->key,
    };
    struct gb_lookup lookup;
    const struct gb_item *item =
        gb_catalog_lock(mover->store, entry->key, record->key_len, &lookup);
    if (item != NULL) {
        gb_item_fill_record(item, &update.record);
    }
    gb_catalog_unlock(&lookup);
    /* gb_relocate_delete_or_meta decides what to append, and looks the key up again to do so:
     * - a tombstone, if the key is absent or its value is in RAM only;
     * - the META record, if the linked PUT is still the key's value;
     * - nothing, if a newer value on disk has replaced that PUT. */
    bool differs = item == NULL || !same_metadata(record, &update.record);
    return differs ? gb_relocate_delete_or_meta(mover, &update) : 0;
}

/* Returns whether `segment` is in the lane of the emptied segment `arg`, and not newer than it. */
static bool is_same_or_older(void *arg, struct gb_segment *segment)
{
    const struct gb_segment *emptied = arg;
    return gb_segment_is_log(segment) && segment->lane == emptied->lane &&
           segment->generation <= emptied->generation;
}

int gb_lost_changes_rewrite(struct gb_mover *mover)
{
    struct gb_segments *segments = &mover->store->segments;
    GB_DEV_ASSERT(gb_segments_status(segments, mover->segment) == GB_SEGMENT_RECLAIMING);
    struct gb_segment *segment = gb_segments_visit(segments, 0, is_same_or_older, mover->segment);
    int rc = 0;
    while (rc == 0 && segment != NULL) {
        struct gb_segment_reader records;
        uint64_t used = 0;
        bool sealed = false;
        rc = gb_segment_reader_open_narrow(&records, segments, segment);
        if (rc >= 0) {
            rc = gb_segment_reader_records(&records, rewrite_if_changed, mover, &used, &sealed);
        }
        gb_segment_reader_close(&records);
        segment = gb_segments_visit(segments, segment->slot + 1, is_same_or_older, mover->segment);
    }
    return rc;
}
