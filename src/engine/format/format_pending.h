/* The file PENDING of docs/internals/format.md: an array of entries, each a key's hash and a
 * sequence. */
#ifndef GB_ENGINE_FORMAT_PENDING_H
#define GB_ENGINE_FORMAT_PENDING_H

#include "base/bits.h"
#include "engine/format/format.h"

#define GB_PENDING_NAME  "PENDING"
#define GB_PENDING_ENTRY 16u
#define GB_PENDING_MARKS 16u /* entries in front, one for each lane, that say it overflowed */
#define GB_PENDING_RINGS 32u /* the first entry of the rings, after a horizon for each lane */

/* The hash of an overflow mark is that of the empty key. */
static inline uint64_t gb_pending_hash(const unsigned char store_id[16], const void *key,
                                       size_t key_len)
{
    return gb_unit_sum(key, key_len, gb_load_le64(store_id), 0);
}

static inline uint64_t gb_pending_horizon_hash(const unsigned char store_id[16], unsigned lane)
{
    return gb_pending_hash(store_id, "", 0) + 1 + lane;
}

#endif
