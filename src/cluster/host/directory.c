/*
 * Creates and locks a node's directory. Root may run these functions in another user's directory,
 * so they follow no symbolic link inside it.
 */
#include "cluster/host/directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/macros.h"

#define UNFINISHED   GB_LAYOUT_SIZE ".unfinished"
#define DIR_FLAGS    (O_RDONLY | O_DIRECTORY | O_CLOEXEC)
#define DIR_MODE     0750
#define LOCK_TRIES   200u /* a killed command that holds the lock may still be exiting */
#define LOCK_STEP_NS 10000000

static int fail_with_path(struct goblin_error *error, int rc, const char *path)
{
    return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
}

static bool has_file(int dir_fd, const char *name)
{
    struct stat status;
    return fstatat(dir_fd, name, &status, AT_SYMLINK_NOFOLLOW) == 0;
}

/* ---- ownership ------------------------------------------------------------------------------ */

/* If the process runs as root, gives `fd` the owner and group of the file `model`, a path relative
 * to `at_fd`. */
static void copy_owner(int at_fd, const char *model, int fd)
{
    struct stat status;
    if (geteuid() == 0 && fstatat(at_fd, model, &status, 0) == 0) {
        (void)!fchown(fd, status.st_uid, status.st_gid);
    }
}

void gb_directory_set_owner(const char *path, int fd)
{
    copy_owner(AT_FDCWD, path, fd);
}

/* Creates a directory durably, with the owner of its parent. Returns 0 or a negative errno. */
static int make_directory(int at_fd, const char *name)
{
    int fd = -1;
    if (mkdirat(at_fd, name, DIR_MODE) == 0) {
        fd = openat(at_fd, name, DIR_FLAGS | O_NOFOLLOW);
    }
    if (fd < 0) {
        return -errno;
    }
    copy_owner(fd, "..", fd);
    int parent_fd = openat(fd, "..", DIR_FLAGS);
    if (parent_fd >= 0) { /* the parent may be unreadable */
        (void)fsync(parent_fd);
        (void)close(parent_fd);
    }
    (void)close(fd);
    return 0;
}

int gb_directory_ensure_data(const char *path, struct goblin_error *error)
{
    char data[PATH_MAX];
    (void)snprintf(data, sizeof(data), "%s/" GB_LAYOUT_DATA, path);
    int rc = make_directory(AT_FDCWD, data);
    if (rc == -EEXIST) {
        return GOBLIN_EXISTS;
    }
    if (rc < 0) {
        return fail_with_path(error, rc, data);
    }
    return GOBLIN_OK;
}

/* ---- removing ------------------------------------------------------------------------------ */

/* Returns whether a store has files of this name. docs/internals/format.md lists them. */
static bool is_store_file(const char *name)
{
    static const char *const names[] = {"GOBLIN",  "STATE",  "PENDING",    "BLOCKS",
                                        "BATCHES", "CLEARS", "CHECKPOINT", "CHECKPOINT.new"};
    for (size_t i = 0; i < GB_ARRAY_LEN(names); i++) {
        if (strcmp(name, names[i]) == 0) {
            return true;
        }
    }
    return strspn(name, "0123456789") == 8 && strcmp(name + 8, ".seg") == 0;
}

/* Removes the store directory `name`. Deletes only a store's own files; if any other file is there,
 * the directory stays and an error is returned. */
static int remove_store(int dir_fd, const char *name)
{
    int fd = openat(dir_fd, name, DIR_FLAGS | O_NOFOLLOW);
    if (fd < 0) {
        return errno == ENOENT ? 0 : -errno;
    }
    DIR *listing = fdopendir(fd);
    if (listing == NULL) {
        (void)close(fd);
        return -ENOMEM;
    }
    for (const struct dirent *entry = NULL; (entry = readdir(listing)) != NULL;) {
        if (is_store_file(entry->d_name)) {
            (void)unlinkat(fd, entry->d_name, 0);
        }
    }
    (void)closedir(listing);
    return unlinkat(dir_fd, name, AT_REMOVEDIR) == 0 ? 0 : -errno;
}

/* Removes the stores of an unfinished creation, if the marker exists. The marker is removed last,
 * so this function too can be interrupted safely. */
static int remove_unfinished(int dir_fd)
{
    if (!has_file(dir_fd, UNFINISHED)) {
        return 0;
    }
    (void)unlinkat(dir_fd, GB_LAYOUT_AWAIT_ALL, 0);
    int journal = remove_store(dir_fd, GB_LAYOUT_JOURNAL);
    int data = remove_store(dir_fd, GB_LAYOUT_DATA);
    if (journal < 0 || data < 0) {
        return journal < 0 ? journal : data;
    }
    return fsync(dir_fd) == 0 && unlinkat(dir_fd, UNFINISHED, 0) == 0 ? 0 : -errno;
}

/* ---- creating ------------------------------------------------------------------------------ */

static int check_vacant(int dir_fd, const char *path, struct goblin_error *error)
{
    bool has_size = has_file(dir_fd, GB_LAYOUT_SIZE);
    bool has_journal = has_file(dir_fd, GB_LAYOUT_JOURNAL);
    if (!has_size && has_file(dir_fd, UNFINISHED)) {
        return GOBLIN_OK;
    }
    if (has_journal) {
        return gb_explain_fail(error, -EEXIST, "%s holds a node already", path);
    }
    if (has_size) {
        return gb_explain_fail(
            error, -EEXIST,
            "%s holds other data, or a node that has lost its journal: " GB_LAYOUT_NEW_ID, path);
    }
    if (has_file(dir_fd, GB_LAYOUT_DATA)) {
        return gb_explain_fail(error, -EEXIST, "%s holds other data: use an empty directory", path);
    }
    return GOBLIN_OK;
}

int gb_directory_check_vacant(const char *path, struct goblin_error *error)
{
    int fd = open(path, DIR_FLAGS);
    if (fd < 0) {
        if (errno == ENOENT) {
            return GOBLIN_OK;
        }
        return fail_with_path(error, -errno, path);
    }
    int rc = check_vacant(fd, path, error);
    (void)close(fd);
    return rc;
}

int gb_directory_check_no_store(const char *path, struct goblin_error *error)
{
    char superblock[PATH_MAX];
    (void)snprintf(superblock, sizeof(superblock), "%s/GOBLIN", path);
    if (has_file(AT_FDCWD, superblock)) {
        return gb_explain_fail(error, -ENOTEMPTY, "%s holds a store, not a cluster node", path);
    }
    return GOBLIN_OK;
}

/* Locks the directory, retrying for about two seconds. Returns -EBUSY if it stays locked. */
static int lock_directory(const struct gb_directory *directory, struct goblin_error *error)
{
    for (unsigned i = 0; i < LOCK_TRIES; i++) {
        if (flock(directory->fd, LOCK_EX | LOCK_NB) == 0) {
            return GOBLIN_OK;
        }
        if (errno != EWOULDBLOCK) {
            return fail_with_path(error, -errno, directory->path);
        }
        (void)nanosleep(&(struct timespec){.tv_nsec = LOCK_STEP_NS}, NULL);
    }
    return gb_explain_fail(error, -EBUSY, "%s is in use by another command", directory->path);
}

int gb_directory_lock(struct gb_directory *directory, const char *path, struct goblin_error *error)
{
    *directory = (struct gb_directory){.path = path, .fd = open(path, DIR_FLAGS)};
    if (directory->fd < 0) {
        return fail_with_path(error, -errno, path);
    }
    int rc = lock_directory(directory, error);
    if (rc < 0) {
        (void)close(directory->fd);
    }
    return rc;
}

/* Creates the marker durably, and only then the directories of the two stores. */
static int create_marker_and_dirs(int dir_fd)
{
    int fd = openat(dir_fd, UNFINISHED, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0640);
    if (fd < 0) {
        return -errno;
    }
    copy_owner(dir_fd, ".", fd);
    (void)close(fd);
    (void)unlinkat(dir_fd, GB_LAYOUT_AWAIT_ALL, 0); /* an earlier node may have left it */
    int rc;
    if (fsync(dir_fd) == 0) {
        rc = make_directory(dir_fd, GB_LAYOUT_DATA);
    } else {
        rc = -errno;
    }
    if (rc < 0) {
        return rc;
    }
    return make_directory(dir_fd, GB_LAYOUT_JOURNAL);
}

int gb_directory_begin(struct gb_directory *directory, const char *path, struct goblin_error *error)
{
    int rc = make_directory(AT_FDCWD, path);
    if (rc < 0 && rc != -EEXIST) {
        return fail_with_path(error, rc, path);
    }
    *directory =
        (struct gb_directory){.path = path, .fd = open(path, DIR_FLAGS), .is_new = rc == 0};
    if (directory->fd < 0) {
        return fail_with_path(error, -errno, path);
    }
    rc = lock_directory(directory, error);
    if (rc >= 0) {
        rc = check_vacant(directory->fd, path, error);
    }
    if (rc < 0) {
        (void)close(directory->fd);
        return rc;
    }
    rc = remove_unfinished(directory->fd);
    if (rc < 0) {
        (void)close(directory->fd);
        return gb_explain_fail(error, rc, "%s holds an unfinished node that cannot be removed: %s",
                               path, strerror(-rc));
    }
    rc = create_marker_and_dirs(directory->fd);
    if (rc < 0) {
        gb_directory_abort(directory);
        return fail_with_path(error, rc, path);
    }
    return GOBLIN_OK;
}

int gb_directory_commit(struct gb_directory *directory, const struct gb_layout_plan *plan,
                        struct goblin_error *error)
{
    int dir_fd = directory->fd;
    int fd = openat(dir_fd, UNFINISHED, O_WRONLY | O_NOFOLLOW | O_CLOEXEC);
    int rc;
    if (fd < 0) {
        rc = -errno;
    } else {
        rc = gb_layout_write(plan, fd);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    /* If the rename cannot be made durable, rename the marker back, so that the abort removes the
     * stores. */
    if (rc >= 0 && renameat(dir_fd, UNFINISHED, dir_fd, GB_LAYOUT_SIZE) != 0) {
        rc = -errno;
    } else if (rc >= 0 && fsync(dir_fd) != 0) {
        rc = -errno;
        (void)renameat(dir_fd, GB_LAYOUT_SIZE, dir_fd, UNFINISHED);
    }
    if (rc < 0) {
        gb_directory_abort(directory);
        return fail_with_path(error, rc, directory->path);
    }
    (void)close(dir_fd);
    return GOBLIN_OK;
}

void gb_directory_abort(struct gb_directory *directory)
{
    if (remove_unfinished(directory->fd) == 0 && directory->is_new) {
        (void)rmdir(directory->path);
    }
    (void)close(directory->fd);
}
