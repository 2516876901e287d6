/* Standard output, or a file that is treated as cp treats it. */
#include "cli/util/sink.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "cli/util/diagnostics.h"

#define LINKS_MAX 40u

void gb_sink_init(struct gb_sink *sink, const char *path)
{
    bool standard = path == NULL || strcmp(path, "-") == 0;
    *sink =
        (struct gb_sink){.path = standard ? NULL : path, .draft.fd = -1, .old_fd = -1, .fd = -1};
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

static const char *temporary_dir(void)
{
    const char *dir = getenv("TMPDIR");
    return dir != NULL && dir[0] != '\0' ? dir : "/var/tmp";
}

/* Starts a draft in the directory of the target, which is relative to `at_fd`. */
static int draft_beside(struct gb_sink *sink, int at_fd)
{
    char *dir = sink->target != NULL ? beside(sink->target, ".") : NULL;
    mode_t mode = sink->precious || sink->old_fd >= 0 ? 0600 : 0666;
    int rc = dir != NULL ? gb_draft_open(&sink->draft, at_fd, dir, mode) : -ENOENT;
    free(dir);
    return rc;
}

/* `old` describes sink->old_fd, a regular file, unless there is none. */
static int open_regular(struct gb_sink *sink, int at_fd, const struct stat *old)
{
    int rc = draft_beside(sink, at_fd);
    if (sink->old_fd < 0 ||
        (rc == 0 && old->st_nlink == 1 && gb_draft_imitate(&sink->draft, sink->old_fd))) {
        sink->way = GB_SINK_RENAME;
    } else if (rc < 0 && old->st_size == 0) {
        sink->way = GB_SINK_DIRECT; /* there is nothing to lose */
        sink->fd = sink->old_fd;
        sink->old_fd = -1;
        return 0;
    } else {
        sink->way = GB_SINK_OVERWRITE;
        rc = rc == 0 ? 0 : gb_draft_open(&sink->draft, AT_FDCWD, temporary_dir(), 0600);
        if (rc < 0) {
            (void)gb_print_error(
                GB_EXIT_FAULT,
                "%s cannot be replaced, and %s cannot take a complete copy first: set "
                "TMPDIR to a directory that can",
                sink->path, temporary_dir());
        }
    }
    sink->fd = sink->draft.fd;
    return rc;
}

/* Whether `path` has the name of one of a store's files, in a store's directory. */
static bool belongs_to_store(const char *path)
{
    static const char *const patterns[] = {"GOBLIN",  "CHECKPOINT", "BATCHES",   "STATE",
                                           "PENDING", "ORIGIN",     "[0-9]*.seg"};
    const char *slash = strrchr(path, '/');
    bool matches = false;
    for (size_t i = 0; i < sizeof(patterns) / sizeof(patterns[0]); i++) {
        matches |= fnmatch(patterns[i], slash != NULL ? slash + 1 : path, 0) == 0;
    }
    char *superblock = matches ? beside(path, "GOBLIN") : NULL;
    bool found = superblock != NULL && access(superblock, F_OK) == 0;
    free(superblock);
    return found;
}

int gb_sink_open(struct gb_sink *sink)
{
    if (sink->path == NULL) {
        sink->fd = STDOUT_FILENO;
        return 0;
    }
    struct stat old = {.st_size = 0};
    int old_fd = open(sink->path, O_WRONLY | O_CLOEXEC | O_NOCTTY);
    if (old_fd < 0 && errno != ENOENT) {
        return -errno;
    }
    if (old_fd >= 0 && (fstat(old_fd, &old) != 0 || !S_ISREG(old.st_mode))) {
        sink->fd = old_fd;
        return 0;
    }
    sink->old_fd = old_fd;
    sink->target = follow_links(sink->path);
    if (sink->target != NULL && belongs_to_store(sink->target)) {
        (void)gb_print_error(GB_EXIT_FAULT, "%s belongs to a store; choose another name",
                             sink->path);
        return -EPERM;
    }
    return open_regular(sink, AT_FDCWD, &old);
}

int gb_sink_open_in(struct gb_sink *sink, int dir_fd)
{
    struct stat old = {.st_size = 0};
    sink->old_fd =
        openat(dir_fd, sink->path, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    if (sink->old_fd < 0 && errno != ENOENT) {
        return -errno;
    }
    if (sink->old_fd >= 0 && (fstat(sink->old_fd, &old) != 0 || !S_ISREG(old.st_mode))) {
        return -EINVAL;
    }
    sink->target = strdup(sink->path);
    return open_regular(sink, dir_fd, &old);
}

int gb_sink_write(struct gb_sink *sink, const void *data, size_t len)
{
    int result = gb_write_all(sink->fd, data, len);
    if (sink->precious) {
        /* The device works while more is read, instead of all at the end. */
        (void)sync_file_range(sink->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    }
    return result;
}

static void sync_directory(int dir_fd)
{
    int fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        (void)fsync(fd); /* some file systems cannot */
        (void)close(fd);
    }
}

/* Reports what the file system has not written, without closing `fd`: some tell only at a close. */
static int flush(const struct gb_sink *sink, int fd)
{
    if (sink->precious && fsync(fd) != 0 && errno != EINVAL) {
        return -errno;
    }
    int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    return copy >= 0 && close(copy) == 0 ? 0 : -errno;
}

/* The draft keeps its temporary name until the file is whole again. */
static int overwrite(struct gb_sink *sink)
{
    bool begun = false;
    if (sink->precious) {
        sync_directory(sink->draft.dir_fd);
    }
    int rc = gb_draft_copy(&sink->draft, sink->old_fd, &begun);
    rc = rc < 0 ? rc : flush(sink, sink->old_fd);
    if (rc < 0 && begun) {
        (void)gb_print_error(GB_EXIT_FAULT,
                             "%s is partly overwritten; its new contents are in %s, beside "
                             "it or in %s",
                             sink->path, sink->draft.name, temporary_dir());
        gb_draft_close(&sink->draft, true);
    }
    return rc;
}

static int complete(struct gb_sink *sink)
{
    int rc = flush(sink, sink->fd);
    if (rc < 0 || sink->way == GB_SINK_DIRECT) {
        return rc;
    }
    rc = gb_draft_link(&sink->draft);
    if (rc == 0 && sink->way == GB_SINK_RENAME) {
        const char *slash = strrchr(sink->target, '/');
        rc = gb_draft_rename(&sink->draft, slash != NULL ? slash + 1 : sink->target);
        if (rc == 0 && sink->precious) {
            sync_directory(sink->draft.dir_fd);
        }
        /* A mount point, or another user's file in a sticky directory, refuses only now. */
        if (sink->old_fd < 0 || (rc != -EBUSY && rc != -EXDEV && rc != -EPERM)) {
            return rc;
        }
        rc = 0;
    }
    return rc < 0 ? rc : overwrite(sink);
}

int gb_sink_close_incomplete(struct gb_sink *sink)
{
    struct stat old;
    if (sink->fd < 0 || sink->old_fd < 0 || (fstat(sink->old_fd, &old) == 0 && old.st_size == 0)) {
        return gb_sink_close(sink, true);
    }
    char name[NAME_MAX + 1];
    const char *path = sink->target != NULL ? sink->target : sink->path;
    const char *slash = strrchr(path, '/');
    (void)snprintf(name, sizeof(name), "%.240s.incomplete", slash != NULL ? slash + 1 : path);
    int rc = flush(sink, sink->fd);
    rc = rc < 0 ? rc : gb_draft_link(&sink->draft);
    rc = rc < 0 ? rc : gb_draft_rename(&sink->draft, name);
    if (rc == 0) {
        sync_directory(sink->draft.dir_fd);
        (void)gb_print_error(GB_EXIT_OK, "%s is unchanged; the new contents are in %s, beside it%s",
                             sink->path, name, sink->way == GB_SINK_RENAME ? "" : " or in TMPDIR");
    }
    (void)gb_sink_close(sink, false);
    return rc;
}

int gb_sink_close(struct gb_sink *sink, bool keep)
{
    int rc = keep && sink->fd >= 0 ? complete(sink) : 0;
    if (sink->way == GB_SINK_DIRECT && sink->path != NULL && sink->fd >= 0) {
        (void)close(sink->fd);
    }
    if (sink->old_fd >= 0) {
        (void)close(sink->old_fd);
    }
    gb_draft_close(&sink->draft, false);
    free(sink->target);
    sink->target = NULL;
    sink->old_fd = -1;
    sink->fd = -1;
    return rc;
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
