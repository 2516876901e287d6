/*
 * Fuzzes the decoder for an entry of the file BLOCKS. Such an entry describes a shadow block: a
 * copy of buffered log records that survives a kill, and their place in a segment file of the log.
 * An entry that is accepted must encode to the same bytes again, and must describe bytes within the
 * segment.
 */
#include "engine/format/format_shadow.h"
#include "fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint64_t segment_bytes = 64 * GB_MIB;
    struct gb_shadow_entry entry;
    if (size >= GB_SHADOW_ENTRY && gb_shadow_entry_decode(&entry, data, segment_bytes)) {
        unsigned char again[GB_SHADOW_ENTRY];
        gb_shadow_entry_encode(&entry, again);
        GB_ASSERT(memcmp(again, data, sizeof(again)) == 0);
        GB_ASSERT(entry.offset < segment_bytes && entry.len < segment_bytes - entry.offset);
        GB_ASSERT(gb_max(entry.offset, entry.first_record) - entry.offset < entry.len);
    }
    return 0;
}
