/* Keeps the writers' credit while free segments are short. throttle.h describes the method. */
#include "engine/log/throttle.h"

#include <time.h>

#include "base/clock.h"
#include "engine/log/lane_internal.h"

#define SLEEP_NS  2000000L
#define RECENT_NS INT64_C(50000000)

/* Returns the bytes by which writers may overdraw the credit. */
static int64_t slack(const struct goblin *store)
{
    return atomic_load_explicit(&store->throttle.slack, memory_order_relaxed);
}

void gb_throttle_wait_slow_path(struct goblin *store, uint64_t bytes)
{
    struct gb_throttle *throttle = &store->throttle;
    if (!store->cleaner.running) {
        return; /* without a cleaner thread, no credit would be earned during the sleep */
    }
    int64_t left = atomic_fetch_sub(&throttle->credit, (int64_t)bytes) - (int64_t)bytes;
    bool waited = false;
    for (unsigned ms = 0; ms < GB_THROTTLE_MS && left < -slack(store); ms += SLEEP_NS / 1000000) {
        const struct timespec pause = {.tv_nsec = SLEEP_NS};
        atomic_store_explicit(&throttle->waited_ns, gb_now_ns(), memory_order_relaxed);
        (void)nanosleep(&pause, NULL);
        waited = true;
        if (!atomic_load(&throttle->tight)) {
            break;
        }
        left = atomic_load(&throttle->credit);
    }
    if (waited) {
        gb_counters_add_shared(&store->counters, GB_COUNT_puts_delayed, 1);
    }
}

bool gb_throttle_would_wait(struct goblin *store, uint64_t bytes)
{
    struct gb_throttle *throttle = &store->throttle;
    return atomic_load_explicit(&throttle->tight, memory_order_relaxed) && store->cleaner.running &&
           atomic_load(&throttle->credit) - (int64_t)bytes < -slack(store);
}

void gb_throttle_begin(struct goblin *store, uint32_t free, uint32_t target)
{
    struct gb_throttle *throttle = &store->throttle;
    uint32_t reserve =
        (uint32_t)gb_min(gb_lane_reserved_segments(store, GB_PRIORITY_PLAIN), target);
    /* The share falls below 100% when writers have fewer free segments than half of their target.
     * The reserve counts towards neither number. */
    uint64_t usable = free > reserve ? free - reserve : 0;
    uint64_t half_target = store->options.mode != GOBLIN_MODE_CACHE ? (target - reserve) / 2 : 0;
    throttle->share = (unsigned)gb_min(100, 100 * (usable + 1) / (half_target + 1));
    /* The slack is half of the free segments that writers may use. It is never lowered during
     * throttling, because writers that have used it would stop until the difference is earned. */
    int64_t advance = (int64_t)(usable * store->segments.segment_bytes / 2);
    bool tight = atomic_load(&throttle->tight);
    if (!tight || advance > slack(store)) {
        atomic_store(&throttle->slack, advance);
    }
    if (!tight) {
        atomic_store(&throttle->credit, 0);
        atomic_store(&throttle->tight, true);
    }
}

void gb_throttle_end(struct goblin *store)
{
    atomic_store(&store->throttle.tight, false);
}

bool gb_throttle_has_delayed(const struct goblin *store)
{
    int64_t waited_ns = atomic_load_explicit(&store->throttle.waited_ns, memory_order_relaxed);
    return gb_now_ns() - waited_ns < RECENT_NS ||
           atomic_load(&store->evictions.key_limit.waiting) > 0;
}

unsigned gb_throttle_percent_left(struct goblin *store)
{
    if (gb_throttle_has_delayed(store)) {
        return 0;
    }
    int64_t advance = slack(store);
    int64_t left = advance + atomic_load_explicit(&store->throttle.credit, memory_order_relaxed);
    if (left <= 0) {
        return 0;
    }
    return left >= advance ? 100 : (unsigned)(100 * left / advance);
}

void gb_throttle_earn(struct goblin *store, int64_t bytes)
{
    /* Cap the credit at one segment: more would let a burst of writes through later. */
    int64_t max_credit = (int64_t)store->segments.segment_bytes;
    int64_t earned = bytes * store->throttle.share / 100;
    int64_t credit = atomic_fetch_add(&store->throttle.credit, earned) + earned;
    if (credit > max_credit) {
        (void)atomic_compare_exchange_strong(&store->throttle.credit, &credit, max_credit);
    }
}
