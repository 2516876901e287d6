/* Preloaded into a node, puts its wall clock WRONG_CLOCK_S seconds ahead. If WRONG_CLOCK_FILE names
 * a file, it does so only while that exists.
 *
 * With WRONG_CLOCK_STOPS_COARSE, the coarse monotonic clock stands still. A node reads that clock
 * only for the time limit of scripts. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    if (clock_id == CLOCK_MONOTONIC_COARSE && getenv("WRONG_CLOCK_STOPS_COARSE") != NULL) {
        *tp = (struct timespec){.tv_sec = 1};
        return 0;
    }
    const char *ahead_s = getenv("WRONG_CLOCK_S");
    const char *file = getenv("WRONG_CLOCK_FILE");
    const int error = errno;
    const bool is_wrong = ahead_s != NULL &&
                          (clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE) &&
                          (file == NULL || syscall(SYS_faccessat, AT_FDCWD, file, F_OK) == 0);
    errno = error;
    long rc = syscall(SYS_clock_gettime, clock_id, tp);
    if (is_wrong) {
        tp->tv_sec += strtol(ahead_s, NULL, 10);
    }
    return (int)rc;
}
