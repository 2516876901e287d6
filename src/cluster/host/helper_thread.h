/*
 * A thread that runs one blocking function on request, so that its owner never blocks. The node's
 * thread uses helper threads for syncs and jobs, and the stall monitor uses one for its probe.
 *
 * Threads: one owner calls all these functions. From gb_helper_thread_begin until
 * gb_helper_thread_poll returns true, `arg` belongs to the running function.
 */
#ifndef GB_CLUSTER_HELPER_THREAD_H
#define GB_CLUSTER_HELPER_THREAD_H

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

struct gb_helper_thread {
    int (*run)(void *arg); /* the owner sets this field and the next two before the start */
    void *arg;
    int wake_fd; /* an eventfd, written each time `run` has returned */

    pthread_t thread;
    /* Posted to request a run, or the thread's exit. */
    sem_t wakeup;
    bool started;
    /* A run has begun, and the owner has not collected its result yet. */
    bool busy;
    int result;
    _Atomic bool done; /* set after `result` is written */
    _Atomic bool stop;
};

/* Starts the thread, which waits for requests. Returns 0 or a negative errno. */
int gb_helper_thread_start(struct gb_helper_thread *helper, const char *name);
/* Waits for a running function to return, and ends the thread. Does nothing for a zeroed struct
 * that was never started. */
void gb_helper_thread_stop(struct gb_helper_thread *helper);
/* Requests one run of the function. The helper must not be busy. */
void gb_helper_thread_begin(struct gb_helper_thread *helper);
/* Returns true, once for each run, when the function has returned, and stores its result in
 * *result. Does not block. */
bool gb_helper_thread_poll(struct gb_helper_thread *helper, int *result);

#endif
