/*
 * Measures syncs, chooses each drive's step, and syncs the drives. drive_cache.h describes the
 * method.
 */
#include "engine/log/drive_cache.h"

#include <math.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "engine/core/store.h"
#include "engine/log/lane.h"
#include "engine/util/error_kinds.h"

#define SECOND_NS       INT64_C(1000000000)
#define PROBE_NS        (SECOND_NS / 32) /* first interval between probes; doubles up to 1 s */
#define PROBE_DOUBLINGS 5u
#define PAUSE_NS        30000
#define WAIT_MAX_NS     INT64_C(2000000)
/* A larger step lengthens the longest wait, so it must win by this factor. */
#define LARGER_MARGIN   1.25F
#define MAJORITY        (GB_DRIVE_CACHE_SAMPLES / 2 + 1)

void gb_drive_cache_wrote(struct goblin *store, unsigned drive, uint64_t bytes)
{
    struct gb_drive_cache *cache = &store->drives[drive].cache;
    uint64_t before = atomic_fetch_add_explicit(&cache->bytes, bytes, memory_order_relaxed);
    /* Wake the sealer at most once per GB_DRIVE_CACHE_LEAST bytes. */
    bool crossed_boundary =
        before / GB_DRIVE_CACHE_LEAST != (before + bytes) / GB_DRIVE_CACHE_LEAST;
    if (crossed_boundary && gb_drive_cache_is_due(cache, before + bytes) && store->sealer.running) {
        gb_store_wake(store, GB_FLUSHER);
    }
}

/* ---- choosing the step ---------------------------------------------------------------------- */

/* Returns the median wait, or INFINITY with fewer than MAJORITY samples. It is computed as the
 * smallest sample that a MAJORITY of the samples do not exceed. */
static float median(const struct gb_drive_samples *samples)
{
    uint64_t count = gb_min(samples->count, GB_DRIVE_CACHE_SAMPLES);
    float result = INFINITY;
    for (unsigned i = 0; i < count; i++) {
        unsigned within = 0;
        for (unsigned j = 0; j < count; j++) {
            if (samples->waits[j] <= samples->waits[i]) {
                within++;
            }
        }
        result = within >= MAJORITY && samples->waits[i] < result ? samples->waits[i] : result;
    }
    return result;
}

static void end_probe(struct gb_drive_cache *cache)
{
    GB_DEV_ASSERT(cache->probing && cache->best.order < GB_DRIVE_CACHE_ORDERS);
    cache->probing = false;
    atomic_store_explicit(&cache->step, GB_DRIVE_CACHE_LEAST << cache->best.order,
                          memory_order_relaxed);
}

void gb_drive_cache_learn(struct gb_drive_cache *cache, uint64_t bytes, int64_t took_ns)
{
    if (bytes < GB_DRIVE_CACHE_LEAST) {
        return; /* another sync has already flushed the data */
    }
    struct gb_drive_samples *samples = cache->probing ? &cache->tried : &cache->best;
    samples->bytes = bytes;
    samples->waits[samples->count++ % GB_DRIVE_CACHE_SAMPLES] =
        (float)took_ns * (float)took_ns / (float)bytes;
    if (cache->probing && samples->count == GB_DRIVE_CACHE_SAMPLES) {
        float margin = samples->order > cache->best.order ? LARGER_MARGIN : 1;
        if (margin * median(samples) < median(&cache->best)) {
            cache->best = *samples;
            cache->probes = 0;
        }
        end_probe(cache);
    }
}

void gb_drive_cache_probe(struct gb_drive_cache *cache)
{
    const struct gb_drive_samples *best = &cache->best;
    if (best->count < MAJORITY) {
        return;
    }
    unsigned probe_number = cache->probes++;
    /* Even probes cycle through the orders below the best. Odd probes try the smallest step above
     * the size of the last sync, which may exceed the best step when writes are fast. */
    unsigned larger_order = 64 - (unsigned)__builtin_clzll(best->bytes / GB_DRIVE_CACHE_LEAST);
    uint64_t order = probe_number % 2 == 0 ? probe_number / 2 % gb_max(best->order, 1)
                                           : gb_min(larger_order, GB_DRIVE_CACHE_ORDERS - 1);
    GB_DEV_ASSERT(order < GB_DRIVE_CACHE_ORDERS);
    cache->tried = (struct gb_drive_samples){.order = (unsigned)order};
    cache->probing = order != best->order;
    atomic_store_explicit(&cache->step, GB_DRIVE_CACHE_LEAST << order, memory_order_relaxed);
}

/* Does the time-driven work for a drive with readers: counts `reading` down once a second, starts a
 * probe when one is due, and abandons a probe that has had no sync for a second. */
static void update_timers(struct gb_drive_cache *cache, int64_t now_ns)
{
    if (now_ns - cache->decayed_ns >= SECOND_NS) {
        cache->decayed_ns = now_ns;
        if (atomic_fetch_sub_explicit(&cache->reading, 1, memory_order_relaxed) == 1) {
            cache->probes = 0;
        }
    }
    uint64_t bytes = atomic_load(&cache->bytes);
    int64_t since_ns = now_ns - cache->probed_ns;
    if (!cache->probing) {
        if (bytes < GB_DRIVE_CACHE_LEAST ||
            since_ns < PROBE_NS << gb_min(cache->probes, PROBE_DOUBLINGS)) {
            return;
        }
        gb_drive_cache_probe(cache);
    } else if (!gb_drive_cache_is_due(cache, bytes)) {
        if (since_ns < SECOND_NS) {
            return;
        }
        end_probe(cache); /* too little is being written to reach the probed step */
    }
    cache->probed_ns = now_ns;
}

/* ---- one device operation at a time --------------------------------------------------------- */

/* Polls until `busy` returns false, for at most WAIT_MAX_NS. */
static void wait_briefly(struct goblin *store, bool (*busy)(struct goblin *store))
{
    const struct timespec pause = {.tv_nsec = PAUSE_NS};
    int64_t until_ns = gb_now_ns() + WAIT_MAX_NS;
    while (busy(store) && gb_now_ns() < until_ns) {
        (void)nanosleep(&pause, NULL);
    }
}

static bool any_lane_is_writing(struct goblin *store)
{
    bool writing = false;
    for (unsigned i = 0; !writing && i < store->lane_count; i++) {
        writing = gb_lane_is_writing(&store->lanes[i]);
    }
    return writing;
}

/* Returns whether a sync of some drive's step is due or in progress. */
static bool any_step_in_progress(struct goblin *store)
{
    bool in_progress = false;
    for (unsigned i = 0; !in_progress && i < store->drive_count; i++) {
        const struct gb_drive_cache *cache = &store->drives[i].cache;
        in_progress = gb_drive_cache_is_due(cache, atomic_load(&cache->bytes)) ||
                      atomic_load(&cache->syncing);
    }
    return in_progress;
}

void gb_drive_caches_yield(struct goblin *store)
{
    wait_briefly(store, any_step_in_progress);
}

/* ---- syncing ------------------------------------------------------------------------------- */

/* Returns whether the segment is on the drive and may hold data that is not yet durable. */
static bool has_unsynced_data(struct gb_segments *segments, struct gb_segment *segment,
                              unsigned drive)
{
    enum gb_segment_status status = gb_segments_status(segments, segment);
    return segment->drive == drive && gb_segment_status_is_log(status) &&
           (status == GB_SEGMENT_OPEN || atomic_load(&segment->dirty) ||
            atomic_load(&segment->stream_dirty));
}

/*
 * Flushes the drive's cache, and learns from the time that this takes. Syncing any file of the
 * drive flushes the cache, so the superblock's file is used.
 *
 * After a failure the drive may have dropped any data that was not yet durable, and the next sync
 * may still succeed (see gb_segment_sync). All segments with such data are therefore marked as
 * failing, unless the error only denied access.
 */
static void sync_drive(struct goblin *store, unsigned drive)
{
    struct gb_segments *segments = &store->segments;
    struct gb_drive_cache *cache = &store->drives[drive].cache;
    int64_t began_ns = gb_now_ns();
    atomic_store(&cache->syncing, true);
    uint64_t bytes = atomic_exchange(&cache->bytes, 0);
    gb_store_count_sync(store);
    int rc = store->io->ops->file_sync(store->drives[drive].identity_file);
    atomic_store(&cache->syncing, false);
    if (rc >= 0) {
        gb_drive_cache_learn(cache, bytes, gb_now_ns() - began_ns);
        return;
    }
    for (uint32_t i = 0; i < segments->count && !gb_error_is_no_access(rc); i++) {
        struct gb_segment *segment = &segments->table[i];
        if (has_unsynced_data(segments, segment, drive)) {
            gb_segments_mark_unsafe(segments, segment, rc);
        }
    }
}

void gb_drive_caches_tick(struct goblin *store)
{
    int64_t now_ns = gb_now_ns();
    for (unsigned i = 0; i < store->drive_count; i++) {
        struct gb_drive_cache *cache = &store->drives[i].cache;
        if (gb_drive_cache_has_readers(cache)) {
            update_timers(cache, now_ns);
        }
        if (gb_drive_cache_is_due(cache, atomic_load(&cache->bytes))) {
            /* So that a read can get in between the write and the sync. */
            wait_briefly(store, any_lane_is_writing);
            sync_drive(store, i);
        }
    }
}
