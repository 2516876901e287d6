/*
 * Measures random direct reads of 4 KiB with one thread of fio. The result shows how many reads the
 * drive and the kernel can deliver to one core.
 */
#ifndef GB_BENCH_NET_FIO_H
#define GB_BENCH_NET_FIO_H

#include <stdbool.h>
#include <stdint.h>

#include "bench/net/net_load.h"
#include "goblin/error.h"

struct gb_net_fio {
    const char *program;
    const char *dir; /* holds fio's data file, which the first run writes */
    uint64_t file_bytes;
    uint64_t warm_ms; /* a warm-up that is not counted */
    uint64_t duration_ms;
    unsigned depth; /* reads in flight */
    bool pin;       /* pin fio to the first CPU, like a server */
};

/*
 * Runs fio once, overwrites *counters with its results, and sets *cpu_s to its CPU time. Each read
 * counts as one requested key and one hit. No latencies are recorded.
 *
 * Blocks: until fio exits.
 *
 * Errors: the errno of starting fio; -ECHILD if it fails, as it does without io_uring or direct
 * I/O.
 */
int gb_net_fio_run(const struct gb_net_fio *fio, struct gb_net_tally *counters, double *cpu_s,
                   struct goblin_error *error);

#endif
