/*
 * Encodes and decodes the entries in the table of the file BLOCKS. That file holds *shadow blocks*,
 * copies of write buffers that survive a kill of the process. Each entry records where one copy is
 * in BLOCKS (`position`, `len`), and where its bytes belong in the log: at `offset` in the segment
 * file with the number `slot`. `salt` is a random number that changes when that file is reused, and
 * `first_record` is the offset of the first record that has bytes in the copy.
 *
 * To fit in 32 bits, `position` and `offset` are stored in units of GB_BLOCK (4 KiB), and
 * `first_record` in units of 8 bytes. An entry has no checksum, so the decoder accepts it only if
 * it is in use (`len` > 0) and its records are between the segment's header and trailer.
 * format_shadow.h draws the layout.
 */
#include "engine/format/format_shadow.h"

#include "base/bits.h"

void gb_shadow_entry_encode(const struct gb_shadow_entry *entry, unsigned char *out)
{
    gb_store_le64(out, entry->salt);
    gb_store_le32(out + 8, entry->slot);
    gb_store_le32(out + 12, (uint32_t)(entry->position / GB_BLOCK));
    gb_store_le32(out + 16, (uint32_t)(entry->offset / GB_BLOCK));
    gb_store_le32(out + 20, (uint32_t)(entry->first_record / 8));
    gb_store_le64(out + GB_SHADOW_LENGTH_AT, entry->len);
}

bool gb_shadow_entry_decode(struct gb_shadow_entry *entry, const unsigned char *in,
                            uint64_t segment_bytes)
{
    *entry = (struct gb_shadow_entry){
        .salt = gb_load_le64(in),
        .slot = gb_load_le32(in + 8),
        .position = (uint64_t)gb_load_le32(in + 12) * GB_BLOCK,
        .offset = (uint64_t)gb_load_le32(in + 16) * GB_BLOCK,
        .first_record = (uint64_t)gb_load_le32(in + 20) * 8,
        .len = gb_load_le64(in + GB_SHADOW_LENGTH_AT),
    };
    uint64_t end = entry->offset + entry->len;
    return entry->len > 0 && entry->len <= GB_SHADOW_BYTES_MAX &&
           entry->first_record >= GB_SEGMENT_HEADER && entry->first_record < end &&
           end + GB_SEGMENT_TRAILER <= segment_bytes;
}
