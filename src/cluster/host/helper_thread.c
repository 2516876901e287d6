/* A thread that runs one blocking function on request. */
#include "cluster/host/helper_thread.h"

#include <sys/eventfd.h>

#include "base/thread.h"

static void *serve(void *arg)
{
    struct gb_helper_thread *errand = arg;
    for (;;) {
        if (sem_wait(&errand->asked) != 0) {
            continue;
        }
        if (errand->stop) {
            return NULL;
        }
        errand->result = errand->run(errand->arg);
        errand->done = true;
        (void)eventfd_write(errand->wake_fd, 1);
    }
}

int gb_helper_thread_start(struct gb_helper_thread *errand, const char *name)
{
    (void)sem_init(&errand->asked, 0, 0);
    int rc = gb_thread_start(&errand->thread, name, serve, errand);
    errand->started = rc == 0;
    return rc;
}

void gb_helper_thread_stop(struct gb_helper_thread *errand)
{
    if (errand->started) {
        errand->stop = true;
        (void)sem_post(&errand->asked);
        (void)pthread_join(errand->thread, NULL);
        (void)sem_destroy(&errand->asked);
        errand->started = false;
    }
}

void gb_helper_thread_begin(struct gb_helper_thread *errand)
{
    errand->busy = true;
    (void)sem_post(&errand->asked);
}

bool gb_helper_thread_take(struct gb_helper_thread *errand, int *result)
{
    if (!errand->done) {
        return false;
    }
    errand->done = false;
    errand->busy = false;
    *result = errand->result;
    return true;
}
