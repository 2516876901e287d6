/* Writes to standard output, or replaces a file safely through a draft; see sink.h. */
#include "cli/util/sink.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/macros.h"
#include "cli/util/diagnostics.h"

#define LINKS_MAX 40u

void gb_sink_init(struct gb_sink *sink, const char *path)
{
    bool is_stdout = path == NULL || strcmp(path, "-") == 0;
    *sink =
        (struct gb_sink){.path = is_stdout ? NULL : path, .draft.fd = -1, .old_fd = -1, .fd = -1};
}

/* Returns the path of `name` in the directory of `path`; an absolute `name` is returned unchanged.
 * The caller frees the result, which is NULL if memory is exhausted. */
static char *sibling_path(const char *path, const char *name)
{
    const char *slash = name[0] == '/' ? NULL : strrchr(path, '/');
    char *joined = NULL;
    int len = slash != NULL ? (int)(slash + 1 - path) : 0;
    return asprintf(&joined, "%.*s%s", len, path, name) < 0 ? NULL : joined;
}

/* Follows the symbolic links at the end of `path` and returns the final path, which the caller
 * frees. Returns NULL on error, and for a link in /proc: such a link refers to an open descriptor,
 * which would still refer to the old file after a rename. */
static char *follow_links(const char *path)
{
    struct stat proc = {.st_dev = 0};
    struct stat st;
    (void)lstat("/proc/self", &proc);
    char *current = strdup(path);
    for (unsigned i = 0; current != NULL && lstat(current, &st) == 0 && S_ISLNK(st.st_mode); i++) {
        char text[PATH_MAX] = "";
        bool can_follow = i < LINKS_MAX && st.st_dev != proc.st_dev &&
                          readlink(current, text, sizeof(text) - 1) > 0;
        char *next = NULL;
        if (can_follow) {
            next = sibling_path(current, text);
        }
        free(current);
        current = next;
    }
    return current;
}

static const char *temporary_dir(void)
{
    const char *dir = getenv("TMPDIR");
    return dir != NULL && dir[0] != '\0' ? dir : "/var/tmp";
}

/* Starts a draft in the directory of the target, which is relative to `at_fd`. */
static int open_draft_near_target(struct gb_sink *sink, int at_fd)
{
    char *dir = NULL;
    if (sink->target != NULL) {
        dir = sibling_path(sink->target, ".");
    }
    int rc = -ENOENT;
    if (dir != NULL) {
        rc = gb_draft_open(&sink->draft, at_fd, dir, 0600);
    }
    free(dir);
    return rc;
}

/* Opens the sink for a regular or new file, and chooses how the data will reach the file. `old`
 * describes the existing file, sink->old_fd, if there is one. */
static int open_regular(struct gb_sink *sink, int at_fd, const struct stat *old)
{
    int rc = open_draft_near_target(sink, at_fd);
    /* Rename if the file is new, or if it has no other hard links and the draft can take its
     * metadata. */
    if (sink->old_fd < 0 ||
        (rc == 0 && old->st_nlink == 1 && gb_draft_copy_metadata(&sink->draft, sink->old_fd))) {
        sink->method = GB_SINK_RENAME;
    } else if (rc < 0 && old->st_size == 0) {
        sink->method = GB_SINK_DIRECT; /* the file is empty, so an error loses nothing */
        sink->fd = sink->old_fd;
        sink->old_fd = -1;
        return 0;
    } else {
        sink->method = GB_SINK_OVERWRITE;
        /* If the file's directory cannot hold the draft, use the temporary directory. */
        if (rc != 0) {
            rc = gb_draft_open(&sink->draft, AT_FDCWD, temporary_dir(), 0600);
        }
        if (rc < 0) {
            (void)gb_print_error(
                GB_EXIT_ERROR,
                "%s cannot be replaced, and %s cannot take a complete copy first: set "
                "TMPDIR to a directory that can",
                sink->path, temporary_dir());
        }
    }
    sink->fd = sink->draft.fd;
    return rc;
}

/* Returns whether `path` has the name of one of a store's files and is in a store's directory. */
static bool belongs_to_store(const char *path)
{
    static const char *const patterns[] = {"GOBLIN", "CHECKPOINT", "BATCHES",   "CLEARS",
                                           "STATE",  "PENDING",    "BLOCKS",    "ORIGIN",
                                           "SLOTS",  "CREATOR",    "[0-9]*.seg"};
    const char *slash = strrchr(path, '/');
    bool matches = false;
    for (size_t i = 0; i < GB_ARRAY_LEN(patterns); i++) {
        if (fnmatch(patterns[i], slash != NULL ? slash + 1 : path, 0) == 0) {
            matches = true;
        }
    }
    char *superblock = NULL;
    if (matches) {
        superblock = sibling_path(path, "GOBLIN");
    }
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
    /* Pipes and devices are written directly. */
    if (old_fd >= 0 && (fstat(old_fd, &old) != 0 || !S_ISREG(old.st_mode))) {
        sink->fd = old_fd;
        return 0;
    }
    sink->old_fd = old_fd;
    sink->target = follow_links(sink->path);
    if (sink->target != NULL && belongs_to_store(sink->target)) {
        (void)gb_print_error(GB_EXIT_ERROR, "%s belongs to a store; choose another name",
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
    if ((old.st_mode & 0077) != 0 && fchmod(sink->old_fd, old.st_mode & 0700) != 0) {
        return -errno;
    }
    sink->target = strdup(sink->path);
    return open_regular(sink, dir_fd, &old);
}

int gb_sink_write(struct gb_sink *sink, const void *data, size_t len)
{
    int result = gb_write_all(sink->fd, data, len);
    if (sink->durable) {
        /* Start writeback now, so that the device works while more data is read instead of only at
         * the final sync. */
        (void)sync_file_range(sink->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    }
    return result;
}

static void sync_directory(int dir_fd)
{
    int fd = openat(dir_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd >= 0) {
        (void)fsync(fd); /* some file systems cannot sync a directory */
        (void)close(fd);
    }
}

/* Syncs `fd` if the sink is durable, and returns any delayed write error. Some file systems report
 * such errors only on close, so this closes a duplicate and leaves `fd` open. */
static int flush_file(const struct gb_sink *sink, int fd)
{
    if (sink->durable && fsync(fd) != 0 && errno != EINVAL) {
        return -errno;
    }
    int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    return copy >= 0 && close(copy) == 0 ? 0 : -errno;
}

/* Copies the complete draft over the existing file. The draft keeps its temporary name until the
 * copy has succeeded, so that the new contents survive a failure in the middle. */
static int overwrite_from_draft(struct gb_sink *sink)
{
    bool modified = false;
    if (sink->durable) {
        sync_directory(sink->draft.dir_fd);
    }
    int rc = gb_draft_copy(&sink->draft, sink->old_fd, &modified);
    if (rc >= 0) {
        rc = flush_file(sink, sink->old_fd);
    }
    if (rc < 0 && modified) {
        (void)gb_print_error(GB_EXIT_ERROR,
                             "%s is partly overwritten; its new contents are in %s, beside "
                             "it or in %s",
                             sink->path, sink->draft.name, temporary_dir());
        gb_draft_close(&sink->draft, true);
    }
    return rc;
}

/* Puts the written data in place, by renaming the draft or by copying it over the file. */
static int commit_file(struct gb_sink *sink)
{
    int rc = flush_file(sink, sink->fd);
    if (rc < 0 || sink->method == GB_SINK_DIRECT) {
        return rc;
    }
    rc = gb_draft_link(&sink->draft);
    if (rc == 0 && sink->method == GB_SINK_RENAME) {
        const char *slash = strrchr(sink->target, '/');
        rc = gb_draft_rename(&sink->draft, slash != NULL ? slash + 1 : sink->target);
        if (rc == 0 && sink->durable) {
            sync_directory(sink->draft.dir_fd);
        }
        /* A mount point, or another user's file in a sticky directory, is detected only when the
         * rename fails. Overwrite the file in those cases. */
        if (sink->old_fd < 0 || (rc != -EBUSY && rc != -EXDEV && rc != -EPERM)) {
            return rc;
        }
        rc = 0;
    }
    if (rc < 0) {
        return rc;
    }
    return overwrite_from_draft(sink);
}

int gb_sink_close_incomplete(struct gb_sink *sink)
{
    struct stat old;
    /* Without older contents to protect, the data gets the requested name. */
    if (sink->fd < 0 || sink->old_fd < 0 || (fstat(sink->old_fd, &old) == 0 && old.st_size == 0)) {
        return gb_sink_close(sink, true);
    }
    char name[NAME_MAX + 1];
    const char *path = sink->target != NULL ? sink->target : sink->path;
    const char *slash = strrchr(path, '/');
    (void)snprintf(name, sizeof(name), "%.240s.incomplete", slash != NULL ? slash + 1 : path);
    int rc = flush_file(sink, sink->fd);
    if (rc >= 0) {
        rc = gb_draft_link(&sink->draft);
    }
    if (rc >= 0) {
        rc = gb_draft_rename(&sink->draft, name);
    }
    if (rc == 0) {
        sync_directory(sink->draft.dir_fd);
        (void)gb_print_error(GB_EXIT_OK, "%s is unchanged; the new contents are in %s, beside it%s",
                             sink->path, name,
                             sink->method == GB_SINK_RENAME ? "" : " or in TMPDIR");
    }
    (void)gb_sink_close(sink, false);
    return rc;
}

int gb_sink_close(struct gb_sink *sink, bool keep)
{
    int rc = 0;
    if (keep && sink->fd >= 0) {
        rc = commit_file(sink);
    }
    if (sink->method == GB_SINK_DIRECT && sink->path != NULL && sink->fd >= 0) {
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

bool gb_sink_stdout_is_closed(void)
{
    struct pollfd out = {.fd = STDOUT_FILENO};
    return poll(&out, 1, 0) > 0 && (out.revents & (POLLERR | POLLHUP)) != 0;
}

bool gb_sink_is_stdout(const char *path)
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
