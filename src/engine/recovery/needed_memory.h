/*
 * Finds out how much memory the keys of a store need, if they do not fit in its limit.
 *
 * Problem: An open with too little memory should name an amount that suffices. After a crash only
 * the replay can find which keys exist, and it cannot hold them.
 *
 * Method: When the keys fill the memory, recovery continues with a *sample*: the keys whose hash
 * begins with a zero bit. Each time that fills the memory, one more bit must be zero. At the end,
 * the sample's memory is scaled up. This takes no longer than a successful open. The advice is a
 * limit whose plan (memory_plan.h) holds that much.
 *
 * Invariants: An open that has begun to sample fails, before it has written anything.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_NEEDED_MEMORY_H
#define GB_ENGINE_NEEDED_MEMORY_H

#include "base/units.h"
#include "engine/core/store.h"

/* Returns whether recovery loads the key. */
static inline bool gb_needed_memory_is_sampled(const struct goblin *store, const void *key,
                                               size_t key_len)
{
    unsigned bits = store->budget.overflow.sample_bits;
    return bits == 0 || gb_index_hash(store->index, key, key_len) >> (64 - bits) == 0;
}

/* Drops half of the sample. Returns false if it cannot be halved again. */
bool gb_needed_memory_halve_sample(struct goblin *store);

/* Writes a memory limit with which `store` would hold the keys of `holder` and take new ones, as
 * the option `total_memory` converts it. Both have the same index. Returns `text`. */
const char *gb_needed_memory_format(char text[GB_UNITS_TEXT], const struct goblin *store,
                                    const struct goblin *holder);

/* Explains that the write blocks and tables do not fit, with the memory that they need. */
void gb_needed_memory_explain_tables(struct goblin *store, bool has_default_lanes,
                                     struct goblin_error *error);

/* Explains that the keys do not fit, with the memory that they need. */
void gb_needed_memory_explain(struct goblin *store, struct goblin_error *error);

/* Logs a warning if the keys of an open store leave too little memory for normal work. */
void gb_needed_memory_warn(struct goblin *store);

#endif
