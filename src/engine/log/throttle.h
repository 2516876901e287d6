/*
 * Writers beside a cleaner that makes room for them. Free segments come in large steps; a writer
 * that may go on until there are none stops for as long as the next one takes. So as soon as they
 * run short, writers spend credit, which the cleaner earns byte by byte as it passes what is dead,
 * and wait a little each when it is spent. While less than half of their segments are free they are
 * credited only a share: given all, they would keep the store at its last one for good. Not in a
 * cache, where the next free segment is never far.
 */
#ifndef GB_ENGINE_THROTTLE_H
#define GB_ENGINE_THROTTLE_H

#include "engine/core/store.h"

/* What a record costs: with its entry in the summary, which has the key once more. */
#define GB_THROTTLE_ENTRY_BYTES 24u /* of a usual one besides that, and padding */
static inline uint64_t gb_throttle_cost(uint32_t key_len, uint64_t payload_len)
{
    uint64_t padding = payload_len > GB_PACKED_MAX ? GB_BLOCK / 2 : 0;
    return gb_span(key_len, payload_len) + padding + key_len + GB_THROTTLE_ENTRY_BYTES;
}

/* About to append `bytes`; no lock is held. Waits at most GB_THROTTLE_MS, if at all. */
#define GB_THROTTLE_MS 50u
void gb_throttle_wait_slowly(struct goblin *store, uint64_t bytes);

static inline void gb_throttle_wait(struct goblin *store, uint64_t bytes)
{
    if (atomic_load_explicit(&store->throttle.tight, memory_order_relaxed)) {
        gb_throttle_wait_slowly(store, bytes);
    }
}

/* For a writer that must not wait: whether it would have to; and, having appended, that it did. */
bool gb_throttle_would_wait(struct goblin *store, uint64_t bytes);

static inline void gb_throttle_spend(struct goblin *store, uint64_t bytes)
{
    if (atomic_load_explicit(&store->throttle.tight, memory_order_relaxed)) {
        atomic_fetch_sub(&store->throttle.credit, (int64_t)bytes);
    }
}

/* The cleaner's: segments run short, or still do, `free` of the `target` that it is to keep;
 * there are enough again. */
void gb_throttle_begin(struct goblin *store, uint32_t free, uint32_t target);
void gb_throttle_end(struct goblin *store);

/* The cleaner's: how much of what writers may take in advance is left, of 100; 0: they wait, or
 * have lately. */
unsigned gb_throttle_left(struct goblin *store);

/* The cleaner's: so many bytes more than it moved are behind it. */
void gb_throttle_earn(struct goblin *store, int64_t bytes);

#endif
