/* Reads a damaged payload unit by unit, to find out which units are bad: see damaged.h. */
#include "engine/gc/damaged.h"

#include <string.h>

#include "base/assert.h"

/* Copies `len` bytes of the segment to `out`. A damaged list of extents can point past the end of
 * the segment; such bytes read as zeros. */
static int copy_out(struct gb_segment_reader *reader, uint64_t offset, uint32_t len,
                    unsigned char *out)
{
    const unsigned char *bytes = NULL;
    int rc = gb_segment_reader_at(reader, offset, len, &bytes);
    if (rc == 0) {
        memcpy(out, bytes, len);
    } else if (rc == -ENODATA) {
        memset(out, 0, len);
    }
    return rc == -ENODATA ? 0 : rc;
}

/* Copies the checksum unit at payload offset `at` to `out`, repairs it from RAM as far as it is
 * resident, and records it as damaged if it still does not match its stored checksum. */
static int read_unit(struct goblin *store, struct gb_segment_reader *reader,
                     const struct gb_damaged_part *request, uint64_t at, unsigned char *out)
{
    const struct gb_part *part = &request->part;
    uint64_t done = at - part->from;
    uint32_t len = (uint32_t)gb_min(GB_UNIT, part->to - at);
    unsigned char stored[GB_SUM_SIZE];
    uint64_t table = gb_table_offset(part->offset, part->len);
    int rc = copy_out(reader, part->offset + at, len, out);
    if (rc >= 0) {
        rc = copy_out(reader, table + at / GB_UNIT * GB_SUM_SIZE, sizeof(stored), stored);
    }
    if (rc < 0) {
        return rc;
    }
    if (done < request->resident.len) {
        memcpy(out, (const unsigned char *)request->resident.data + done,
               gb_min(len, request->resident.len - done));
    }
    uint64_t checksum = gb_unit_sum(out, len, reader->segment->salt, part->offset + at);
    if (gb_load_le64(stored) == checksum) {
        return 0;
    }
    /* A marked unit was reported when it was first found. */
    if (gb_load_le64(stored) != gb_marked_checksum(checksum)) {
        gb_device_damaged(store, gb_place(reader->segment->slot, part->offset));
        gb_store_report_loss(store, request->key.data, request->key.len);
    }
    return gb_damaged_units_add(request->units, request->first_unit + done / GB_UNIT);
}

int gb_damaged_read(struct goblin *store, struct gb_segment_reader *reader,
                    const struct gb_damaged_part *request, unsigned char *out)
{
    GB_DEV_ASSERT(store->options.mode != GOBLIN_MODE_CACHE);
    GB_DEV_ASSERT(request->part.from % GB_UNIT == 0 && request->part.to <= request->part.len);
    struct gb_readahead *ahead = reader->ahead;
    /* Bypass the buffered bytes: they may have been damaged in transfer, not on the device. */
    reader->ahead = NULL;
    gb_segment_reader_invalidate(reader);
    int rc = 0;
    for (uint64_t at = request->part.from; rc == 0 && at < request->part.to; at += GB_UNIT) {
        rc = read_unit(store, reader, request, at, out + (at - request->part.from));
    }
    reader->ahead = ahead;
    return rc;
}
