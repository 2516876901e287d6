/*
 * A library that end-to-end tests preload into a server (LD_PRELOAD), to fail or delay its calls of
 * pwrite and fdatasync.
 *
 * The environment variable FAILING_WRITES names a folder, in which the test creates files as
 * switches. While fail-pwrite exists, pwrite fails with EIO. While hold-pwrite exists, pwrite
 * waits. The files fail-fdatasync and hold-fdatasync do the same for fdatasync.
 *
 * The library can also prepare a simulated power cut. If the folder has the file `undo`, the
 * library logs there what the test needs to take back writes that were never synced. Each pwrite
 * appends a line "W path offset length", and the bytes that it overwrites. Each successful
 * fdatasync appends "S path start 0", where start is the length that `undo` had when the sync
 * began. While the file `cut` exists, each call of either function lengthens it by a byte, and the
 * process kills itself once it has CUT_BYTES.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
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

/* Waits while `call` is held, and then returns whether it must fail. Sets errno in either case. */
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

/* Appends to the file `name` in the folder. Returns its new length, or -1 if it does not exist. */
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

/* Counts one call towards the power cut. Returns the length of `undo`, or -1 if it is absent. */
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

/* Appends a line to `undo`, followed by the `len` bytes that the file `fd` now has at `offset`. */
static void log_for_undo(char kind, int fd, off_t offset, size_t len)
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
        log_for_undo('W', fd, offset, n);
    }
    return fails("pwrite") ? -1 : syscall(SYS_pwrite64, fd, buf, n, offset);
}

int fdatasync(int fildes)
{
    const off_t start = begin_call();
    const int rc = fails("fdatasync") ? -1 : (int)syscall(SYS_fdatasync, fildes);
    if (rc == 0 && start >= 0) {
        log_for_undo('S', fildes, start, 0);
    }
    return rc;
}
