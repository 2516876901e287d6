/*
 * Units of a payload that are known to be damaged.
 *
 * When garbage collection moves a damaged value, it must not give wrong bytes a valid checksum. It
 * stores the complement of the checksum instead, which *marks* the unit: a read fails as before,
 * and recovery can still tell that the unit was written completely.
 */
#ifndef GB_ENGINE_DAMAGED_UNITS_H
#define GB_ENGINE_DAMAGED_UNITS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A set of unit numbers. All zero: empty. */
struct gb_damaged_units {
    uint64_t *bits;
    size_t words;
};

static inline uint64_t gb_marked_sum(uint64_t checksum)
{
    return ~checksum;
}

/* Returns 0 or -ENOMEM. */
int gb_damaged_units_add(struct gb_damaged_units *units, uint64_t unit);
void gb_damaged_units_fini(struct gb_damaged_units *units);

/* `table` holds the checksums of `count` units, from number `first` on. Marks those in the set,
 * which may be NULL. Returns whether there was one. */
bool gb_damaged_units_mark(const struct gb_damaged_units *units, uint64_t first, uint64_t count,
                           unsigned char *table);

#endif
