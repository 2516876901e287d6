/*
 * Sets of checksum units that are known to be damaged, within one payload.
 *
 * When garbage collection moves a damaged value, it must not give wrong bytes a valid checksum. It
 * stores the complement of the checksum instead, which *marks* the unit. A read of a marked unit
 * fails as before, but recovery can still see that the unit was written completely.
 */
#ifndef GB_ENGINE_DAMAGED_UNITS_H
#define GB_ENGINE_DAMAGED_UNITS_H

#include <stddef.h>
#include <stdint.h>

/* A growable bitmap of unit numbers. A zeroed struct is the empty set. */
struct gb_damaged_units {
    uint64_t *bits;
    /* Number of elements in `bits`. */
    size_t words;
};

/* Returns the value that a checksum table holds for a marked unit. */
static inline uint64_t gb_marked_checksum(uint64_t checksum)
{
    return ~checksum;
}

/* Adds a unit to the set. Returns 0 or -ENOMEM. */
int gb_damaged_units_add(struct gb_damaged_units *units, uint64_t unit);
/* Frees the bitmap and leaves an empty set, which may be used again. */
void gb_damaged_units_fini(struct gb_damaged_units *units);

/* Marks the checksums in `table` that belong to units of the set. `table` holds `count` checksums,
 * starting with that of unit `first`. `units` may be NULL. Returns whether any unit was marked. */
bool gb_damaged_units_mark(const struct gb_damaged_units *units, uint64_t first, uint64_t count,
                           unsigned char *table);

#endif
