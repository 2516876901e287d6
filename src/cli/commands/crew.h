/*
 * A "crew" is a thread pool with one bounded job queue.
 *
 * One producer thread adds jobs with gb_crew_give, and waits while the queue is full. Every worker
 * thread runs the same function, which must call gb_crew_take until that returns false.
 */
#ifndef GB_CLI_CREW_H
#define GB_CLI_CREW_H

#include <pthread.h>
#include <stddef.h>

#define GB_CREW_MAX   64u
#define GB_CREW_QUEUE 256u

/* A job is a copy of the bytes passed to gb_crew_give. Owns: the worker that takes it frees
 * `bytes`. */
struct gb_crew_job {
    void *bytes;
    size_t len;
};

struct gb_crew {
    pthread_mutex_t lock;     /* guards the fields below, except `threads` */
    pthread_cond_t job_added; /* also signalled when the queue is closed */
    pthread_cond_t job_removed;
    /* A ring buffer with `count` jobs, starting at index `first`. */
    struct gb_crew_job jobs[GB_CREW_QUEUE];
    size_t first;
    size_t count;
    bool closed; /* no more jobs will be added */
    pthread_t threads[GB_CREW_MAX];
    unsigned thread_count;
};

/* Starts `workers` threads (1 to GB_CREW_MAX) that run work(arg), or fewer if the system refuses
 * some. Returns 0, or a negative errno if no thread could be started. */
int gb_crew_start(struct gb_crew *crew, unsigned workers, void *(*work)(void *), void *arg);

/* Queues a copy of `bytes` as a job. Returns 0 or -ENOMEM. Blocks: while the queue is full. */
int gb_crew_give(struct gb_crew *crew, const void *bytes, size_t len);

/* Removes the oldest job from the queue. Returns false once the queue is closed and empty. Blocks:
 * while the queue is empty. Threads: the workers. */
bool gb_crew_take(struct gb_crew *crew, struct gb_crew_job *job);

/* Closes the queue, waits until all jobs are done and all threads have exited, and destroys the
 * pool. */
void gb_crew_finish(struct gb_crew *crew);

#endif
