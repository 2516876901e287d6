/* Preloaded into a server, fails or delays pwrite and fdatasync. The folder FAILING_WRITES has the
 * switches: the files fail-pwrite, hold-fdatasync and so on. */
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PATH_BYTES 1024

static const char *path_of(char path[PATH_BYTES], const char *action, const char *call)
{
    const char *folder = getenv("FAILING_WRITES");
    (void)snprintf(path, PATH_BYTES, "%s/%s%s", folder != NULL ? folder : ".", action, call);
    return path;
}

static bool fails(const char *call)
{
    char path[PATH_BYTES];
    while (access(path_of(path, "hold-", call), F_OK) == 0) {
        (void)usleep(1000);
    }
    const bool is_failing = access(path_of(path, "fail-", call), F_OK) == 0;
    errno = EIO;
    return is_failing;
}

ssize_t pwrite(int fd, const void *buf, size_t n, off_t offset)
{
    return fails("pwrite") ? -1 : syscall(SYS_pwrite64, fd, buf, n, offset);
}

int fdatasync(int fildes)
{
    return fails("fdatasync") ? -1 : (int)syscall(SYS_fdatasync, fildes);
}
