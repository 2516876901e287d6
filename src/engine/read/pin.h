/*
 * Pins (ADR 32): a pin records where one value is stored, so that later requests can read that
 * value even after its key has been overwritten or deleted. Unlike gb_arena_pin, it holds no arena
 * block.
 */
#ifndef GB_ENGINE_PIN_H
#define GB_ENGINE_PIN_H

#include "engine/read/reader_internal.h"

struct goblin_pin {
    struct goblin_info info;
    uint64_t place; /* the item's disk location and sequence when it was pinned */
    uint64_t sequence;
    uint64_t generation; /* of the segment at `place` */
    uint32_t extent_count;
    uint32_t copied_bytes; /* payload bytes copied into `item`, of a value in RAM only */
    uint64_t restores;     /* of the table of segments, when the pin was made */
    bool on_disk;
    _Atomic uint32_t owners;
    struct gb_item *item; /* copy of header, key and extents, in the same allocation */
};

/* Creates a pin of `item` with the first five members of `state`. Returns GOBLIN_OK or -ENOMEM. */
int gb_pin_create(struct goblin_pin **out, struct goblin *store, const struct goblin_pin *state,
                  const struct gb_item *item);

/* Returns whether the item that `get` has found in the index is the pinned value. With `exactly` it
 * must be the same record. Otherwise equal version and sizes suffice, as for a value that garbage
 * collection has moved. */
bool gb_pin_matches(const struct goblin_pin *pin, const struct gb_get *get, bool exactly);

/* Counts `get`, whose range is set, as a reader of the segments from the range's first extent on,
 * and sets get->first_extent. Returns false, holding none, if one of them has been reused. */
bool gb_pin_hold_segments(const struct goblin_pin *pin, struct gb_get *get);

#endif
