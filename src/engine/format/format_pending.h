/*
 * The format of the change list, the file PENDING (docs/internals/format.md). It is an array of
 * entries, each a key's hash and a sequence. Entries 0 to 15 are the lanes' overflow marks, 16 to
 * 31 their watermarks, 32 to 47 their replay watermarks, and a ring of changes for each lane
 * follows. A reader identifies an entry by its hash, not by its position.
 */
#ifndef GB_ENGINE_FORMAT_PENDING_H
#define GB_ENGINE_FORMAT_PENDING_H

#include "base/bits.h"
#include "engine/format/format.h"

#define GB_PENDING_NAME              "PENDING"
#define GB_PENDING_ENTRY             16u
#define GB_PENDING_OVERFLOW_MARKS    16u /* number of overflow marks, one for each possible lane */
#define GB_PENDING_REPLAY_WATERMARKS 16u /* added to a lane's number for its replay watermark */
#define GB_PENDING_RINGS             48u /* index of the first entry of the rings */

/* Returns the hash under which a key is saved in the change list. An overflow mark has the hash of
 * the empty key. */
static inline uint64_t gb_pending_hash(const unsigned char store_id[16], const void *key,
                                       size_t key_len)
{
    return gb_unit_sum(key, key_len, gb_load_le64(store_id), 0);
}

/* Returns the hash that identifies an entry as the watermark of `lane`. */
static inline uint64_t gb_pending_watermark_hash(const unsigned char store_id[16], unsigned lane)
{
    return gb_pending_hash(store_id, "", 0) + 1 + lane;
}

/* Returns the size of the file if each of `lanes` rings has `ring` entries. */
static inline uint64_t gb_pending_bytes(unsigned lanes, uint32_t ring)
{
    return gb_align_up((GB_PENDING_RINGS + (uint64_t)lanes * ring) * GB_PENDING_ENTRY, GB_BLOCK);
}

#endif
