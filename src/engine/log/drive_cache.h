/*
 * The volatile cache of a drive, and when to have it emptied. A write is done when the cache has
 * it, and the sync that comes later takes as long as what has gathered there; reads wait behind it.
 * Where a sync of little is quick, so that it is the bytes that take time, they are better asked
 * for often: then nobody waits for long. Where any sync takes its time they are not.
 *
 * So it is measured. Where a sync after d bytes takes t, reads wait in proportion to t^2 / d. Of
 * the powers of two, the drive's *step* is the one with which that is least. Now and then another
 * is tried for a few syncs, the less often the longer the step has held, and their median is set
 * against that of the few before them. Nothing older counts: drives have their moods.
 *
 * Threads: learning and rounds are the sealer's, the rest is for any. Atomics need no order: they
 * say when to do what is right at any time.
 */
#ifndef GB_ENGINE_DRIVE_CACHE_H
#define GB_ENGINE_DRIVE_CACHE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "engine/disk/drive_state.h"

struct goblin;

/* Below the least a sync is not worth the call; with the most a drive is left alone: segments that
 * are sealed have it synced as often. */
#define GB_DRIVE_CACHE_ORDERS 10u
#define GB_DRIVE_CACHE_LEAST  UINT64_C(0x20000)
#define GB_DRIVE_CACHE_MOST   (GB_DRIVE_CACHE_LEAST << (GB_DRIVE_CACHE_ORDERS - 1))

static inline uint64_t gb_drive_cache_step(const struct gb_drive_cache *cache)
{
    uint64_t step = atomic_load_explicit(&cache->step, memory_order_relaxed);
    return step != 0 ? step : GB_DRIVE_CACHE_LEAST;
}

/* A request reads from the drive. */
static inline void gb_drive_cache_read(struct gb_drive_cache *cache)
{
    const unsigned lasts = 2;
    if (atomic_load_explicit(&cache->reading, memory_order_relaxed) != lasts) {
        atomic_store_explicit(&cache->reading, lasts, memory_order_relaxed);
    }
}

static inline bool gb_drive_cache_is_read(const struct gb_drive_cache *cache)
{
    return atomic_load_explicit(&cache->reading, memory_order_relaxed) > 0;
}

/* Whether so many bytes are better written, and synced, now than with more. Never where nobody
 * reads. */
static inline bool gb_drive_cache_is_due(const struct gb_drive_cache *cache, uint64_t bytes)
{
    return gb_drive_cache_is_read(cache) && bytes >= gb_drive_cache_step(cache);
}

/* A write was handed to the drive: wakes the sealer when a sync is due. */
void gb_drive_cache_wrote(struct goblin *store, unsigned drive, uint64_t bytes);

/* A sync after so many bytes took so long. */
void gb_drive_cache_learn(struct gb_drive_cache *cache, uint64_t bytes, int64_t took_ns);

/* For the next few syncs the step is another: in turn one of the smaller, and twice what a sync
 * covers now. */
void gb_drive_cache_probe(struct gb_drive_cache *cache);

/* For background work that has time: waits, briefly, until no step of a drive that is read is being
 * written or synced. A request then finds one operation before it, not a row of them. */
void gb_drive_caches_yield(struct goblin *store);

/* Syncs drives of which it is due. Blocks. */
void gb_drive_caches_round(struct goblin *store);

#endif
