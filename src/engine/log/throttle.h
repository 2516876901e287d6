/*
 * Slows writers down to the rate at which the cleaner frees space.
 *
 * Problem: Space becomes free a whole segment at a time. A writer that runs at full speed until no
 * segment is free then stops for as long as collecting the next one takes.
 *
 * Method: While free segments are short, each write spends *credit*. The cleaner earns credit byte
 * by byte, as it passes dead records. Writers may overdraw the credit by an advance, the *slack*;
 * beyond that, each write sleeps briefly. While fewer than half of the writers' target of free
 * segments are free, only a share of the freed bytes is credited. With full credit, writers would
 * keep the store at its last free segment permanently. A cache always gives full credit, because it
 * can free the next segment quickly.
 *
 * Invariants: The throttle delays a write by at most GB_THROTTLE_MS and never refuses it. Unused
 * credit accumulates to about one segment at most. The slack does not shrink until throttling ends.
 */
#ifndef GB_ENGINE_THROTTLE_H
#define GB_ENGINE_THROTTLE_H

#include "engine/core/store.h"

/* Estimates the log space that a record costs, including its summary entry, which repeats the
 * key. */
#define GB_THROTTLE_ENTRY_BYTES 24u /* a typical entry without its key, plus padding */
static inline uint64_t gb_throttle_cost(uint32_t key_len, uint64_t payload_len)
{
    uint64_t padding = payload_len > GB_PACKED_MAX ? GB_BLOCK / 2 : 0;
    return gb_span(key_len, payload_len) + padding + key_len + GB_THROTTLE_ENTRY_BYTES;
}

/* gb_throttle_wait spends credit for `bytes` that are about to be appended, and sleeps for up to
 * GB_THROTTLE_MS while the credit is exhausted. Call it with no lock held. */
#define GB_THROTTLE_MS 50u
void gb_throttle_wait_slow_path(struct goblin *store, uint64_t bytes);

static inline void gb_throttle_wait(struct goblin *store, uint64_t bytes)
{
    if (atomic_load_explicit(&store->throttle.tight, memory_order_relaxed)) {
        gb_throttle_wait_slow_path(store, bytes);
    }
}

/* For a writer that must not wait: returns whether gb_throttle_wait would sleep. After appending,
 * such a writer calls gb_throttle_spend. */
bool gb_throttle_would_wait(struct goblin *store, uint64_t bytes);

static inline void gb_throttle_spend(struct goblin *store, uint64_t bytes)
{
    if (atomic_load_explicit(&store->throttle.tight, memory_order_relaxed)) {
        atomic_fetch_sub(&store->throttle.credit, (int64_t)bytes);
    }
}

/* Returns whether a writer is waiting for credit or an eviction, or has waited recently. */
bool gb_throttle_has_delayed(const struct goblin *store);

/* Start or update throttling, and end it once enough segments are free again. `free` segments
 * are free, and the cleaner aims at `target`. Only the cleaner calls these and the next two
 * functions. */
void gb_throttle_begin(struct goblin *store, uint32_t free, uint32_t target);
void gb_throttle_end(struct goblin *store);

/* Returns the percentage of the slack that writers have not used, or 0 if a writer is waiting or
 * has waited recently. */
unsigned gb_throttle_percent_left(struct goblin *store);

/* Adds the writers' share of `bytes` to the credit. `bytes` is the space that the cleaner has
 * passed minus the space of the records that it moved, and may be negative. */
void gb_throttle_earn(struct goblin *store, int64_t bytes);

#endif
