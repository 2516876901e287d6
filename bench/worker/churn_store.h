/*
 * The shared memory of one engine in the churn benchmark, which measures reads during overwrites.
 * It holds the settings, the expected version of every object and the measurements. Both the parent
 * process and the engine's worker process map it.
 *
 * Values carry versions, so that stale reads can be detected. Version v of object i is the
 * generated value with the number (v << 32 | i), and has the object's size. Populating writes
 * version 0, and every overwrite writes the next version. A get must return a version that is no
 * older than the last overwrite that returned before the get began, and no newer than the last
 * overwrite that began before the get ended.
 */
#ifndef GB_BENCH_CHURN_STORE_H
#define GB_BENCH_CHURN_STORE_H

#include <stdatomic.h>
#include <stdint.h>

#include "bench/worker/churn_counters.h"

enum gb_churn_phase {
    GB_CHURN_IDLE,  /* reads only */
    GB_CHURN_BUSY,  /* reads during overwrites */
    GB_CHURN_AFTER, /* reads only, right after the overwrites */
    GB_CHURN_PHASES,
};

/* A snapshot of the cumulative write counters and of the space gauges. */
struct gb_churn_counts {
    uint64_t user_bytes;        /* bytes of keys and values overwritten */
    uint64_t engine_user_bytes; /* user bytes as counted by the engine; 0: not counted */
    uint64_t engine_bytes;      /* bytes written to the device, as counted by the engine */
    uint64_t process_bytes;     /* bytes written by this process, as counted by the kernel */
    uint64_t device_bytes;      /* bytes written to the block device by all processes */
    /* True if device_bytes is valid. */
    bool has_device;
    uint64_t live_bytes; /* this and the next two: gauges from gb_engine_stats; 0: not reported */
    uint64_t disk_used_bytes;
    uint64_t disk_file_bytes;
};

/* The versions of the last overwrite of one object that has begun, and of the last that has
 * succeeded. The writer stores with release and the reader loads with acquire, so a get sees every
 * version that ended before the get began. */
struct gb_churn_versions {
    _Atomic uint32_t begun;
    _Atomic uint32_t ended;
};

struct gb_churn_store {
    uint64_t mapped_bytes;
    /* Set by the parent before the worker process starts. */
    uint64_t write_rate; /* bytes per second; 0: unlimited */
    uint64_t read_rate;  /* reads per second; 0: unlimited, one at a time */
    uint64_t seed;
    /* Written by the worker process; the parent reads these only between orders. */
    struct gb_churn_counts counts;
    struct gb_churn_counters reads[GB_CHURN_PHASES];
    struct gb_churn_counters writes;
    struct gb_churn_timeline read_timeline;
    struct gb_churn_timeline write_timeline;
    uint8_t phases[GB_CHURN_SECONDS_MAX]; /* the enum gb_churn_phase of each second */
    uint64_t seconds; /* length of all intervals so far, and thus the rows used in the timelines */
    double cpu_seconds[GB_CHURN_PHASES];
    uint64_t refused;      /* puts that found the store full */
    uint64_t wrong;        /* gets whose bytes matched no version of the object */
    uint64_t stale;        /* gets that returned a version outside the allowed range */
    uint64_t lost;         /* objects missing in the final inspection */
    uint64_t checked;      /* objects looked up in the final inspection */
    bool quiet;            /* the last GB_WORKER_SETTLE saw writes stop before its timeout */
    double settle_seconds; /* duration of that order */
    uint64_t object_count;
    struct gb_churn_versions versions[];
};

/* Maps zeroed shared memory for `objects` objects. Owns: the caller frees it with
 * gb_churn_store_destroy. Errors: returns NULL and sets errno. */
struct gb_churn_store *gb_churn_store_create(uint64_t objects);
void gb_churn_store_destroy(struct gb_churn_store *store);

/* Convert between a version of an object and the number from which its value is generated. */
uint64_t gb_churn_value(uint64_t object, uint32_t version);
uint32_t gb_churn_value_version(uint64_t value);

#endif
