/* Starts named threads with signals blocked: see thread.h. */
#include "base/thread.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "base/low_fds.h"
#include "base/mapping.h"
#include "base/page_size.h"

#define CALLS_BYTES (32 * GB_KIB) /* of stack, for the calls of keep_stack_small */
#define DEEP_BYTES  (8 * GB_MIB)

struct thread_start {
    void *(*work)(void *);
    void *arg;
};

/* Before Linux 6.7, the few used pages of a stack may become a whole huge page. That can happen as
 * early as in pthread_create, so the unused part is also discarded. */
static void keep_stack_small(void)
{
    pthread_attr_t attributes;
    void *stack = NULL;
    size_t bytes = 0;
    if (pthread_getattr_np(pthread_self(), &attributes) == 0) {
        if (pthread_attr_getstack(&attributes, &stack, &bytes) == 0) {
            gb_mapping_allow_huge(stack, bytes, false);
            uintptr_t from = gb_align_up((uintptr_t)stack, gb_page_bytes());
            size_t unused = (uintptr_t)__builtin_frame_address(0) - from;
            if (unused > CALLS_BYTES && unused < bytes) {
                (void)madvise((void *)from, gb_align_down(unused - CALLS_BYTES, gb_page_bytes()),
                              MADV_DONTNEED);
            }
        }
        (void)pthread_attr_destroy(&attributes);
    }
}

static void *run_thread(void *arg)
{
    const struct thread_start start = *(struct thread_start *)arg;
    free(arg);
    keep_stack_small();
    return start.work(start.arg);
}

static int start_thread(pthread_t *thread, const pthread_attr_t *attributes, const char *name,
                        void *(*work)(void *), void *arg)
{
    struct thread_start *start = malloc(sizeof(*start));
    if (start == NULL) {
        return -ENOMEM;
    }
    *start = (struct thread_start){work, arg};
    sigset_t all;
    sigset_t before;
    (void)sigfillset(&all);
    /* If SIGBUS were blocked, a bus error would kill the process even if it has a handler. */
    (void)sigdelset(&all, SIGBUS);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    int rc = pthread_create(thread, attributes, run_thread, start);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (rc == 0) {
        bool acquired = gb_low_fds_acquire(); /* setting the name opens a file in /proc */
        (void)pthread_setname_np(*thread, name);
        gb_low_fds_release(acquired);
    } else {
        free(start);
    }
    return -rc;
}

int gb_thread_start(pthread_t *thread, const char *name, void *(*work)(void *), void *arg)
{
    return start_thread(thread, NULL, name, work, arg);
}

int gb_thread_start_deep(pthread_t *thread, const char *name, void *(*work)(void *), void *arg)
{
    pthread_attr_t attributes;
    size_t default_bytes = 0;
    int rc = -pthread_attr_init(&attributes);
    if (rc < 0) {
        return rc;
    }
    (void)pthread_attr_getstacksize(&attributes, &default_bytes);
    rc = -pthread_attr_setstacksize(&attributes, gb_max(default_bytes, DEEP_BYTES));
    if (rc == 0) {
        rc = start_thread(thread, &attributes, name, work, arg);
    }
    (void)pthread_attr_destroy(&attributes);
    return rc;
}
