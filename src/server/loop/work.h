/*
 * The pool of worker threads for calls that may block: puts that wait for a device, durable puts,
 * streams, syncs, clears and walks over the store.
 *
 * A job is embedded in its request. Its `run` is called on a worker, and then its `done` on the
 * loop that submitted it, never before gb_work_submit has returned. Jobs start in the order of
 * submission. A job that finds no idle worker starts a new one, up to a limit, because group commit
 * works best with many concurrent waiters. No job may wait for another job.
 */
#ifndef GB_SERVER_WORK_H
#define GB_SERVER_WORK_H

#include <stdint.h>

#include "server/loop/loop.h"

struct gb_work;

enum gb_job_kind {
    GB_JOB_SHORT,
    /* It may pass millions of keys. Such jobs take turns on a quarter of the workers, and others
     * overtake them. */
    GB_JOB_WALK,
};

struct gb_job {
    struct gb_post post; /* links the job into the pool's queue, then posts it to its loop */
    struct gb_loop *loop;
    enum gb_job_kind kind;
    void (*run)(struct gb_job *job);
    void (*done)(struct gb_job *job);
};

struct gb_work_counts {
    unsigned threads;
    unsigned idle;
    unsigned waiting; /* jobs that no thread has taken yet */
    uint64_t done;
};

/* Creates the pool with one thread. Errors: -ENOMEM; -EAGAIN if that thread cannot be started. */
int gb_work_create(struct gb_work **out, unsigned max_threads);

/* Waits until all jobs have run, joins the threads and frees the pool. A loop with a job in
 * progress must still accept posts. `work` may be NULL. */
void gb_work_destroy(struct gb_work *work);

/* Queues a job. Never fails: if no further thread can be started, an existing one runs the job.
 * Owns: the pool owns the job until `done` is called.
 * Threads: the thread of `loop`, or a job of that loop. */
void gb_work_submit(struct gb_work *work, struct gb_loop *loop, struct gb_job *job);

/* Threads: any. */
struct gb_work_counts gb_work_counts(struct gb_work *work);

#endif
