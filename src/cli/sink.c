/* Standard output, or a file that is treated as cp treats it. */
#include "cli/sink.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "cli/stream.h"

#define LINKS_MAX 40u

void gb_sink_init(struct gb_sink *sink, const char *path)
{
    bool standard = path == NULL || strcmp(path, "-") == 0;
    *sink = (struct gb_sink){.path = standard ? NULL : path, .fd = -1};
}

/* `name` in the directory of `path`, or NULL. */
static char *beside(const char *path, const char *name)
{
    const char *slash = name[0] == '/' ? NULL : strrchr(path, '/');
    char *joined = NULL;
    int len = slash != NULL ? (int)(slash + 1 - path) : 0;
    return asprintf(&joined, "%.*s%s", len, path, name) < 0 ? NULL : joined;
}

/* NULL for a link in /proc: it stands for an open descriptor, which a rename would leave behind. */
static char *follow_links(const char *path)
{
    struct stat proc = {.st_dev = 0};
    struct stat st;
    (void)lstat("/proc/self", &proc);
    char *at = strdup(path);
    for (unsigned i = 0; at != NULL && lstat(at, &st) == 0 && S_ISLNK(st.st_mode); i++) {
        char text[PATH_MAX] = "";
        bool leads =
            i < LINKS_MAX && st.st_dev != proc.st_dev && readlink(at, text, sizeof(text) - 1) > 0;
        char *next = leads ? beside(at, text) : NULL;
        free(at);
        at = next;
    }
    return at;
}

/* Makes the new file what `old_fd` is, but for the bytes. False: it cannot be. */
static bool imitate(int fd, int old_fd)
{
    struct stat old;
    struct stat made;
    return fstat(old_fd, &old) == 0 && fstat(fd, &made) == 0 && made.st_dev == old.st_dev &&
           flistxattr(fd, NULL, 0) <= 0 && flistxattr(old_fd, NULL, 0) <= 0 &&
           fchown(fd, old.st_uid, old.st_gid) == 0 && fchmod(fd, old.st_mode & 0777) == 0;
}

static void forget_names(struct gb_sink *sink)
{
    free(sink->temporary);
    free(sink->target);
    sink->temporary = NULL;
    sink->target = NULL;
}

/* `old_fd` is the existing file, or -1. False: the file must be written in place. */
static bool open_temporary(struct gb_sink *sink, int old_fd)
{
    char name[64];
    (void)snprintf(name, sizeof(name), ".goblin-%ld.partial", (long)getpid());
    sink->target = follow_links(sink->path);
    sink->temporary = sink->target != NULL ? beside(sink->target, name) : NULL;
    if (sink->temporary == NULL) {
        forget_names(sink);
        return false;
    }
    mode_t mode = sink->precious || old_fd >= 0 ? 0600 : 0666;
    sink->fd = open(sink->temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    if (sink->fd >= 0 && old_fd >= 0 && !imitate(sink->fd, old_fd)) {
        (void)close(sink->fd);
        (void)unlink(sink->temporary);
        sink->fd = -1;
    }
    if (sink->fd < 0) {
        forget_names(sink);
    }
    return sink->fd >= 0;
}

int gb_sink_open(struct gb_sink *sink)
{
    if (sink->path == NULL) {
        sink->fd = STDOUT_FILENO;
        return 0;
    }
    struct stat st;
    int old_fd = open(sink->path, O_WRONLY | O_CLOEXEC | O_NOCTTY);
    if (old_fd < 0 && errno != ENOENT) {
        return -errno;
    }
    if (old_fd >= 0 && (fstat(old_fd, &st) != 0 || !S_ISREG(st.st_mode))) {
        sink->fd = old_fd;
        return 0;
    }
    int result = 0;
    if ((old_fd >= 0 && st.st_nlink != 1) || !open_temporary(sink, old_fd)) {
        sink->fd = open(sink->path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC,
                        sink->precious ? 0600 : 0666);
        result = sink->fd >= 0 ? 0 : -errno;
    }
    if (old_fd >= 0) {
        (void)close(old_fd);
    }
    return result;
}

int gb_sink_write(struct gb_sink *sink, const void *data, size_t len)
{
    int result = gb_stream_write(sink->fd, data, len);
    if (sink->precious) {
        /* The device works while more is read, instead of all at the end. */
        (void)sync_file_range(sink->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    }
    return result;
}

static void sync_directory(const char *path)
{
    char *name = beside(path, ".");
    int fd = name != NULL ? open(name, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (fd >= 0) {
        (void)fsync(fd); /* some file systems cannot */
        (void)close(fd);
    }
    free(name);
}

int gb_sink_close(struct gb_sink *sink, bool keep)
{
    int result = 0;
    if (keep && sink->precious && sink->fd >= 0 && fsync(sink->fd) != 0 && errno != EINVAL) {
        result = -errno;
    }
    if (sink->path != NULL && sink->fd >= 0 && close(sink->fd) != 0) {
        result = -errno;
    }
    if (sink->temporary != NULL) {
        if (result == 0 && keep && rename(sink->temporary, sink->target) != 0) {
            result = -errno;
        }
        if (result != 0 || !keep) {
            (void)unlink(sink->temporary);
        } else if (sink->precious) {
            sync_directory(sink->target);
        }
        forget_names(sink);
    }
    sink->fd = -1;
    return result;
}

bool gb_sink_is_standard(const char *path)
{
    struct stat named;
    struct stat out;
    return strcmp(path, "-") == 0 || (stat(path, &named) == 0 && fstat(STDOUT_FILENO, &out) == 0 &&
                                      named.st_dev == out.st_dev && named.st_ino == out.st_ino);
}

const char *gb_sink_name(const struct gb_sink *sink)
{
    return sink->path != NULL ? sink->path : "standard output";
}
