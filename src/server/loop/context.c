/* Statistics of the whole server: see context.h. */
#include "server/loop/context.h"

#include "base/clock.h"
#include "server/loop/loop.h"

int64_t gb_context_uptime_ms(const struct gb_context *context)
{
    return (int64_t)(gb_clock_ns() / 1000000) - context->started_ms;
}

void gb_context_sum_metrics(const struct gb_context *context, struct gb_metrics_snapshot *snapshot)
{
    for (unsigned i = 0; i < context->loop_count; i++) {
        gb_metrics_sum(snapshot, context->loops[i]->metrics);
    }
}
