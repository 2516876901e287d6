/*
 * Reads a value back while it is being written (goblin_writer_read). Its bytes are in three places,
 * in this order: the closed extents, the open extent, and the block that is being filled.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/disk/segment_reader.h"
#include "engine/io/iomem.h"
#include "engine/write/writer_internal.h"

#define STEP_BYTES (256 * GB_KIB) /* read at once; a multiple of the checksum unit */

/* The payload bytes [at, until), available in memory at `bytes`. */
struct writer_range {
    const unsigned char *bytes;
    uint64_t at;
    uint64_t until;
};

/* Reads and verifies `range` of a closed extent. The range is relative to the extent, and is cut
 * off at the extent's end. */
static int read_closed(struct goblin_writer *writer, const struct gb_extent *extent,
                       struct writer_range *range, unsigned char *buffer)
{
    struct gb_segments *segments = &writer->store->segments;
    range->until = gb_min(range->until, extent->len);
    const struct gb_part part = {gb_place_offset(extent->place), extent->len, range->at,
                                 range->until, false};
    struct gb_segment_reader reader;
    int rc =
        gb_segment_reader_open_narrow(&reader, segments, gb_segment_at(segments, extent->place));
    if (rc == 0) {
        rc = gb_segment_reader_part(&reader, &part, buffer);
        gb_segment_reader_close(&reader);
    }
    return rc;
}

/* Like read_closed, for the open extent. Bytes that a block still holds are not read; the range
 * then points into that block. */
static int read_open(struct goblin_writer *writer, struct writer_range *range,
                     unsigned char *buffer)
{
    uint64_t until = 0;
    const unsigned char *bytes = gb_writer_find_bytes(writer, range->at, &until);
    range->until = gb_min(range->until, until);
    if (bytes != NULL) {
        range->bytes = bytes;
        return 0;
    }
    return gb_writer_read_back(writer, range->at, range->until, buffer);
}

/* Sets *out to a range that contains the payload byte `at`, and as many of the bytes up to `end` as
 * one step yields. Bytes from the device go to `buffer`. Returns 0 or the error of a read. */
static int fetch_range(struct goblin_writer *writer, uint64_t at, uint64_t end,
                       unsigned char *buffer, struct writer_range *out)
{
    uint64_t submitted = writer->payload_len - writer->fill;
    if (at >= submitted) {
        *out = (struct writer_range){writer->blocks[writer->filling].data, submitted,
                                     writer->payload_len};
        return 0;
    }
    /* Find the extent with that byte; `start` becomes its offset in the payload. */
    uint64_t start = 0;
    struct gb_extent extent = {.len = 0};
    uint32_t number = 0;
    for (; number < writer->extent_count; number++, start += extent.len) {
        int rc = gb_extent_decode(&extent, writer->extents + (size_t)number * GB_EXTENT_SIZE);
        GB_ASSERT(rc == 0);
        if (at < start + extent.len) {
            break;
        }
    }
    uint64_t from = gb_align_down(at - start, GB_UNIT);
    *out = (struct writer_range){buffer, from,
                                 gb_min(gb_align_up(end - start, GB_UNIT), from + STEP_BYTES)};
    int rc;
    if (number < writer->extent_count) {
        rc = read_closed(writer, &extent, out, buffer);
    } else {
        rc = read_open(writer, out, buffer);
    }
    out->at += start;
    out->until += start;
    return rc;
}

int goblin_writer_read(struct goblin_writer *writer, uint64_t offset, void *data, size_t len)
{
    if (gb_store_is_inherited(writer->store)) {
        return GOBLIN_EFORKED;
    }
    uint64_t written = writer->payload_len - writer->options.meta.len;
    if (offset > written || len > written - offset) {
        return -EINVAL;
    }
    const struct gb_iomem_buffer buffer = gb_iomem_alloc(STEP_BYTES);
    if (buffer.data == NULL) {
        return -ENOMEM;
    }
    const uint64_t first = writer->options.meta.len + offset;
    int rc = 0;
    for (uint64_t at = first; rc == 0 && at < first + len;) {
        struct writer_range range;
        rc = fetch_range(writer, at, first + len, buffer.data, &range);
        if (rc == 0) {
            GB_DEV_ASSERT(range.at <= at && at < range.until);
            uint64_t n = gb_min(range.until, first + len) - at;
            memcpy((unsigned char *)data + (at - first), range.bytes + (at - range.at), n);
            at += n;
        }
    }
    free(buffer.allocation);
    return rc < 0 ? rc : GOBLIN_OK;
}
