/* Preloaded into a program on the synchronous I/O path. Reads of segment files fail while the file
 * named by FAIL_READS_WHILE exists, and their writes while that of FAIL_WRITES_WHILE does. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool fails(const char *variable, int fd)
{
    const char *trigger = getenv(variable);
    if (trigger == NULL || access(trigger, F_OK) != 0) {
        return false;
    }
    char name[32];
    char target[1024] = "";
    (void)snprintf(name, sizeof(name), "/proc/self/fd/%d", fd);
    bool is_segment =
        readlink(name, target, sizeof(target) - 1) > 0 && strstr(target, ".seg") != NULL;
    errno = EIO;
    return is_segment;
}

ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset)
{
    return fails("FAIL_READS_WHILE", fd) ? -1 : syscall(SYS_pread64, fd, buf, nbytes, offset);
}

ssize_t pwrite(int fd, const void *buf, size_t n, off_t offset)
{
    return fails("FAIL_WRITES_WHILE", fd) ? -1 : syscall(SYS_pwrite64, fd, buf, n, offset);
}
