/* Starts named threads with signals blocked: see thread.h. */
#include "base/thread.h"

#include <signal.h>

#include "base/low_fds.h"
#include "base/mapping.h"

/* Before Linux 6.7, the few used pages of a stack may become a whole huge page. */
static void keep_stack_small(pthread_t thread)
{
    pthread_attr_t attributes;
    void *stack = NULL;
    size_t bytes = 0;
    if (pthread_getattr_np(thread, &attributes) == 0) {
        if (pthread_attr_getstack(&attributes, &stack, &bytes) == 0) {
            gb_mapping_allow_huge(stack, bytes, false);
        }
        (void)pthread_attr_destroy(&attributes);
    }
}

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
        keep_stack_small(*thread);
    }
    return -rc;
}
