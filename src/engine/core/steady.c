/* The store's own time, and its distance from the clock. */
#include "engine/core/steady.h"

#include <stdlib.h>
#include <time.h>

#include "engine/index/item.h"

#define STEP_MS    250 /* a smaller change of the skew is ignored */
#define READING_MS 2   /* the longest that a reading of both clocks may take */

/* Unlike CLOCK_MONOTONIC, it goes on while the machine is suspended. */
static int64_t since_boot_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The clock minus the time since boot. A thread that is preempted between them reads again. */
static int64_t measure_boot_ms(const struct goblin_options *options)
{
    for (;;) {
        int64_t before_ms = since_boot_ms();
        int64_t clock_ms = options->clock(options->clock_arg);
        if (since_boot_ms() - before_ms <= READING_MS) {
            return clock_ms - before_ms;
        }
    }
}

void gb_steady_init(struct gb_steady *steady, const struct goblin_options *options)
{
    steady->boot_ms = options->steady_expiry ? measure_boot_ms(options) : 0;
}

int64_t gb_steady_now_ms(struct gb_steady *steady, const struct goblin_options *options)
{
    int64_t skew_ms = atomic_load_explicit(&steady->skew_ms, memory_order_relaxed);
    int64_t now_ms = options->clock(options->clock_arg) + skew_ms;
    if (llabs(steady->boot_ms + since_boot_ms() - now_ms) <= STEP_MS) {
        return now_ms;
    }
    int64_t measured_ms = steady->boot_ms - measure_boot_ms(options);
    if (llabs(measured_ms - skew_ms) > STEP_MS - 2 * READING_MS) {
        atomic_store_explicit(&steady->skew_ms, measured_ms, memory_order_relaxed);
    }
    return steady->boot_ms + since_boot_ms();
}

int64_t gb_steady_shift(int64_t expires_ms, int64_t by_ms)
{
    const int64_t latest_ms = (int64_t)GB_SIZE_MASK;
    if (expires_ms <= 1 || expires_ms >= latest_ms) {
        return expires_ms;
    }
    int64_t moved_ms = expires_ms + by_ms;
    return moved_ms < 1 ? 1 : moved_ms > latest_ms ? latest_ms : moved_ms;
}
