/* Reading a payload that garbage collection has to move although it fails its checksums. */
#ifndef GB_ENGINE_DAMAGED_H
#define GB_ENGINE_DAMAGED_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"
#include "engine/format/damaged_units.h"

struct gb_damaged_part {
    struct gb_part part;
    struct goblin_slice key;
    struct goblin_slice resident;   /* what RAM has of the part, from its first byte on */
    struct gb_damaged_units *units; /* where the damaged ones are added, */
    uint64_t first_unit;            /* with this number for the first of the part */
};

/* Reads the part from the device again, unit by unit, and copies it to `out` with the resident
 * bytes in place of the stored ones. A unit that still fails its checksum is damaged; if it was not
 * marked yet, that is reported. Returns 0, -ENOMEM or the error of a read. */
int gb_damaged_read(struct goblin *store, struct gb_segment_reader *tape,
                    const struct gb_damaged_part *what, unsigned char *out);

#endif
