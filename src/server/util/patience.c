/* Extends systemd's timeout from a thread: see extend_timeout.h. */
#include "server/util/patience.h"

#include <stdlib.h>
#include <time.h>

#include <systemd/sd-daemon.h>

#include "base/thread.h"

#define PERIOD_S 1

/* Requests another 30 seconds from systemd every PERIOD_S, until `ended` is posted. */
static void *extend_main(void *arg)
{
    struct gb_patience *extension = arg;
    for (;;) {
        struct timespec until;
        (void)clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += PERIOD_S;
        if (sem_timedwait(&extension->ended, &until) == 0) {
            return NULL;
        }
        (void)sd_notify(0, "EXTEND_TIMEOUT_USEC=30000000");
    }
}

void gb_patience_begin(struct gb_patience *extension)
{
    (void)sem_init(&extension->ended, 0, 0);
    extension->running =
        getenv("NOTIFY_SOCKET") != NULL &&
        gb_thread_start(&extension->thread, "goblin-patience", extend_main, extension) == 0;
}

void gb_patience_end(struct gb_patience *extension)
{
    if (extension->running) {
        (void)sem_post(&extension->ended);
        (void)pthread_join(extension->thread, NULL);
    }
    (void)sem_destroy(&extension->ended);
}
