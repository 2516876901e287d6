/* Complete reads and writes: see fd.h. */
#include "base/fd.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

/* Returns whether to repeat a call that has failed with errno. After EAGAIN, it first waits for
 * `events`. */
static bool should_retry(int fd, short events)
{
    if (errno == EINTR) {
        return true;
    }
    if (errno != EAGAIN && errno != EWOULDBLOCK) {
        return false;
    }
    struct pollfd wait = {.fd = fd, .events = events};
    return poll(&wait, 1, -1) >= 0 || errno == EINTR;
}

int gb_read_all(int fd, void *buffer, size_t len, size_t *got)
{
    *got = 0;
    while (*got < len) {
        ssize_t n = read(fd, (char *)buffer + *got, len - *got);
        if (n == 0) {
            return 0;
        }
        if (n > 0) {
            *got += (size_t)n;
        } else if (!should_retry(fd, POLLIN)) {
            return -errno;
        }
    }
    return 0;
}

int gb_write_all(int fd, const void *data, size_t len)
{
    size_t done = 0;
    while (done < len) {
        ssize_t n = write(fd, (const char *)data + done, len - done);
        if (n >= 0) {
            done += (size_t)n;
        } else if (!should_retry(fd, POLLOUT)) {
            return -errno;
        }
    }
    return 0;
}
