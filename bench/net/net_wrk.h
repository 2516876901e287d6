/*
 * Applies a load with wrk instead of the built-in generator, to show what a stock client sees. wrk
 * reads 8 KiB a call, so with large responses the client is the bottleneck. It checks no values.
 */
#ifndef GB_BENCH_NET_WRK_H
#define GB_BENCH_NET_WRK_H

#include "bench/net/net_load.h"
#include "goblin/error.h"

struct gb_net_wrk {
    const char *program;
    const char *dir; /* for wrk's script and output */
};

/*
 * Requests the first object of the load's schedule over plain HTTP, in a closed loop. The duration
 * is rounded to whole seconds, and there is no warm-up. Overwrites *counters, which get no
 * latencies, and sets *p99_us to wrk's figure.
 *
 * Blocks: until wrk exits.
 *
 * Errors: the errno of starting wrk; -EINTR; -ECHILD if it fails.
 */
int gb_net_wrk_run(const struct gb_net_wrk *wrk, const struct gb_net_load *load,
                   struct gb_net_counters *counters, double *p99_us, struct goblin_error *error);

#endif
