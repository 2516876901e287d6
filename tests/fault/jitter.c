/*
 * A library to preload that holds threads up where they meet each other or the kernel, as a busy
 * host does once in a thousand runs: make jitter.
 *
 * Only programs below the directory GOBLIN_JITTER are held up, not the shells and clients around
 * them. No thread loses more than a quarter of its time, so that tests end.
 */
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <time.h>

#define SHORTEST_US 100
#define DOUBLINGS   10     /* the longest pause is 51 ms */
#define SHARE       4      /* a pause is paid for with as many times its length */
#define CREDIT_US   300000 /* of time without pauses, no more counts */

static bool enabled;
static _Thread_local unsigned seed;
static _Thread_local int64_t paid_until_us;

__attribute__((constructor)) static void enable(void)
{
    const char *dir = getenv("GOBLIN_JITTER");
    char program[PATH_MAX];
    enabled = dir != NULL && realpath((const char *)getauxval(AT_EXECFN), program) != NULL &&
              strncmp(program, dir, strlen(dir)) == 0;
}

static int64_t now_us(void)
{
    struct timespec now;
    (void)timespec_get(&now,
                       TIME_UTC); /* a test has a clock_gettime of its own, which comes here */
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static int draw(int below)
{
    if (seed == 0) {
        seed = (unsigned)now_us();
    }
    return rand_r(&seed) / (RAND_MAX / below + 1);
}

static void perhaps_pause(int one_in)
{
    if (!enabled || draw(one_in) != 0) {
        return;
    }
    int64_t now = now_us();
    if (paid_until_us > now) {
        return;
    }
    if (paid_until_us < now - CREDIT_US) {
        paid_until_us = now - CREDIT_US;
    }
    long pause_us = SHORTEST_US << draw(DOUBLINGS);
    paid_until_us += SHARE * pause_us;
    int fault = errno;
    (void)nanosleep(&(struct timespec){.tv_nsec = pause_us * 1000}, NULL);
    errno = fault;
}

/* What is held up takes and returns integers and pointers, which 64-bit ABIs pass alike. */
typedef long any_call(long a, long b, long c, long d, long e, long f, long g);

/* Stands in for `name`; pauses before it once in `one_in` calls, and as often after it. */
#define HOLD_UP(name, one_in)                                                                      \
    __attribute__((visibility("default"))) any_call held_##name __asm__(#name);                    \
    long held_##name(long a, long b, long c, long d, long e, long f, long g)                       \
    {                                                                                              \
        static any_call *_Atomic real;                                                             \
        if (real == NULL) {                                                                        \
            real = (any_call *)(uintptr_t)dlsym(RTLD_NEXT, #name);                                 \
        }                                                                                          \
        perhaps_pause(one_in);                                                                     \
        long result = real(a, b, c, d, e, f, g);                                                   \
        perhaps_pause(one_in);                                                                     \
        return result;                                                                             \
    }

HOLD_UP(pthread_create, 3)
HOLD_UP(pthread_mutex_lock, 60)
HOLD_UP(pthread_mutex_unlock, 60)
HOLD_UP(pthread_cond_wait, 5)
HOLD_UP(pthread_cond_timedwait, 5)
HOLD_UP(pthread_cond_signal, 10)
HOLD_UP(pthread_cond_broadcast, 10)
HOLD_UP(sem_post, 5)
HOLD_UP(syscall, 10)

HOLD_UP(accept4, 3)
HOLD_UP(connect, 4)
HOLD_UP(recv, 8)
HOLD_UP(send, 5)
HOLD_UP(sendmsg, 5)
HOLD_UP(shutdown, 4)
HOLD_UP(poll, 10)
HOLD_UP(epoll_wait, 10)

HOLD_UP(read, 12)
HOLD_UP(write, 8)
HOLD_UP(writev, 5)
HOLD_UP(close, 6)
HOLD_UP(fsync, 4)
HOLD_UP(fdatasync, 4)
HOLD_UP(renameat, 3)
HOLD_UP(madvise, 8)
HOLD_UP(io_uring_submit, 12)
HOLD_UP(io_uring_submit_and_wait, 12)
