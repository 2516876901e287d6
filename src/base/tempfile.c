/*
 * Creates temporary files that have no name, and so disappear when they are closed or the process
 * dies. It tries O_TMPFILE first. If the file system rejects that flag, it creates a file with a
 * random name and unlinks it at once.
 *
 * FUSE and NFS do not really unlink an open file, but rename it to a hidden name until it is
 * closed. A crash of the host leaves that file behind, and gb_tempfile_remove_leftovers removes it.
 * Errors are returned as a negative errno. tempfile.h describes the calls.
 */
#include "base/tempfile.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/low_fds.h"
#include "base/macros.h"

/* The name is random because the pid would not be unique: it is the same in every run of a
 * container. */
int gb_tempfile_choose_name(char name[GB_TEMPFILE_NAME_BYTES])
{
    uint64_t number = 0;
    if (getrandom(&number, sizeof(number), 0) != (ssize_t)sizeof(number)) {
        return -EIO;
    }
    (void)snprintf(name, GB_TEMPFILE_NAME_BYTES, ".goblin-%016" PRIx64 ".partial", number);
    return 0;
}

int gb_tempfile_open_with(const struct gb_tempfile_calls *calls, const char *dir, int flags)
{
    flags |= O_RDWR | O_EXCL | O_CLOEXEC;
    int fd = calls->open(calls->arg, dir, flags | O_TMPFILE);
    /* These three errors can mean that the file system or the kernel lacks O_TMPFILE. */
    if (fd != -EOPNOTSUPP && fd != -EISDIR && fd != -EINVAL) {
        return fd;
    }
    char name[GB_TEMPFILE_NAME_BYTES];
    char path[PATH_MAX];
    int rc = gb_tempfile_choose_name(name);
    if (rc < 0) {
        return rc;
    }
    if ((size_t)snprintf(path, sizeof(path), "%s/%s", dir, name) >= sizeof(path)) {
        return -ENAMETOOLONG;
    }
    fd = calls->open(calls->arg, path, flags | O_CREAT);
    if (fd >= 0 || fd == -EINVAL) { /* open may reject O_DIRECT after it has created the file */
        calls->unlink(calls->arg, path);
    }
    return fd;
}

/* Like open(2), but returns a negative errno for a failure. */
static int open_path(void *arg, const char *path, int flags)
{
    (void)arg;
    int fd = gb_low_fds_open(path, flags, 0600);
    return fd < 0 ? -errno : fd;
}

static void unlink_path(void *arg, const char *path)
{
    (void)arg;
    (void)unlink(path);
}

int gb_tempfile_open(const char *dir)
{
    static const struct gb_tempfile_calls plain = {.open = open_path, .unlink = unlink_path};
    return gb_tempfile_open_with(&plain, dir, 0);
}

/* Returns whether `name` is `prefix` followed by exactly `digits` hexadecimal digits. */
static bool is_generated(const char *name, const char *prefix, size_t digits)
{
    return gb_has_prefix(name, prefix) && strlen(name) == strlen(prefix) + digits &&
           strspn(name + strlen(prefix), "0123456789abcdef") == digits;
}

void gb_tempfile_remove_leftovers(const char *dir)
{
    DIR *listing = opendir(dir);
    if (listing == NULL) {
        return;
    }
    for (const struct dirent *entry = NULL; (entry = readdir(listing)) != NULL;) {
        if (is_generated(entry->d_name, ".fuse_hidden", 16) ||
            is_generated(entry->d_name, ".nfs", 24)) {
            (void)unlinkat(dirfd(listing), entry->d_name, 0);
        }
    }
    (void)closedir(listing);
}
