/*
 * The format of the file BLOCKS (docs/internals/format.md), which lets buffered writes survive a
 * kill of the process.
 *
 * Records are collected in a buffer, a *write block*, before they are written to a *segment*, one
 * of the files of the log. BLOCKS holds a copy of each write block, called its *shadow block*
 * (log/shadows.h). The first GB_BLOCK bytes of the file are a table with one entry for each shadow
 * block, which records where its bytes belong. The bytes themselves follow the table. An entry is:
 *
 *      0  u64  salt of the segment: a random number that identifies the file's present use
 *      8  u32  slot of the segment: its number in the store
 *     12  u32  position of the shadow block in this file, in units of GB_BLOCK
 *     16  u32  offset of the write block in the segment, in units of GB_BLOCK
 *     20  u32  offset in the segment of the first record with bytes in the block, in units of 8
 *     24  u64  length of the shadow block; 0: the entry is unused
 *
 * An entry has no checksum, because recovery takes only those records from a shadow block whose own
 * checksums are right.
 *
 * The last entry of the table describes no shadow block, and its length stays 0. It is used for
 * *ordered changes* (GOBLIN_IN_ORDER), which are numbered, and which recovery accepts only if it
 * has the previous one. The entry's first two u64 are the numbers of the first and the last such
 * change that a kill cannot have lost (log/saved_order.h).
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

/* A decoded entry. Unlike in the file, all positions and offsets are in bytes. */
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
