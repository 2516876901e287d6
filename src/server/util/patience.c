/* Asks systemd for more time while a large store opens or closes. */
#include "server/util/patience.h"

#include <stdlib.h>
#include <time.h>

#include <systemd/sd-daemon.h>

#include "base/thread.h"

#define PERIOD_S 1

static void *ask(void *arg)
{
    struct gb_patience *patience = arg;
    for (;;) {
        struct timespec until;
        (void)clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += PERIOD_S;
        if (sem_timedwait(&patience->ended, &until) == 0) {
            return NULL;
        }
        (void)sd_notify(0, "EXTEND_TIMEOUT_USEC=30000000");
    }
}

void gb_patience_begin(struct gb_patience *patience)
{
    (void)sem_init(&patience->ended, 0, 0);
    patience->running = getenv("NOTIFY_SOCKET") != NULL &&
                        gb_thread_start(&patience->thread, "goblin-patience", ask, patience) == 0;
}

void gb_patience_end(struct gb_patience *patience)
{
    if (patience->running) {
        (void)sem_post(&patience->ended);
        (void)pthread_join(patience->thread, NULL);
    }
    (void)sem_destroy(&patience->ended);
}
