/*
 * Decides how often to sync a drive that is being read (docs/adr/0022-one-step-at-a-time.md).
 *
 * Problem: A write completes once it is in the drive's volatile cache. A later sync takes as long
 * as flushing all the bytes gathered there, and reads queue behind it. If a sync's time depends
 * mainly on those bytes, frequent small syncs keep every wait short. If each sync has a large fixed
 * cost, they make reads slower.
 *
 * Method: The sealer syncs the drive whenever a *step* of bytes has been written, and measures the
 * sync. If a sync of d bytes takes time t, the mean wait of reads is proportional to t^2 / d. The
 * step is the power of two with the lowest such cost. To find it, a *probe* uses another step for a
 * few syncs, and compares their median cost with that of the last few syncs at the best step.
 * Probes become rarer the longer the best step has held. Older samples are discarded, because a
 * drive's behaviour changes over time.
 *
 * Invariants: The step is between GB_DRIVE_CACHE_LEAST and GB_DRIVE_CACHE_MOST. No such sync
 * happens unless a request has read from the drive in the last second or two. Durability never
 * depends on these syncs.
 *
 * Threads: only the sealer calls gb_drive_cache_learn, gb_drive_cache_probe and
 * gb_drive_caches_tick; any thread may call the rest. The atomics need no ordering, because they
 * only affect the timing of writes and syncs that are correct at any time.
 */
#ifndef GB_ENGINE_DRIVE_CACHE_H
#define GB_ENGINE_DRIVE_CACHE_H

#include <stdatomic.h>
#include <stdint.h>

#include "engine/disk/drive_state.h"
#include "engine/disk/segment_state.h"

struct goblin;

/* The step is GB_DRIVE_CACHE_LEAST << order, from 128 KiB (the minimum) to 64 MiB (the maximum). A
 * smaller sync is not worth the system call. The maximum in effect turns these syncs off, because
 * sealing segments syncs the drive as often. */
#define GB_DRIVE_CACHE_ORDERS 10u
#define GB_DRIVE_CACHE_LEAST  UINT64_C(0x20000)
#define GB_DRIVE_CACHE_MOST   (GB_DRIVE_CACHE_LEAST << (GB_DRIVE_CACHE_ORDERS - 1))

/* Returns the current step in bytes. */
static inline uint64_t gb_drive_cache_step(const struct gb_drive_cache *cache)
{
    uint64_t step = atomic_load_explicit(&cache->step, memory_order_relaxed);
    return step != 0 ? step : GB_DRIVE_CACHE_LEAST;
}

/* Records that a request reads from the drive. The drive then counts as having readers until the
 * sealer, once a second, has counted `reading` down to 0. */
static inline void gb_drive_cache_read(struct gb_drive_cache *cache)
{
    const unsigned seconds = 2;
    if (atomic_load_explicit(&cache->reading, memory_order_relaxed) != seconds) {
        atomic_store_explicit(&cache->reading, seconds, memory_order_relaxed);
    }
}

/* Records that a request reads at `offset` of a segment on one of `drives`, unless those bytes are
 * *fresh*: among the last 16 MiB of an unsynced segment. Such a read is typically a writer's own,
 * of a value that it is about to change again. Small steps would slow that writer, and send more of
 * its reads to the drive. */
static inline void gb_drive_cache_read_segment(struct gb_drive *drives,
                                               const struct gb_segment *segment, uint64_t offset)
{
    const uint64_t fresh_bytes = UINT64_C(16) << 20;
    const bool is_fresh =
        atomic_load_explicit(&segment->dirty, memory_order_relaxed) &&
        atomic_load_explicit(&segment->written, memory_order_relaxed) <= offset + fresh_bytes;
    if (!is_fresh) {
        gb_drive_cache_read(&drives[segment->drive].cache);
    }
}

static inline bool gb_drive_cache_has_readers(const struct gb_drive_cache *cache)
{
    return atomic_load_explicit(&cache->reading, memory_order_relaxed) > 0;
}

/* Returns whether `bytes` should be written and synced now, rather than gathered with more. Always
 * false for a drive without readers. */
static inline bool gb_drive_cache_is_due(const struct gb_drive_cache *cache, uint64_t bytes)
{
    return gb_drive_cache_has_readers(cache) && bytes >= gb_drive_cache_step(cache);
}

/* Counts a write that was submitted to the drive, and wakes the sealer if a sync is due. */
void gb_drive_cache_wrote(struct goblin *store, unsigned drive, uint64_t bytes);

/* Adds a sample: a sync of `bytes` took `took_ns`. The last sample of a probe ends the probe, and
 * makes the probed step the best one if its cost is lower. */
void gb_drive_cache_learn(struct gb_drive_cache *cache, uint64_t bytes, int64_t took_ns);

/* Starts a probe, which uses another step for the next few syncs. Probes alternate between a step
 * below the best and twice the amount that a sync now covers. */
void gb_drive_cache_probe(struct gb_drive_cache *cache);

/* Waits, for at most 2 ms, until no drive with readers has a step that is due or being synced.
 * Background work that is not urgent calls this, so that a read queues behind one operation rather
 * than several. */
void gb_drive_caches_yield(struct goblin *store);

/* Syncs each drive whose step is due, and starts and ends probes. Blocks: on the device. */
void gb_drive_caches_tick(struct goblin *store);

#endif
