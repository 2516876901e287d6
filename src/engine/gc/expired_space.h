/*
 * Finds the disk space of expired objects, so that garbage collection counts it as free.
 * expired_space.c describes the method.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_EXPIRED_SPACE_H
#define GB_ENGINE_EXPIRED_SPACE_H

#include "engine/core/store.h"

/* Measures the segment in which the most bytes may have expired. Returns false if none may have
 * enough to be worth collecting. */
bool gb_expired_space_measure(struct goblin *store);

/* Returns an upper bound on the bytes of the segment's live and unexpired records. Threads: any. */
static inline uint64_t gb_expired_space_unexpired(const struct goblin *store,
                                                  const struct gb_segment *segment)
{
    return gb_min(atomic_load(&segment->live_bytes),
                  store->segments.segment_bytes - atomic_load(&segment->expiry.dead_bytes));
}

/* Returns the bytes of the item that a record in the segment `slot` holds; 0 if it is dead. */
uint64_t gb_expired_space_live_span(const struct gb_entry *entry, const struct gb_item *item,
                                    uint32_t slot);

#endif
