/*
 * A thread pool with one bounded job queue.
 *
 * One producer thread adds jobs with gb_thread_pool_submit, and waits while the queue is full.
 * Every worker thread runs the same function, which must call gb_thread_pool_take until that
 * returns false.
 */
#ifndef GB_CLI_THREAD_POOL_H
#define GB_CLI_THREAD_POOL_H

#include <pthread.h>
#include <stddef.h>

#define GB_THREAD_POOL_MAX   64u
#define GB_THREAD_POOL_QUEUE 256u

/* A job is a copy of the bytes passed to gb_thread_pool_submit. Owns: the worker that takes it
 * frees `bytes`. */
struct gb_thread_pool_job {
    void *bytes;
    size_t len;
};

struct gb_thread_pool {
    pthread_mutex_t lock;     /* guards the fields below, except `threads` */
    pthread_cond_t job_added; /* also signalled when the queue is closed */
    pthread_cond_t job_removed;
    /* A ring buffer with `count` jobs, starting at index `first`. */
    struct gb_thread_pool_job jobs[GB_THREAD_POOL_QUEUE];
    size_t first;
    size_t count;
    bool closed; /* no more jobs will be added */
    pthread_t threads[GB_THREAD_POOL_MAX];
    unsigned thread_count;
};

/* Starts `workers` threads (1 to GB_THREAD_POOL_MAX) that run work(arg), or fewer if the system
 * refuses some. Returns 0, or a negative errno if no thread could be started. */
int gb_thread_pool_start(struct gb_thread_pool *pool, unsigned workers, void *(*work)(void *),
                         void *arg);

/* Queues a copy of `bytes` as a job. Returns 0 or -ENOMEM. Blocks: while the queue is full. */
int gb_thread_pool_submit(struct gb_thread_pool *pool, const void *bytes, size_t len);

/* Removes the oldest job from the queue. Returns false once the queue is closed and empty. Blocks:
 * while the queue is empty. Threads: the workers. */
bool gb_thread_pool_take(struct gb_thread_pool *pool, struct gb_thread_pool_job *job);

/* Closes the queue, waits until all jobs are done and all threads have exited, and destroys the
 * pool. */
void gb_thread_pool_finish(struct gb_thread_pool *pool);

#endif
