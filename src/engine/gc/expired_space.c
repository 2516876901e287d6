/*
 * Measures how much of a segment has expired.
 *
 * Problem: An expired object counts as live until it leaves the index, and the background scan of
 * the index (expire.h) takes long when there are many keys. Meanwhile a store would refuse puts,
 * and a cache would evict. The search for expired space must not grow with the number of keys.
 *
 * Method: Each segment notes the bytes that were given an expiry, and the earliest of those times.
 * When free segments are short and that time has passed, the cleaner looks up the records in the
 * segment's summary. The bytes that are live and unexpired then limit the cost of collecting it
 * (victim.c), and the collection drops the others. The lookups also give the time at which enough
 * of the remaining bytes will have expired for another measurement.
 *
 * Invariants: An expired object never becomes live again, so a measurement stays an upper bound. A
 * segment is measured again only after enough of its bytes were given an expiry or reached one.
 */
#include "engine/gc/expired_space.h"

#include "engine/core/catalog/catalog_inline.h"
#include "engine/disk/segment_reader.h"
#include "engine/gc/victim.h"
#include "engine/util/backoff.h"

#define CLASSES 64u /* of remaining lifetimes: class n has those below 2^(n + 1) ms */

struct measurement {
    struct goblin *store;
    uint32_t slot;
    int64_t now_ms;
    uint64_t unexpired_bytes;
    struct {
        uint64_t bytes;
        int64_t first_ms;
    } classes[CLASSES];
};

uint64_t gb_expired_space_live_span(const struct gb_entry *entry, const struct gb_item *item,
                                    uint32_t slot)
{
    const struct gb_record *record = &entry->record;
    if (record->type == GB_RECORD_PUT &&
        atomic_load_explicit(&item->sequence, memory_order_relaxed) == record->sequence) {
        return gb_span(record->key_len, gb_record_inline_len(record));
    }
    /* An older PUT can hold an extent too: see gb_mover_leaves_payload. */
    struct gb_layout layout;
    gb_record_layout(record, entry->place, &layout);
    const unsigned char *side = gb_item_side(item);
    uint64_t count = gb_item_form(item) == GB_FORM_EXTENTS ? gb_load_le64(side) : 0;
    for (uint64_t i = 0; i < count; i++) {
        struct gb_extent extent;
        if (gb_extent_decode(&extent, side + GB_EXTENTS_HEADER + i * GB_EXTENT_SIZE) == 0 &&
            extent.place == gb_place(slot, layout.payload_offset)) {
            return gb_span(record->key_len, extent.len);
        }
    }
    return 0;
}

static int measure_record(void *arg, const struct gb_entry *entry)
{
    struct measurement *measurement = arg;
    if (entry->record.type != GB_RECORD_PUT && entry->record.type != GB_RECORD_EXTENT) {
        return 0;
    }
    struct gb_lookup lookup;
    const struct gb_item *item =
        gb_catalog_lock(measurement->store, entry->key, entry->record.key_len, &lookup);
    uint64_t span = item != NULL ? gb_expired_space_live_span(entry, item, measurement->slot) : 0;
    int64_t expires_ms = span > 0 ? gb_item_expiry(item) : 0;
    gb_catalog_unlock(&lookup);
    if (gb_expired(expires_ms, measurement->now_ms)) {
        return 0;
    }
    measurement->unexpired_bytes += span;
    if (expires_ms != 0) {
        uint64_t left_ms = (uint64_t)expires_ms - (uint64_t)measurement->now_ms;
        unsigned n = CLASSES - 1 - (unsigned)__builtin_clzll(left_ms);
        if (measurement->classes[n].bytes == 0 || expires_ms < measurement->classes[n].first_ms) {
            measurement->classes[n].first_ms = expires_ms;
        }
        measurement->classes[n].bytes += span;
    }
    return 0;
}

/* Stores the bytes that have yet to expire, and the first time at which `min_bytes` of them may
 * have. */
static void schedule(struct gb_expiring *remaining, const struct measurement *measurement,
                     uint64_t min_bytes)
{
    uint64_t bytes = 0;
    int64_t due_ms = 0;
    for (unsigned n = 0; n < CLASSES; n++) {
        bytes += measurement->classes[n].bytes;
        if (due_ms == 0 && bytes >= min_bytes) {
            due_ms = measurement->classes[n].first_ms;
        }
    }
    atomic_store(&remaining->bytes, bytes);
    atomic_store(&remaining->due_ms, due_ms);
}

static void measure(struct goblin *store, struct gb_segment *segment, int64_t now_ms)
{
    struct gb_segment_expiry *expiry = &segment->expiry;
    /* Expiries that are set during the walk are noted for the next one. */
    atomic_store(&expiry->noted.due_ms, 0);
    uint64_t noted_bytes = atomic_exchange(&expiry->noted.bytes, 0);
    struct measurement measurement = {.store = store, .slot = segment->slot, .now_ms = now_ms};
    struct gb_segment_reader records;
    int rc = gb_segment_reader_open_narrow(&records, &store->segments, segment);
    if (rc == 0) {
        uint64_t used = 0;
        bool sealed = false;
        rc = gb_segment_reader_records(&records, measure_record, &measurement, &used, &sealed);
        if (rc < 0) {
            gb_device_read_failed(store, gb_place(segment->slot, records.window_offset), rc);
        }
        gb_segment_reader_close(&records);
    }
    if (rc < 0) {
        atomic_fetch_add(&expiry->remaining.bytes, noted_bytes);
        atomic_store(&expiry->remaining.due_ms, now_ms + GB_BACKOFF_MAX_MS);
        return;
    }
    uint64_t whole = store->segments.segment_bytes;
    atomic_store(&expiry->dead_bytes, whole - gb_min(whole, measurement.unexpired_bytes));
    schedule(&expiry->remaining, &measurement, gb_victim_min_gain(store));
}

struct expired_space_search {
    const struct goblin *store;
    int64_t now_ms;
    struct gb_segment *best;
    uint64_t best_bytes;
};

static uint64_t due_bytes(const struct gb_expiring *expiring, int64_t now_ms)
{
    return gb_expired(atomic_load(&expiring->due_ms), now_ms) ? atomic_load(&expiring->bytes) : 0;
}

static bool keep_if_most_due(void *arg, struct gb_segment *segment)
{
    struct expired_space_search *search = arg;
    if (segment->status != GB_SEGMENT_SEALED || atomic_load(&segment->pending) > 0 ||
        gb_outage_error(&gb_store_drive(search->store, segment)->read_outage) < 0) {
        return false;
    }
    uint64_t bytes = gb_min(due_bytes(&segment->expiry.noted, search->now_ms) +
                                due_bytes(&segment->expiry.remaining, search->now_ms),
                            gb_expired_space_unexpired(search->store, segment));
    if (bytes > search->best_bytes) {
        search->best = segment;
        search->best_bytes = bytes;
    }
    return false;
}

bool gb_expired_space_measure(struct goblin *store)
{
    if (!atomic_load_explicit(&store->expiring, memory_order_relaxed)) {
        return false;
    }
    struct expired_space_search search = {.store = store,
                                          .now_ms = gb_store_expiry_now_ms(store),
                                          .best_bytes = gb_victim_min_gain(store) - 1};
    (void)gb_segments_visit(&store->segments, 0, keep_if_most_due, &search);
    if (search.best != NULL) {
        measure(store, search.best, search.now_ms);
    }
    return search.best != NULL;
}
