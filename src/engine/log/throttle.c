/* Credit of writers while free segments are short. */
#include "engine/log/throttle.h"

#include <time.h>

#include "base/clock.h"
#include "engine/log/lane_internal.h"

#define STEP_NS   2000000L
#define LATELY_NS INT64_C(50000000)

static int64_t slack(const struct goblin *store)
{
    return atomic_load_explicit(&store->throttle.slack, memory_order_relaxed);
}

void gb_throttle_wait_slowly(struct goblin *store, uint64_t bytes)
{
    struct gb_throttle *throttle = &store->throttle;
    if (!store->cleaner.running) {
        return; /* a store that does its own rounds */
    }
    int64_t left = atomic_fetch_sub(&throttle->credit, (int64_t)bytes) - (int64_t)bytes;
    bool waited = false;
    for (unsigned ms = 0; ms < GB_THROTTLE_MS && left < -slack(store); ms += STEP_NS / 1000000) {
        const struct timespec pause = {.tv_nsec = STEP_NS};
        atomic_store_explicit(&throttle->waited_ns, gb_now_ns(), memory_order_relaxed);
        (void)nanosleep(&pause, NULL);
        waited = true;
        if (!atomic_load(&throttle->tight)) {
            break;
        }
        left = atomic_load(&throttle->credit);
    }
    if (waited) {
        gb_tally_add_shared(&store->tally, GB_COUNT_puts_delayed, 1);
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
    uint32_t reserve = gb_lane_reserve_segments(store, GB_CLAIM_PLAIN);
    uint64_t theirs = free > reserve ? free - reserve : 0;
    uint64_t enough = store->options.mode == GOBLIN_MODE_STORE ? (target - reserve) / 2 : 0;
    throttle->share = (unsigned)gb_min(100, 100 * (theirs + 1) / (enough + 1));
    /* Writers may take half of the free segments that are theirs in advance. That is not called in
     * when they have: they would stop until it is earned. */
    int64_t advance = (int64_t)(theirs * store->segments.segment_bytes / 2);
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

unsigned gb_throttle_left(struct goblin *store)
{
    int64_t waited_ns = atomic_load_explicit(&store->throttle.waited_ns, memory_order_relaxed);
    if (gb_now_ns() - waited_ns < LATELY_NS) {
        return 0;
    }
    int64_t most = slack(store);
    int64_t left = most + atomic_load_explicit(&store->throttle.credit, memory_order_relaxed);
    return left <= 0 ? 0 : left >= most ? 100 : (unsigned)(100 * left / most);
}

void gb_throttle_earn(struct goblin *store, int64_t bytes)
{
    /* What nobody needs is not saved up: it would let a burst through later. */
    int64_t most = (int64_t)store->segments.segment_bytes;
    int64_t theirs = bytes * store->throttle.share / 100;
    int64_t credit = atomic_fetch_add(&store->throttle.credit, theirs) + theirs;
    if (credit > most) {
        (void)atomic_compare_exchange_strong(&store->throttle.credit, &credit, most);
    }
}
