/*
 * Measures direct I/O with one thread of fio. The result shows what the drive and the kernel can
 * deliver to one core, which is the limit for a server that depends on the drive.
 */
#ifndef GB_BENCH_NET_FIO_H
#define GB_BENCH_NET_FIO_H

#include <stdint.h>

#include "bench/net/net_load.h"
#include "goblin/error.h"

enum gb_net_fio_pattern {
    GB_NET_FIO_NONE,
    GB_NET_FIO_RANDOM_4K,     /* random reads of 4 KiB, for a fixed time */
    GB_NET_FIO_RANDOM_64K,    /* random reads of 64 KiB, for a fixed time */
    GB_NET_FIO_RANDOM_1M,     /* random reads of 1 MiB, for a fixed time */
    GB_NET_FIO_SEQUENTIAL,    /* reads of 1 MiB through the file */
    GB_NET_FIO_SYNCED_WRITES, /* sequential writes of 1 MiB to a new file, synced every 64 MiB */
};

struct gb_net_fio_job {
    enum gb_net_fio_pattern pattern;
    uint64_t file_bytes;
    unsigned depth;  /* reads or writes in flight; 0: 4 */
    unsigned passes; /* how often GB_NET_FIO_SEQUENTIAL reads the file; 0: once */
};

struct gb_net_fio {
    const char *program;
    const char *dir; /* holds the file to read, which the first run writes */
    struct gb_net_fio_job job;
    uint64_t warm_ms;     /* random reads: a warm-up that is not counted */
    uint64_t duration_ms; /* random reads: the measured period */
    bool pin;             /* pin fio to the first CPU, like a server */
};

/*
 * Runs fio once, overwrites *counters with its results, and sets *cpu_s to its CPU time. Each read
 * or write counts as one requested key and one hit. No latencies are recorded.
 *
 * Blocks: until fio exits.
 *
 * Errors: the errno of starting fio; -ECHILD if it fails, as it does without io_uring or direct
 * I/O.
 */
int gb_net_fio_run(const struct gb_net_fio *fio, struct gb_net_counters *counters, double *cpu_s,
                   struct goblin_error *error);

#endif
