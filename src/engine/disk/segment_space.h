/* Accounts for the space in segments: the bytes that were appended, are live, and will expire. */
#ifndef GB_ENGINE_SEGMENT_SPACE_H
#define GB_ENGINE_SEGMENT_SPACE_H

#include "engine/disk/segment.h"

/* Returns the bytes that a record counts for: header, key, payload and checksums, without
 * padding. */
static inline uint64_t gb_span(uint32_t key_len, uint64_t payload_len)
{
    return GB_RECORD_HEADER + key_len + payload_len + gb_units(payload_len) * GB_SUM_SIZE;
}

/* Counts a record or extent that was appended to the segment. The caller holds the lane's lock. */
static inline void gb_segment_count_appended(struct gb_segment *segment,
                                             const struct gb_record *record)
{
    bool extent = record->type == GB_RECORD_EXTENT;
    uint64_t payload = extent ? record->size : gb_record_inline_len(record);
    uint64_t span = gb_span(record->key_len, payload);
    atomic_fetch_add_explicit(&segment->appended_bytes, span, memory_order_relaxed);
    if (extent) {
        segment->writing.has_extents = true;
    }
    /* No other thread changes `records`, so a load and a store save an atomic addition per put. */
    int64_t records = atomic_load_explicit(&segment->records, memory_order_relaxed);
    if (!extent) {
        records++;
    }
    atomic_store_explicit(&segment->records, records, memory_order_relaxed);
    gb_packing_add(&segment->packing, record->key_len, payload, extent);
    gb_packing_add_growth(&segment->packing, record);
    if (gb_record_is_member(record) && atomic_load(&segment->batch) < record->link) {
        atomic_store(&segment->batch, record->link);
    }
    if (!extent && record->type != GB_RECORD_PUT) {
        atomic_fetch_add_explicit(&segment->tombstone_bytes, span, memory_order_relaxed);
    }
}

/* Adds up the live bytes of all segments. A running total would be extra work for every put. */
uint64_t gb_segments_live_bytes(const struct gb_segments *segments);
/* Counts all records as dead. No other thread may be changing the live bytes. */
void gb_segments_reset_live(struct gb_segments *segments);

/* Notes that `span` bytes of the segment at `place` expire at `expires_ms`, unless that is 0. */
static inline void gb_segments_note_expiry(struct gb_segments *segments, uint64_t place,
                                           uint64_t span, int64_t expires_ms)
{
    if (expires_ms == 0) {
        return;
    }
    struct gb_expiring *noted = &gb_segment_at(segments, place)->expiry.noted;
    atomic_fetch_add_explicit(&noted->bytes, span, memory_order_relaxed);
    int64_t due_ms = atomic_load_explicit(&noted->due_ms, memory_order_relaxed);
    while ((due_ms == 0 || expires_ms < due_ms) &&
           !atomic_compare_exchange_weak(&noted->due_ms, &due_ms, expires_ms)) {
    }
}

/* A volatile store counts the evictable objects of each segment in one word, so that the table of
 * segments stays small. The lower half has their bytes, and the upper half their PUT records. */
#define GB_EVICTABLE_OBJECT (UINT64_C(1) << 32)

static inline uint32_t gb_segment_evictable_objects(const struct gb_segment *segment)
{
    return (uint32_t)(atomic_load(&segment->expiry.evictable) / GB_EVICTABLE_OBJECT);
}

static inline uint64_t gb_segment_evictable_bytes(const struct gb_segment *segment)
{
    return atomic_load(&segment->expiry.evictable) % GB_EVICTABLE_OBJECT;
}

uint64_t gb_segments_evictable_bytes(const struct gb_segments *segments);

/* These two add a record's span to, or subtract it from, the live bytes of the segment at
 * `place`. */
static inline void gb_segments_add_live(struct gb_segments *segments, uint64_t place, uint64_t span,
                                        int64_t expires_ms)
{
    atomic_fetch_add_explicit(&gb_segment_at(segments, place)->live_bytes, span,
                              memory_order_relaxed);
    gb_segments_note_expiry(segments, place, span, expires_ms);
}

static inline void gb_segments_sub_live(struct gb_segments *segments, uint64_t place, uint64_t span,
                                        int64_t expires_ms)
{
    (void)expires_ms;
    atomic_fetch_sub_explicit(&gb_segment_at(segments, place)->live_bytes, span,
                              memory_order_relaxed);
}

#endif
