/* Maintains store time and its skew from the wall clock: see steady.h. */
#include "engine/core/steady.h"

#include <stdlib.h>
#include <time.h>

#include "base/assert.h"
#include "engine/index/item.h"

#define STEP_MS    250 /* a smaller change of the skew is ignored */
#define READING_MS 2   /* maximum time between the readings of the two clocks */

/* Returns CLOCK_BOOTTIME. Unlike CLOCK_MONOTONIC, it advances while the machine is suspended. */
static int64_t since_boot_ms(const struct gb_steady *steady)
{
    if (steady->simulated_since_boot_ms != NULL) {
        return *steady->simulated_since_boot_ms;
    }
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Returns the clock minus the time since boot, which changes only when the clock is stepped.
 * Retries if the thread was preempted between the two readings. */
static int64_t measure_boot_ms(const struct gb_steady *steady, const struct goblin_options *options)
{
    for (;;) {
        int64_t before_ms = since_boot_ms(steady);
        int64_t clock_ms = options->clock(options->clock_arg);
        if (since_boot_ms(steady) - before_ms <= READING_MS) {
            return clock_ms - before_ms;
        }
    }
}

/* Returns the skew with which a run starts. If the clock is earlier than its last recorded reading,
 * the positive skew lets store time continue from that reading. If an earlier run found the clock
 * set back, and the clock has now passed the time from which it was set back, it is taken to have
 * been corrected, and the skew is negative. Otherwise the skew is 0. */
static int64_t skew_at_open(const struct gb_state_clock *recorded, int64_t clock_ms)
{
    if (recorded->last_ms != 0 && clock_ms < recorded->last_ms - STEP_MS) {
        return recorded->last_ms - clock_ms;
    }
    bool corrected = clock_ms >= recorded->last_ms + recorded->set_back_ms - STEP_MS;
    return corrected ? -recorded->set_back_ms : 0;
}

void gb_steady_init(struct gb_steady *steady, const struct goblin_options *options,
                    const struct gb_io *io, const struct gb_state_clock *recorded)
{
    *steady = (struct gb_steady){.lock = PTHREAD_MUTEX_INITIALIZER,
                                 .simulated_since_boot_ms = io->since_boot_ms};
    if (!options->steady_expiry) {
        return;
    }
    int64_t boot_ms = measure_boot_ms(steady, options);
    int64_t skew_ms = skew_at_open(recorded, boot_ms + since_boot_ms(steady));
    steady->set_back_ms = recorded->set_back_ms + skew_ms;
    steady->corrected_skew_ms = -recorded->set_back_ms;
    atomic_init(&steady->boot_ms, boot_ms + skew_ms);
    atomic_init(&steady->skew_ms, skew_ms);
    atomic_init(&steady->phase, skew_ms > 0 ? GB_STEADY_BEHIND : GB_STEADY_SETTLED);
}

/* Measures the skew again after a suspected step of the clock. If the step corrects a clock that
 * was behind at the open, also accounts for the downtime, which is now known. */
static void follow_step_locked(struct gb_steady *steady, const struct goblin_options *options)
{
    GB_ASSERT_LOCKED(&steady->lock);
    int64_t skew_ms = atomic_load(&steady->boot_ms) - measure_boot_ms(steady, options);
    if (llabs(skew_ms - atomic_load(&steady->skew_ms)) <= STEP_MS - 2 * READING_MS) {
        return;
    }
    /* Negative while the clock is still behind. */
    int64_t downtime_ms = steady->corrected_skew_ms - skew_ms;
    int phase = atomic_load(&steady->phase);
    if (downtime_ms >= 0 && phase == GB_STEADY_BEHIND) {
        /* No expiry has been set since the open, so store time can jump forward. */
        atomic_fetch_add(&steady->boot_ms, downtime_ms);
        atomic_store(&steady->skew_ms, steady->corrected_skew_ms);
        atomic_store(&steady->phase, GB_STEADY_SETTLED);
        return;
    }
    atomic_store(&steady->skew_ms, skew_ms);
    if (downtime_ms >= 0 && phase == GB_STEADY_MIXED) {
        steady->owed_ms = downtime_ms;
        atomic_store(&steady->phase, downtime_ms > 0 ? GB_STEADY_OWING : GB_STEADY_SETTLED);
    }
}

int64_t gb_steady_now_ms(struct gb_steady *steady, const struct goblin_options *options)
{
    int64_t skew_ms = atomic_load_explicit(&steady->skew_ms, memory_order_relaxed);
    int64_t boot_ms = atomic_load_explicit(&steady->boot_ms, memory_order_relaxed);
    int64_t now_ms = options->clock(options->clock_arg) + skew_ms;
    if (llabs(boot_ms + since_boot_ms(steady) - now_ms) <= STEP_MS) {
        return now_ms;
    }
    (void)pthread_mutex_lock(&steady->lock);
    follow_step_locked(steady, options);
    (void)pthread_mutex_unlock(&steady->lock);
    return atomic_load(&steady->boot_ms) + since_boot_ms(steady);
}

int64_t gb_steady_import(struct gb_steady *steady, const struct goblin_options *options,
                         int64_t expires_ms)
{
    (void)gb_steady_now_ms(steady, options);
    if (atomic_load(&steady->phase) == GB_STEADY_BEHIND) {
        int behind = GB_STEADY_BEHIND;
        (void)pthread_mutex_lock(&steady->lock);
        (void)atomic_compare_exchange_strong(&steady->phase, &behind, GB_STEADY_MIXED);
        (void)pthread_mutex_unlock(&steady->lock);
    }
    bool settled = atomic_load(&steady->phase) == GB_STEADY_SETTLED;
    expires_ms =
        gb_steady_shift(expires_ms, atomic_load_explicit(&steady->skew_ms, memory_order_relaxed));
    /* An odd value marks the expiry as set after the open. */
    return settled ? expires_ms : expires_ms | 1;
}

int64_t gb_steady_snapshot(struct gb_steady *steady, const struct goblin_options *options,
                           struct gb_state_clock *clock)
{
    (void)gb_steady_now_ms(steady, options);
    (void)pthread_mutex_lock(&steady->lock);
    int64_t skew_ms = atomic_load(&steady->skew_ms);
    int64_t behind_ms = skew_ms - steady->corrected_skew_ms;
    clock->last_ms = atomic_load(&steady->boot_ms) + since_boot_ms(steady) - skew_ms;
    (void)pthread_mutex_unlock(&steady->lock);
    /* Record only the part of the set-back that has not been corrected yet. */
    behind_ms = behind_ms < steady->set_back_ms ? behind_ms : steady->set_back_ms;
    clock->set_back_ms = behind_ms > STEP_MS ? behind_ms : 0;
    return skew_ms;
}

int64_t gb_steady_shift(int64_t expires_ms, int64_t by_ms)
{
    const int64_t latest_ms = (int64_t)GB_SIZE_MASK;
    if (expires_ms <= 1 || expires_ms >= latest_ms) {
        return expires_ms;
    }
    int64_t moved_ms = expires_ms + by_ms;
    if (moved_ms < 1) {
        return 1;
    }
    return moved_ms > latest_ms ? latest_ms : moved_ms;
}
