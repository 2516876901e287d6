/* Extends systemd's timeout from a thread: see extend_timeout.h. */
#include "server/util/extend_timeout.h"

#include <time.h>

#include "base/thread.h"
#include "server/util/supervisor.h"

#define PERIOD_S 1

/* Requests another 30 seconds from systemd every PERIOD_S, until `ended` is posted. */
static void *extend_main(void *arg)
{
    struct gb_extend_timeout *extension = arg;
    for (;;) {
        struct timespec until;
        (void)clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += PERIOD_S;
        if (sem_timedwait(&extension->ended, &until) == 0) {
            return NULL;
        }
        gb_supervisor_notify("EXTEND_TIMEOUT_USEC=30000000");
    }
}

void gb_extend_timeout_begin(struct gb_extend_timeout *extension)
{
    (void)sem_init(&extension->ended, 0, 0);
    extension->running = false;
    if (gb_supervisor_is_waiting()) {
        extension->running =
            gb_thread_start(&extension->thread, "goblin-patience", extend_main, extension) == 0;
    }
}

void gb_extend_timeout_end(struct gb_extend_timeout *extension)
{
    if (extension->running) {
        (void)sem_post(&extension->ended);
        (void)pthread_join(extension->thread, NULL);
    }
    (void)sem_destroy(&extension->ended);
}
