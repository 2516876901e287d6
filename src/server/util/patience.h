/* Asks systemd for more time while a large store opens or closes. Does nothing without systemd. */
#ifndef GB_SERVER_PATIENCE_H
#define GB_SERVER_PATIENCE_H

#include <pthread.h>
#include <semaphore.h>
#include <stdbool.h>

struct gb_patience {
    pthread_t thread;
    sem_t ended;
    bool running;
};

void gb_patience_begin(struct gb_patience *patience);
void gb_patience_end(struct gb_patience *patience);

#endif
