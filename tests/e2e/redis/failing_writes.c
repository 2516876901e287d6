/* Preloaded into a server, fails or delays pwrite and fdatasync. The folder FAILING_WRITES has the
 * switches: the files fail-pwrite, hold-fdatasync and so on.
 *
 * It can also prepare a power cut. If that folder has the file `undo`, each pwrite appends a line
 * "W path offset length" and the bytes that it replaces. Each fdatasync appends "S path start 0",
 * where start is the length of `undo` when it began. While the file `cut` exists, each call
 * lengthens it by a byte, and the process kills itself at CUT_BYTES. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define PATH_BYTES 1024
#define CUT_BYTES  100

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

/* Returns the file's new length, or -1 if it does not exist. */
static off_t append(const char *name, const struct iovec *parts, int count)
{
    char path[PATH_BYTES];
    const int fd = open(path_of(path, "", name), O_WRONLY | O_APPEND | O_CLOEXEC);
    if (fd < 0) {
        return -1;
    }
    const off_t len = writev(fd, parts, count) >= 0 ? lseek(fd, 0, SEEK_CUR) : -1;
    (void)close(fd);
    return len;
}

/* Returns the length of `undo`, or -1. */
static off_t begin_call(void)
{
    char path[PATH_BYTES];
    char byte = 0;
    struct stat undo;
    if (append("cut", &(struct iovec){&byte, 1}, 1) >= CUT_BYTES) {
        (void)raise(SIGKILL);
    }
    return stat(path_of(path, "", "undo"), &undo) == 0 ? undo.st_size : -1;
}

static void note(char kind, int fd, off_t offset, size_t len)
{
    char path[64];
    char target[PATH_BYTES] = "";
    char line[2 * PATH_BYTES];
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    const int copy = open(path, O_RDONLY | O_CLOEXEC); /* without O_DIRECT */
    void *old = calloc(1, len + 1);
    if (old == NULL || readlink(path, target, sizeof(target) - 1) < 0 ||
        (len > 0 && pread(copy, old, len, offset) < 0)) {
        abort();
    }
    const int line_len =
        snprintf(line, sizeof(line), "%c %s %lld %zu\n", kind, target, (long long)offset, len);
    (void)append("undo", (struct iovec[]){{line, (size_t)line_len}, {old, len}}, 2);
    free(old);
    (void)close(copy);
}

ssize_t pwrite(int fd, const void *buf, size_t n, off_t offset)
{
    if (begin_call() >= 0) {
        note('W', fd, offset, n);
    }
    return fails("pwrite") ? -1 : syscall(SYS_pwrite64, fd, buf, n, offset);
}

int fdatasync(int fildes)
{
    const off_t start = begin_call();
    const int rc = fails("fdatasync") ? -1 : (int)syscall(SYS_fdatasync, fildes);
    if (rc == 0 && start >= 0) {
        note('S', fildes, start, 0);
    }
    return rc;
}
