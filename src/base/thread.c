/* Starts named threads with signals blocked: see thread.h. */
#include "base/thread.h"

#include <signal.h>

#include "base/low_fds.h"

int gb_thread_start(pthread_t *thread, const char *name, void *(*work)(void *), void *arg)
{
    sigset_t all;
    sigset_t before;
    (void)sigfillset(&all);
    /* If SIGBUS were blocked, a bus error would kill the process even if it has a handler. */
    (void)sigdelset(&all, SIGBUS);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    int rc = pthread_create(thread, NULL, work, arg);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (rc == 0) {
        bool acquired = gb_low_fds_acquire(); /* setting the name opens a file in /proc */
        (void)pthread_setname_np(*thread, name);
        gb_low_fds_release(acquired);
    }
    return -rc;
}
