/*
 * An upper estimate of the space that a segment's records need, in addition to their own bytes
 * (gb_span), when they are appended back to back. Garbage collection compares the total with the
 * size of the segment to find space that holds no record: the padding after small flushes, and the
 * end of a segment that was sealed early. Too low an estimate would make the cleaner copy full
 * segments endlessly. See ADR 25.
 */
#ifndef GB_ENGINE_PACKING_H
#define GB_ENGINE_PACKING_H

#include <stdint.h>

#include "base/bits.h"
#include "engine/format/format.h"

#define GB_EXTENT_MIN          (64 * GB_KIB) /* a shorter extent is not worth an EXTENT record */
/* A summary entry grows by this much with its first move, and again with its first expiry. */
#define GB_PACKING_FIELD_BYTES 6u

struct gb_packing {
    uint64_t overhead_bytes; /* summary entries and alignment */
    uint64_t largest_bytes;  /* key and payload of the largest record */
    uint64_t growth_bytes;   /* that a move adds to the summary entries */
    /* Overhead that appended_bytes may include, if set from a checkpoint. 0: counts are exact. */
    uint64_t uncertain_bytes;
};

/* Adds one record, or one extent of a stream, to the estimate. */
static inline void gb_packing_add(struct gb_packing *packing, uint32_t key_len,
                                  uint64_t payload_len, bool extent)
{
    /* The summary repeats the key. Long keys also leave gaps at the ends of write blocks. */
    uint64_t overhead = key_len + key_len / 2 + 56;
    if (extent) {
        overhead += GB_EXTENT_MIN + 2 * (uint64_t)GB_BLOCK;
    } else if (payload_len > GB_PACKED_MAX) {
        overhead += GB_BLOCK;
    }
    packing->overhead_bytes += overhead;
    packing->largest_bytes = gb_max(packing->largest_bytes, key_len + payload_len);
}

/* An entry omits a version that equals its sequence, which a move changes. */
static inline void gb_packing_add_growth(struct gb_packing *packing, const struct gb_record *record)
{
    packing->growth_bytes += record->version == record->sequence ? GB_PACKING_FIELD_BYTES : 0;
}

#endif
