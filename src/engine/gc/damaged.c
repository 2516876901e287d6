/* Reading a damaged payload: see damaged.h. */
#include "engine/gc/damaged.h"

#include <string.h>

/* A damaged list of extents can point past the end of the segment; that reads as zeros. */
static int copy_out(struct gb_segment_reader *tape, uint64_t offset, uint32_t len,
                    unsigned char *out)
{
    const unsigned char *bytes = NULL;
    int rc = gb_segment_reader_at(tape, offset, len, &bytes);
    if (rc == 0) {
        memcpy(out, bytes, len);
    } else if (rc == -ENODATA) {
        memset(out, 0, len);
    }
    return rc == -ENODATA ? 0 : rc;
}

static int read_unit(struct goblin *store, struct gb_segment_reader *tape,
                     const struct gb_damaged_part *what, uint64_t at, unsigned char *out)
{
    const struct gb_part *part = &what->part;
    uint64_t done = at - part->from;
    uint32_t len = (uint32_t)gb_min(GB_UNIT, part->to - at);
    unsigned char stored[GB_SUM_SIZE];
    uint64_t table = gb_table_offset(part->offset, part->len);
    int rc = copy_out(tape, part->offset + at, len, out);
    rc = rc < 0 ? rc : copy_out(tape, table + at / GB_UNIT * GB_SUM_SIZE, sizeof(stored), stored);
    if (rc < 0) {
        return rc;
    }
    if (done < what->resident.len) {
        memcpy(out, (const unsigned char *)what->resident.data + done,
               gb_min(len, what->resident.len - done));
    }
    uint64_t checksum = gb_unit_sum(out, len, tape->segment->salt, part->offset + at);
    if (gb_load_le64(stored) == checksum) {
        return 0;
    }
    if (gb_load_le64(stored) != gb_marked_sum(checksum)) {
        gb_device_damaged(store, gb_place(tape->segment->slot, part->offset));
        gb_store_tell_loss(store, what->key.data, what->key.len);
    }
    return gb_damaged_units_add(what->units, what->first_unit + done / GB_UNIT);
}

int gb_damaged_read(struct goblin *store, struct gb_segment_reader *tape,
                    const struct gb_damaged_part *what, unsigned char *out)
{
    struct gb_readahead *ahead = tape->ahead;
    tape->ahead = NULL; /* the bytes may have been damaged on their way, not on the device */
    gb_segment_reader_forget(tape);
    int rc = 0;
    for (uint64_t at = what->part.from; rc == 0 && at < what->part.to; at += GB_UNIT) {
        rc = read_unit(store, tape, what, at, out + (at - what->part.from));
    }
    tape->ahead = ahead;
    return rc;
}
