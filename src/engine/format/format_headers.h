/* The positions of a segment's two header copies, and the test for a half-written header. */
#ifndef GB_ENGINE_FORMAT_HEADERS_H
#define GB_ENGINE_FORMAT_HEADERS_H

#include "engine/format/format.h"

#define GB_HEADER_COPIES 2u

/* Returns the offset of a copy: 0 is at the start of the segment, 1 just before the footer. */
static inline uint64_t gb_segment_header_at(uint64_t segment_bytes, unsigned copy)
{
    return copy == 0 ? 0 : segment_bytes - GB_SEGMENT_TRAILER;
}

/* Returns whether the block may be a header that a crash interrupted while it was being written
 * over zeros or wiped. That is so if its first or last 512 bytes are all zero, which never holds
 * for a complete header. */
bool gb_segment_header_torn(const unsigned char *block);

#endif
