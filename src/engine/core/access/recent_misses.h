/*
 * Tells a value that is stored after a miss from an upload (ADR 52).
 *
 * Problem: One read keeps an object for another round through the log. That is right for a value
 * that was stored after a miss, because the read is the second request for it. But an upload is
 * stored for its first read, and build artifacts or the results of jobs get no other.
 *
 * Method: Each miss stores 16 bits of its key's hash in a fixed table, and nothing is ever removed.
 * A new key that the table lacks is *unasked*, and its first read earns no round (residency.h).
 *
 * Invariants: The table only advises. A lost or false entry moves one eviction by a round.
 *
 * Threads: any. All accesses are relaxed.
 */
#ifndef GB_ENGINE_RECENT_MISSES_H
#define GB_ENGINE_RECENT_MISSES_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct gb_recent_misses {
    _Atomic uint16_t *slots; /* NULL: the store evicts nothing, and every key counts as asked for */
    uint64_t mask;           /* the number of slots, a power of two, minus 1 */
};

static inline bool gb_recent_misses_has(const struct gb_recent_misses *misses, uint64_t hash)
{
    return misses->slots == NULL ||
           atomic_load_explicit(&misses->slots[hash & misses->mask], memory_order_relaxed) ==
               (uint16_t)(hash >> 48);
}

/* A key that keeps missing does not take the cache line from other threads again. */
static inline void gb_recent_misses_add(struct gb_recent_misses *misses, uint64_t hash)
{
    if (!gb_recent_misses_has(misses, hash)) {
        atomic_store_explicit(&misses->slots[hash & misses->mask], (uint16_t)(hash >> 48),
                              memory_order_relaxed);
    }
}

#endif
