/*
 * Remembers which keys have recently missed, so that a cache can distinguish a value that is stored
 * after a miss from an upload (ADR 52). A miss adds its key, and the put of a new key checks for
 * it.
 *
 * Problem: A cache evicts objects in the order in which they were written. An object that has been
 * read is *reinserted* instead, which means that it is written to the log again. One read justifies
 * that for a value that was stored after a miss, because the read is already the second request for
 * it. But an upload is stored for its first read, and build artifacts or the results of jobs get no
 * second one.
 *
 * Method: Each miss stores 16 bits of its key's hash in one slot of a fixed table. Entries are
 * overwritten, but never removed. A new key that is not in the table is *unasked*, and its first
 * read earns no reinsertion (core/residency/residency.h).
 *
 * Invariants: The table is only a hint. A lost or false entry costs or grants one reinsertion.
 *
 * Threads: any. All accesses are relaxed.
 */
#ifndef GB_ENGINE_RECENT_MISSES_H
#define GB_ENGINE_RECENT_MISSES_H

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

struct gb_recent_misses {
    _Atomic uint16_t *slots; /* NULL: the store evicts nothing, and every key counts as asked for */
    uint64_t mask;           /* the number of slots, a power of two, minus 1 */
};

/* Returns whether the key with this hash has recently missed. The low bits of the hash choose the
 * slot, and the top 16 bits are stored in it. */
static inline bool gb_recent_misses_has(const struct gb_recent_misses *misses, uint64_t hash)
{
    return misses->slots == NULL ||
           atomic_load_explicit(&misses->slots[hash & misses->mask], memory_order_relaxed) ==
               (uint16_t)(hash >> 48);
}

/* Notes a miss. The slot is written only if it changes, so a key that keeps missing does not keep
 * taking the cache line from other threads. */
static inline void gb_recent_misses_add(struct gb_recent_misses *misses, uint64_t hash)
{
    if (!gb_recent_misses_has(misses, hash)) {
        atomic_store_explicit(&misses->slots[hash & misses->mask], (uint16_t)(hash >> 48),
                              memory_order_relaxed);
    }
}

#endif
