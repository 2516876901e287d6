/* Placeholders for closed standard descriptors: see stdfds.h. */
#include "base/stdfds.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

/* Opens the symbolic link /proc/self itself, as a placeholder that cannot be reopened. With
 * /dev/null, `put /dev/stdin` and `get -o /dev/stdout` would succeed, because those paths reopen
 * the file that the descriptor refers to. Without /proc those paths do not resolve, so any file is
 * safe. */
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
