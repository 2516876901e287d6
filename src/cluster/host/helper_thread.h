/*
 * A thread that runs one blocking function on request, so that the node's thread never waits for a
 * sync.
 *
 * Threads: all calls are the owner's. Between begin and take, `arg` belongs to the function.
 */
#ifndef GB_CLUSTER_HELPER_THREAD_H
#define GB_CLUSTER_HELPER_THREAD_H

#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <stdbool.h>

struct gb_helper_thread {
    int (*run)(void *arg); /* the owner sets these three */
    void *arg;
    int wake_fd; /* an eventfd, written when the function has returned */

    pthread_t thread;
    sem_t asked;
    bool started;
    bool busy;
    int result;
    _Atomic bool done; /* publishes `result` */
    _Atomic bool stop;
};

int gb_helper_thread_start(struct gb_helper_thread *errand, const char *name);
/* Waits for the function. Harmless for one that is zeroed and was not started. */
void gb_helper_thread_stop(struct gb_helper_thread *errand);
/* Not while it is busy. */
void gb_helper_thread_begin(struct gb_helper_thread *errand);
/* True once after each run. */
bool gb_helper_thread_take(struct gb_helper_thread *errand, int *result);

#endif
