/* Placeholders for closed standard descriptors: see stdfds.h. */
#include "base/stdfds.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

/* /dev/null would let `put /dev/stdin` and `get -o /dev/stdout` succeed, because those paths reopen
 * the file behind the descriptor. A symbolic link cannot be reopened. Without /proc those paths do
 * not resolve, so any file will do. */
static int open_placeholder(void)
{
    int fd = open("/proc/self", O_PATH | O_NOFOLLOW);
    return fd >= 0 ? fd : open("/", O_PATH);
}

int gb_stdfds_reserve(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        /* open() returns the lowest free descriptor, which is `fd`. */
        if (fcntl(fd, F_GETFD) < 0 && open_placeholder() < 0) {
            return -errno;
        }
    }
    return 0;
}
