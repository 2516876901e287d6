/* Preloaded into a node, fails preads with EIO while the file FAILING_READS exists: all, or those
 * of files whose path contains FAILING_READS_IN. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool is_affected(int fd)
{
    const char *part = getenv("FAILING_READS_IN");
    char name[32];
    char target[1024] = "";
    (void)snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    return part == NULL ||
           (readlink(name, target, sizeof(target) - 1) > 0 && strstr(target, part) != NULL);
}

ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset)
{
    const char *path = getenv("FAILING_READS");
    if (path != NULL && access(path, F_OK) == 0 && is_affected(fd)) {
        errno = EIO;
        return -1;
    }
    return syscall(SYS_pread64, fd, buf, nbytes, offset);
}
