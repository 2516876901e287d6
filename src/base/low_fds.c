/*
 * Puts placeholders on closed standard descriptors while the library creates a descriptor: see
 * low_fds.h.
 */
#include "base/low_fds.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define LOW_COUNT 3

/* This state is global because the descriptor table is. `lock` guards it. The placeholders stay
 * until the last user releases them. */
static struct {
    pthread_mutex_t lock;
    unsigned users;
    bool occupied[LOW_COUNT];
} placeholders = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Returns whether descriptors 0 to 2 are all open. poll(2) reports an O_PATH placeholder as closed
 * too, so a thread never relies on placeholders that another thread may be about to release. */
static bool are_all_open(void)
{
    struct pollfd fds[LOW_COUNT] = {{.fd = 0}, {.fd = 1}, {.fd = 2}};
    return poll(fds, LOW_COUNT, 0) >= 0 &&
           ((fds[0].revents | fds[1].revents | fds[2].revents) & POLLNVAL) == 0;
}

bool gb_low_fds_acquire(void)
{
    if (are_all_open()) {
        return false;
    }
    (void)pthread_mutex_lock(&placeholders.lock);
    placeholders.users++;
    /* open(2) returns the lowest free number, so repeat it until the result is above 2. */
    int fd = open("/", O_PATH | O_CLOEXEC);
    for (; fd >= 0 && fd < LOW_COUNT; fd = open("/", O_PATH | O_CLOEXEC)) {
        placeholders.occupied[fd] = true;
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    (void)pthread_mutex_unlock(&placeholders.lock);
    return true;
}

/* Returns whether `fd` is still a placeholder. The application may have replaced it with a file of
 * its own, using dup2(2). */
static bool is_placeholder(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_PATH) != 0;
}

void gb_low_fds_release(bool acquired)
{
    if (!acquired) {
        return;
    }
    int saved = errno;
    (void)pthread_mutex_lock(&placeholders.lock);
    placeholders.users--;
    for (int fd = 0; placeholders.users == 0 && fd < LOW_COUNT; fd++) {
        if (placeholders.occupied[fd] && is_placeholder(fd)) {
            (void)close(fd);
        }
        placeholders.occupied[fd] = false;
    }
    (void)pthread_mutex_unlock(&placeholders.lock);
    errno = saved;
}

int gb_low_fds_open(const char *path, int flags, mode_t mode)
{
    bool acquired = gb_low_fds_acquire();
    int fd = open(path, flags, mode);
    gb_low_fds_release(acquired);
    return fd;
}

int gb_low_fds_eventfd(unsigned count, int flags)
{
    bool acquired = gb_low_fds_acquire();
    int fd = eventfd(count, flags);
    gb_low_fds_release(acquired);
    return fd;
}
