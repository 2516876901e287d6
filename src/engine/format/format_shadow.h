/*
 * The format of the file BLOCKS (docs/internals/format.md). Its first GB_BLOCK bytes are a table of
 * entries, each of which describes the shadow block of one write block. The shadow blocks' bytes
 * follow.
 *
 *      0  u64  salt of the segment
 *      8  u32  slot of the segment
 *     12  u32  position of the shadow block in this file, in units of GB_BLOCK
 *     16  u32  offset of the block in the segment, in units of GB_BLOCK
 *     20  u32  offset of the first record with bytes in the block, in units of 8 bytes
 *     24  u64  length of the shadow block; 0: the entry is unused
 *
 * An entry has no checksum, because only records that verify are taken from its shadow block.
 *
 * The last entry is no shadow block's, and its length stays 0. Its first two u64 are the first and
 * the last batch of the saved ordered changes (log/saved_order.h).
 */
#ifndef GB_ENGINE_FORMAT_SHADOW_H
#define GB_ENGINE_FORMAT_SHADOW_H

#include "engine/format/format.h"

#define GB_BLOCKS_NAME      "BLOCKS"
#define GB_SHADOW_ENTRY     32u
#define GB_SHADOW_LENGTH_AT 24u
#define GB_SHADOWS_MAX      (GB_BLOCK / GB_SHADOW_ENTRY)
#define GB_SHADOW_BYTES_MAX (8 * GB_MIB) /* the largest write block */
#define GB_SAVED_FIRST_AT   (GB_BLOCK - GB_SHADOW_ENTRY)
#define GB_SAVED_LAST_AT    (GB_SAVED_FIRST_AT + 8)

/* All offsets are in bytes. */
struct gb_shadow_entry {
    uint64_t salt;
    uint32_t slot;
    uint64_t position;
    uint64_t offset;
    uint64_t first_record;
    uint64_t len;
};

void gb_shadow_entry_encode(const struct gb_shadow_entry *entry, unsigned char *out);
/* Returns whether the entry is in use, and describes records within a segment of that size. */
bool gb_shadow_entry_decode(struct gb_shadow_entry *entry, const unsigned char *in,
                            uint64_t segment_bytes);

#endif
