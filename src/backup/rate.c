/* Limits the rate of a transfer by sleeping. See rate.h. */
#include "backup/rate.h"

#include <time.h>

#include "base/bits.h"
#include "base/clock.h"

#define SECOND_NS UINT64_C(1000000000)

void gb_rate_wait(struct gb_rate *rate, uint64_t bytes)
{
    if (rate->bytes_s == 0) {
        return;
    }
    uint64_t now = gb_clock_ns();
    rate->due_ns = rate->due_ns == 0 ? now : gb_max(rate->due_ns, now - SECOND_NS / 10);
    rate->due_ns += bytes * SECOND_NS / rate->bytes_s;
    while (now < rate->due_ns) {
        const struct timespec pause = {.tv_nsec = (long)gb_min(rate->due_ns - now, SECOND_NS - 1)};
        (void)nanosleep(&pause, NULL);
        now = gb_clock_ns();
    }
}
