/* A thread that runs one blocking function on request. */
#include "cluster/host/helper_thread.h"

#include <sys/eventfd.h>

#include "base/assert.h"
#include "base/thread.h"

static void *run_helper(void *arg)
{
    struct gb_helper_thread *helper = arg;
    for (;;) {
        if (sem_wait(&helper->wakeup) != 0) {
            continue;
        }
        if (helper->stop) {
            return NULL;
        }
        helper->result = helper->run(helper->arg);
        helper->done = true;
        (void)eventfd_write(helper->wake_fd, 1);
    }
}

int gb_helper_thread_start(struct gb_helper_thread *helper, const char *name)
{
    (void)sem_init(&helper->wakeup, 0, 0);
    int rc = gb_thread_start(&helper->thread, name, run_helper, helper);
    helper->started = rc == 0;
    return rc;
}

void gb_helper_thread_stop(struct gb_helper_thread *helper)
{
    if (helper->started) {
        helper->stop = true;
        (void)sem_post(&helper->wakeup);
        (void)pthread_join(helper->thread, NULL);
        (void)sem_destroy(&helper->wakeup);
        helper->started = false;
    }
}

void gb_helper_thread_begin(struct gb_helper_thread *helper)
{
    GB_DEV_ASSERT(!helper->busy);
    helper->busy = true;
    (void)sem_post(&helper->wakeup);
}

bool gb_helper_thread_poll(struct gb_helper_thread *helper, int *result)
{
    if (!helper->done) {
        return false;
    }
    GB_DEV_ASSERT(helper->busy);
    helper->done = false;
    helper->busy = false;
    *result = helper->result;
    return true;
}
