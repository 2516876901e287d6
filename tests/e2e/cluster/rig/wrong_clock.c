/* Preloaded into a node, puts its wall clock WRONG_CLOCK_S seconds ahead. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    const char *ahead_s = getenv("WRONG_CLOCK_S");
    long rc = syscall(SYS_clock_gettime, clock_id, tp);
    if (ahead_s != NULL && (clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE)) {
        tp->tv_sec += strtol(ahead_s, NULL, 10);
    }
    return (int)rc;
}
