/*
 * Reads and replaces the small files of a fixed length that a server keeps beside its store
 * (record_file.h). A write goes to NAME.new, which is synced and renamed to NAME, and then the
 * directory is synced. A crash therefore leaves either the old or the new contents.
 */
#include "server/util/record_file.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

int gb_record_file_read(const char *dir, const char *name, void *bytes, size_t len)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", dir, name);
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return -errno;
    }
    const bool is_whole = read(fd, bytes, len) == (ssize_t)len;
    (void)close(fd);
    return is_whole ? 0 : -EIO;
}

int gb_record_file_write(const char *dir, const char *name, const void *bytes, size_t len)
{
    char temporary[NAME_MAX];
    (void)snprintf(temporary, sizeof(temporary), "%s.new", name);
    int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) {
        return -errno;
    }
    errno = ENOSPC; /* reported after a short write, which sets no errno */
    int fd = openat(dir_fd, temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644);
    bool done = fd >= 0 && write(fd, bytes, len) == (ssize_t)len && fsync(fd) == 0 &&
                renameat(dir_fd, temporary, dir_fd, name) == 0 && fsync(dir_fd) == 0;
    int rc = done ? 0 : -errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    (void)close(dir_fd);
    return rc;
}
