/*
 * Extends systemd's start or stop timeout while a large store opens or closes. Does nothing without
 * systemd.
 */
#ifndef GB_SERVER_EXTEND_TIMEOUT_H
#define GB_SERVER_EXTEND_TIMEOUT_H

#include <pthread.h>
#include <semaphore.h>

struct gb_extend_timeout {
    pthread_t thread;
    /* Posted to stop the thread. */
    sem_t ended;
    /* The thread was started. */
    bool running;
};

/* Starts a thread that extends the timeout every second. If that fails, the timeout is not
 * extended. */
void gb_extend_timeout_begin(struct gb_extend_timeout *extension);
/* Stops the thread and waits for it. */
void gb_extend_timeout_end(struct gb_extend_timeout *extension);

#endif
