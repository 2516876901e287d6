/* Reads a payload that garbage collection has to move although it fails its checksums. */
#ifndef GB_ENGINE_DAMAGED_H
#define GB_ENGINE_DAMAGED_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"
#include "engine/format/damaged_units.h"

/* The range of a payload to read, and where to record its damaged checksum units. */
struct gb_damaged_part {
    struct gb_part part;
    struct goblin_slice key;
    struct goblin_slice resident;   /* the part's resident bytes, from its first byte on */
    struct gb_damaged_units *units; /* out: the numbers of damaged units are added here */
    uint64_t first_unit;            /* the number in `units` of the part's first unit */
};

/* Reads the part from the device again, unit by unit, and copies it to `out` with the resident
 * bytes in place of the stored ones. A unit that still fails its checksum is added to
 * `request->units`. Its damage is also reported, unless an earlier move has marked it
 * (format/damaged_units.h). Returns 0, -ENOMEM or the error of a read. */
int gb_damaged_read(struct goblin *store, struct gb_segment_reader *reader,
                    const struct gb_damaged_part *request, unsigned char *out);

#endif
