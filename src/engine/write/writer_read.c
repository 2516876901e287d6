/* Reading a value back while it is being written. Its bytes lie in closed extents, then in the open
 * one, then in the block that is filling. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "engine/disk/segment_reader.h"
#include "engine/write/writer_internal.h"

#define STEP_BYTES (256 * GB_KIB) /* read at once, in whole units */

/* Payload bytes [at, until) that are at hand. */
struct stretch {
    const unsigned char *bytes;
    uint64_t at;
    uint64_t until;
};

/* On entry `stretch` says which bytes of the extent are wanted. */
static int read_closed(struct goblin_writer *writer, const struct gb_extent *extent,
                       struct stretch *stretch, unsigned char *buffer)
{
    struct gb_segments *segments = &writer->store->segments;
    stretch->until = gb_min(stretch->until, extent->len);
    const struct gb_part part = {gb_place_offset(extent->place), extent->len, stretch->at,
                                 stretch->until, false};
    struct gb_segment_reader tape;
    int rc = gb_segment_reader_open_narrow(&tape, segments, gb_segment_at(segments, extent->place));
    if (rc == 0) {
        rc = gb_segment_reader_part(&tape, &part, buffer);
        gb_segment_reader_close(&tape);
    }
    return rc;
}

static int read_open(struct goblin_writer *writer, struct stretch *stretch, unsigned char *buffer)
{
    uint64_t until = 0;
    const unsigned char *bytes = gb_writer_find_bytes(writer, stretch->at, &until);
    stretch->until = gb_min(stretch->until, until);
    if (bytes != NULL) {
        stretch->bytes = bytes;
        return 0;
    }
    return gb_writer_read_back(writer, stretch->at, stretch->until, buffer);
}

/* A stretch that holds the byte `at`, and as much as comes with it up to `end`. */
static int fetch(struct goblin_writer *writer, uint64_t at, uint64_t end, unsigned char *buffer,
                 struct stretch *out)
{
    uint64_t handed = writer->taken - writer->fill;
    if (at >= handed) {
        *out = (struct stretch){writer->blocks[writer->filling].data, handed, writer->taken};
        return 0;
    }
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
    *out = (struct stretch){buffer, from,
                            gb_min(gb_align_up(end - start, GB_UNIT), from + STEP_BYTES)};
    int rc = number < writer->extent_count ? read_closed(writer, &extent, out, buffer)
                                           : read_open(writer, out, buffer);
    out->at += start;
    out->until += start;
    return rc;
}

int goblin_writer_read(struct goblin_writer *writer, uint64_t offset, void *data, size_t len)
{
    if (gb_store_is_inherited(writer->store)) {
        return GOBLIN_EFORKED;
    }
    if (writer->fault < 0) {
        return writer->fault;
    }
    uint64_t written = writer->taken - writer->options.meta.len;
    if (offset > written || len > written - offset) {
        return -EINVAL;
    }
    void *buffer = NULL;
    if (posix_memalign(&buffer, GB_BLOCK, STEP_BYTES) != 0) {
        return -ENOMEM;
    }
    const uint64_t first = writer->options.meta.len + offset;
    int rc = 0;
    for (uint64_t at = first; rc == 0 && at < first + len;) {
        struct stretch stretch;
        rc = fetch(writer, at, first + len, buffer, &stretch);
        if (rc == 0) {
            uint64_t n = gb_min(stretch.until, first + len) - at;
            memcpy((unsigned char *)data + (at - first), stretch.bytes + (at - stretch.at), n);
            at += n;
        }
    }
    free(buffer);
    return rc < 0 ? rc : GOBLIN_OK;
}
