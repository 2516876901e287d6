/* The clock of --test-clock. */
#include "cli/util/testclock.h"

#include <stdatomic.h>
#include <time.h>

#include "base/clock.h"

int64_t gb_testclock_read(void *arg)
{
    const _Atomic int64_t *offset_ms = arg;
    /* Relaxed: the offset guards no other data. */
    return gb_wall_ms() + atomic_load_explicit(offset_ms, memory_order_relaxed);
}
