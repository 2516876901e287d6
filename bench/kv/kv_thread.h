/*
 * One thread of a step. It issues one operation at a time, verifies every result and keeps
 * counters.
 */
#ifndef GB_BENCH_KV_THREAD_H
#define GB_BENCH_KV_THREAD_H

#include <pthread.h>
#include <stdint.h>

#include "base/rng.h"
#include "bench/kv/kv_step.h"
#include "bench/worker/churn_counters.h"

/* The state that all threads of a task share. */
struct gb_kv_run {
    const struct gb_kv_task *task;
    void *engine;
    unsigned writers; /* number of threads that overwrite; each has its own subset of the keys */
    struct gb_kv_zipf zipf;      /* key popularity; only for mixes */
    pthread_mutex_t insert_lock; /* serializes inserts, so that key numbers appear in order */
};

/* The state of one thread. Only that thread may access it while it runs. */
struct gb_kv_thread {
    struct gb_kv_run *run;
    unsigned index;
    void *session;
    struct gb_rng rng;
    unsigned char *value; /* buffer for the value of a put */
    unsigned char *keys;  /* buffer for the GB_KV_BATCH_MAX keys of a multi-get */
    uint64_t until_ns;    /* when to stop; 0: after `count` operations */
    uint64_t count;
    uint64_t write_rate; /* bytes per second if this is the background writer; 0: a client thread */
    struct gb_churn_counters counters;
    /* These five counters are added to the fields of the same names in gb_kv_result. */
    uint64_t entries;
    uint64_t puts;
    uint64_t wrong;
    uint64_t stale;
    uint64_t missed;
    int rc;
};

/*
 * Creates the state of thread `index`, without starting the thread. Opens an engine session unless
 * `is_writer`, because puts need none. Returns NULL, with the error in *rc, on failure.
 *
 * Owns: free the result with gb_kv_thread_destroy.
 */
struct gb_kv_thread *gb_kv_thread_create(struct gb_kv_run *run, unsigned index, bool is_writer,
                                         int *rc);
void gb_kv_thread_destroy(struct gb_kv_thread *thread);

/* Runs operations until `until_ns`, or `count` of them, and stores any error in `rc`. This is the
 * start function for pthread_create; `arg` is a struct gb_kv_thread. */
void *gb_kv_thread_run(void *arg);

/* Scans all entries in order, and counts the wrong, stale and missing ones. Returns 0 or an engine
 * error. */
int gb_kv_thread_verify_all(struct gb_kv_thread *thread);

#endif
