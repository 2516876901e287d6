/*
 * Records the results of lookups for residency, eviction, admission and the hit report. get_small.c
 * does the same for its hits in a cheaper way.
 */
#ifndef GB_ENGINE_USAGE_H
#define GB_ENGINE_USAGE_H

#include "engine/read/reader_internal.h"

/* Returns whether a request with these flags counts as a get, and as a hit or a miss. */
static inline bool gb_usage_is_get(unsigned flags)
{
    return (flags & (GOBLIN_GET_QUIET | GOBLIN_GET_AUXILIARY)) == 0;
}

/* Where a lookup is counted, and the flags of its request. */
struct gb_usage {
    struct goblin *store;
    struct gb_hot_sampler *hot;
    unsigned flags;
};

static inline struct gb_usage gb_usage_of(struct goblin_reader *reader, unsigned flags)
{
    return (struct gb_usage){reader->store, &reader->hot, flags};
}

/* Counts an access to an item from gb_catalog_find, and returns its new access count. */
unsigned gb_usage_count_hit(struct gb_usage usage, const struct gb_item *item, uint64_t hash);

/* The part of that which most hits do not need: the samples, and the write of a RAM-only object. */
void gb_usage_record_hit(struct gb_usage usage, const struct gb_item *item, uint64_t hash);

/* Counts why a lookup missed. `expired`: the index still has the expired object. */
void gb_usage_count_miss(struct gb_usage usage, struct goblin_slice key, uint64_t hash,
                         bool expired);

/* Counts the cause of a get that has found its object, but misses because it cannot be read. */
void gb_usage_count_loss(const struct gb_get *get);

#endif
