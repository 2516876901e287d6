/*
 * The steps of `goblin-bench kv`, the task that runs one step on one engine, and its result.
 *
 * Keys are identified by number (see kv_values.h), and each overwrite of a key increments its
 * version. For each engine, the parent process shares one memory mapping with the child process
 * that runs the step. The mapping records which keys exist, which versions of each key a read may
 * return, and the result of the current step.
 *
 * A get must return a version no older than the last put that completed before the get began, and
 * no newer than the last put that began before the get ended.
 */
#ifndef GB_BENCH_KV_STEP_H
#define GB_BENCH_KV_STEP_H

#include <stdatomic.h>
#include <stdint.h>

#include "bench/engines/kv_engine.h"
#include "bench/kv/kv_values.h"
#include "bench/worker/churn_counters.h"
#include "bench/worker/churn_store.h"
#include "goblin/error.h"

enum gb_kv_kind {
    GB_KV_FILL,  /* put every key once into an empty engine */
    GB_KV_SOME,  /* a fixed number of overwrites of random keys */
    GB_KV_WRITE, /* overwrites of random keys for a fixed time */
    GB_KV_READ,
    GB_KV_MULTI,
    GB_KV_RANGE,
    GB_KV_MIX,
    GB_KV_CHECK, /* internal and not measured: read and verify every entry, in order */
};

/* The percentages of the operations in a YCSB mix. The remainder are gets. */
struct gb_kv_mix {
    unsigned update;
    unsigned insert;
    unsigned scan;
    unsigned modify; /* get a key, then update it */
    bool latest;     /* the newest keys are the most popular */
};

struct gb_kv_step {
    const char *name;
    const char *help;
    enum gb_kv_kind kind;
    bool random_order; /* for a fill: put the keys in random order */
    bool reverse;      /* for range scans: scan backwards */
    bool writer;       /* run a rate-limited background writer during the step */
    struct gb_kv_mix mix;
};

/* All steps that a user may name. An entry with a NULL name ends the table. */
extern const struct gb_kv_step gb_kv_steps[];
extern const struct gb_kv_step gb_kv_step_check;

/* Returns the step with the given name, or NULL. */
const struct gb_kv_step *gb_kv_step_find(const char *name, size_t len);

struct gb_kv_step_result {
    int code; /* 0, or a negative code that `error` describes */
    struct goblin_error error;
    struct gb_peer peer;
    double seconds; /* duration of the measurement */
    uint64_t ops;
    uint64_t entries; /* entries that the operations read */
    uint64_t puts;    /* including those of the background writer */
    double p50_us;
    double p99_us;
    double p999_us;
    double max_us;
    double gap_ms; /* the longest time that a thread went without completing an operation */
    double cpu_s;
    /* Written by the process from the first measured operation until settled. */
    uint64_t write_bytes;
    uint64_t disk_bytes; /* size of the engine's files after settling */
    uint64_t live_bytes; /* size of all existing keys and values */
    double settle_s;
    /* Background writes had not finished when the wait for them ended. */
    bool unsettled;
    uint64_t wrong;  /* entries with an unexpected key or wrong bytes */
    uint64_t stale;  /* entries with a version outside the permitted range */
    uint64_t missed; /* expected entries that were not returned */
};

/* The shared mapping of one engine. The parent sets its size and capacity. The child process writes
 * the other fields, and the parent reads them after the child has exited. */
struct gb_kv_shared {
    uint64_t mapped_bytes;
    uint64_t capacity; /* length of `versions` */
    /* Keys [0, keys) exist; writers store with release, readers load with acquire. */
    _Atomic uint64_t keys;
    struct gb_kv_step_result result;
    struct gb_churn_versions versions[];
};

/*
 * Maps the shared state for up to `capacity` keys. Returns NULL, with errno set, on error.
 *
 * Owns: free the result with gb_kv_shared_destroy.
 */
struct gb_kv_shared *gb_kv_shared_create(uint64_t capacity);
void gb_kv_shared_destroy(struct gb_kv_shared *shared);

/* The specification of one step on one engine. */
struct gb_kv_task {
    const struct gb_kv_step *step;
    const struct gb_kv_ops *ops;
    const struct gb_kv_values *values;
    struct gb_kv_shared *shared;
    struct gb_kv_config config;
    const char *cgroup;  /* the cgroup to join; NULL: none */
    uint64_t keys;       /* number of keys that a fill puts */
    double seconds;      /* duration of a timed step */
    double warm_s;       /* duration of the unmeasured warm-up before a timed step */
    bool fill_cache;     /* read every entry before the warm-up */
    unsigned range;      /* entries per range scan */
    unsigned batch;      /* keys per multi-get */
    uint64_t write_rate; /* bytes per second of the background writer */
    double settle_s;     /* maximum wait for the engine's background work */
    double zipf;         /* Zipf exponent of the key popularity in mixes */
    uint64_t seed;
};

/* Runs a task and stores its result in spec->shared->result. The calling process should exit
 * afterwards. */
void gb_kv_task_run(const struct gb_kv_task *spec);

#endif
