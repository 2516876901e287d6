/* The counts of each thread's work: see steps.h. */
#include "engine/util/steps.h"

#if GB_DEV_ASSERTS
static thread_local struct gb_steps totals;
#endif

void gb_steps_add(uint64_t steps, uint64_t moved_bytes)
{
#if GB_DEV_ASSERTS
    totals.steps += steps;
    totals.moved_bytes += moved_bytes;
#else
    (void)steps;
    (void)moved_bytes;
#endif
}

struct gb_steps gb_steps_get(void)
{
#if GB_DEV_ASSERTS
    return totals;
#else
    return (struct gb_steps){};
#endif
}

struct gb_steps gb_steps_since(struct gb_steps start)
{
    struct gb_steps now = gb_steps_get();
    return (struct gb_steps){now.steps - start.steps, now.moved_bytes - start.moved_bytes};
}
