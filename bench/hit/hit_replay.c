/*
 * The request loop of `goblin-bench hit-ratio`, which compares the hit ratios of several caches.
 * All caches are driven by this one loop, through the callbacks of struct gb_hit_cache, so they get
 * exactly the same requests. The counts go into the cache's *row* of results.
 *
 * A *trace* is a list of requests. A normal request is a get, followed by a put if the get misses.
 * An *upload* is a put alone. A trace has three consecutive ranges, of which the first and the last
 * may be empty:
 *
 *     | warm-up | measured requests | sample |
 *
 * The *warm-up* fills the cache, and is not counted. The *sample* measures what a cache keeps after
 * a crash: its gets are sent once before the cache is killed, and again after the restart
 * (GB_HIT_AFTER_KILL). Its misses are not stored, because they would otherwise be hits the second
 * time. hit.h describes the calls.
 */
#include "bench/hit/hit.h"
#include "bench/util/interrupt.h"

#include <errno.h>

/* Replays the requests in [first, end), and adds their counts to `row`. Returns 0, an error of the
 * cache, or -EINTR after a signal. */
static int replay_range(const struct gb_hit_trace *trace, uint64_t first, uint64_t end,
                        const struct gb_hit_cache *cache, struct gb_hit_row *row)
{
    for (uint64_t i = first; i < end; i++) {
        struct gb_hit_object object;
        gb_hit_workload_describe(trace, trace->requests[i].object, &object);
        int rc = GOBLIN_MISS;
        if (!trace->requests[i].is_upload) {
            rc = cache->get(cache->arg, &object);
            row->gets++;
            row->get_bytes += object.size_bytes;
        }
        if (rc == GOBLIN_OK) {
            row->hits++;
            row->hit_bytes += object.size_bytes;
        } else if (rc == GOBLIN_MISS && i < trace->count - trace->sample_count) {
            rc = cache->put(cache->arg, &object);
            row->put_bytes += object.key_len + object.size_bytes;
        }
        rc = gb_interrupt_seen() ? -EINTR : rc;
        if (rc < 0) {
            return rc;
        }
    }
    return 0;
}

int gb_hit_replay(const struct gb_hit_trace *trace, const struct gb_hit_cache *cache,
                  struct gb_hit_row *row)
{
    return replay_range(trace, 0, trace->count, cache, row);
}

int gb_hit_replay_part(const struct gb_hit_run *run, const struct gb_hit_cache *cache,
                       struct gb_hit_row *row)
{
    const struct gb_hit_trace *trace = run->trace;
    const uint64_t sample_at = trace->count - trace->sample_count;
    if (run->part == GB_HIT_AFTER_KILL) {
        return replay_range(trace, sample_at, trace->count, cache, row);
    }
    struct gb_hit_row warm_up = {};
    struct gb_hit_row sample = {};
    int rc = replay_range(trace, 0, trace->warm_up_count, cache, &warm_up);
    if (rc >= 0) {
        rc = cache->count(cache->arg, &warm_up.counters);
    }
    if (rc >= 0) {
        rc = replay_range(trace, trace->warm_up_count, sample_at, cache, row);
    }
    if (rc >= 0) {
        rc = cache->count(cache->arg, &row->counters);
    }
    if (rc >= 0) {
        rc = replay_range(trace, sample_at, trace->count, cache, &sample);
    }
    /* The cache's own counters run from its start, so subtract the warm-up. */
    row->counters.drive_hits -= warm_up.counters.drive_hits;
    row->counters.written_bytes -= warm_up.counters.written_bytes;
    row->hits_before_kill = sample.hits;
    return rc;
}
