/*
 * An upper estimate of the space that a segment's records need beyond their spans when they are
 * appended back to back. Garbage collection compares it with the size of the segment to find space
 * that holds no record: the padding of small flushes, and the end of a segment that was sealed
 * early. Estimating too low would make the cleaner copy full segments for ever.
 */
#ifndef GB_ENGINE_PACKING_H
#define GB_ENGINE_PACKING_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bits.h"
#include "engine/format/format.h"

#define GB_EXTENT_LEAST (64 * GB_KIB) /* shorter regions are not worth a record */

struct gb_packing {
    uint64_t overhead_bytes; /* summary entries and alignment */
    uint64_t largest_bytes;  /* key and payload of the largest record */
    uint64_t doubtful_bytes; /* overhead that laid_bytes may include, if a checkpoint gave it */
};

static inline void gb_packing_add(struct gb_packing *packing, uint32_t key_len,
                                  uint64_t payload_len, bool extent)
{
    /* The summary repeats the key. Long keys also leave gaps at the ends of write blocks. */
    uint64_t overhead = key_len + key_len / 2 + 56;
    if (extent) {
        overhead += GB_EXTENT_LEAST + 2 * (uint64_t)GB_BLOCK;
    } else if (payload_len > GB_PACKED_MAX) {
        overhead += GB_BLOCK;
    }
    packing->overhead_bytes += overhead;
    packing->largest_bytes = gb_max(packing->largest_bytes, key_len + payload_len);
}

#endif
