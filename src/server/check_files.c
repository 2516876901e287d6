/* Checks, for --check-config, that the start could write its logs, pid file and port file. */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/explain.h"
#include "base/macros.h"
#include "server/server_internal.h"

static int check_access(const char *path, int mode)
{
    return faccessat(AT_FDCWD, path, mode, AT_EACCESS) == 0 ? 0 : -errno;
}

/* Replaces the path with that of its directory. Returns false if there is none. */
static bool cut_name(char path[PATH_MAX])
{
    bool has_parent = strcmp(path, ".") != 0 && strcmp(path, "/") != 0;
    const char *parent = dirname(path);
    memmove(path, parent, strlen(parent) + 1);
    return has_parent;
}

void gb_server_find_ancestor(char out[PATH_MAX], const char *path)
{
    struct stat status;
    (void)snprintf(out, PATH_MAX, "%s", path);
    while (lstat(out, &status) != 0 && errno == ENOENT && cut_name(out)) {
    }
}

int gb_server_check_dir(const char *path)
{
    struct stat status;
    if (stat(path, &status) == 0 && !S_ISDIR(status.st_mode)) {
        return -ENOTDIR;
    }
    return check_access(path, W_OK | X_OK);
}

bool gb_server_is_same_path(const char *a, const char *b)
{
    char paths[2][PATH_MAX];
    struct stat status[2];
    (void)snprintf(paths[0], PATH_MAX, "%s", a);
    (void)snprintf(paths[1], PATH_MAX, "%s", b);
    /* Compare the absent components by name, and the rest by identity. */
    while (stat(paths[0], &status[0]) != 0 || stat(paths[1], &status[1]) != 0) {
        if (strcmp(basename(paths[0]), basename(paths[1])) != 0 || !cut_name(paths[0]) ||
            !cut_name(paths[1])) {
            return false;
        }
    }
    return status[0].st_dev == status[1].st_dev && status[0].st_ino == status[1].st_ino;
}

int gb_server_check_parent(const char *path)
{
    char parent[PATH_MAX];
    if (path[0] == '\0' || path[strlen(path) - 1] == '/') {
        return -ENOENT;
    }
    (void)snprintf(parent, sizeof(parent), "%s", path);
    (void)cut_name(parent);
    return gb_server_check_dir(parent);
}

/* A log is opened in place, or created, also at the target of a link. */
static int check_log(const char *path)
{
    struct stat status;
    if (stat(path, &status) == 0) {
        if (S_ISDIR(status.st_mode)) {
            return -EISDIR;
        }
        if (S_ISSOCK(status.st_mode)) {
            return -ENXIO;
        }
        return check_access(path, W_OK);
    }
    if (errno != ENOENT) {
        return -errno;
    }
    char target[PATH_MAX] = "";
    if (readlink(path, target, sizeof(target) - 1) < 0) {
        return gb_server_check_parent(path);
    }
    char joined[2 * PATH_MAX];
    const char *slash = target[0] != '/' ? strrchr(path, '/') : NULL;
    (void)snprintf(joined, sizeof(joined), "%.*s%s", slash != NULL ? (int)(slash + 1 - path) : 0,
                   path, target);
    return gb_server_check_parent(joined);
}

static bool is_at_or_above(const char *dir, const char *path)
{
    char above[PATH_MAX];
    (void)snprintf(above, sizeof(above), "%s", path);
    while (!gb_server_is_same_path(dir, above)) {
        if (!cut_name(above)) {
            return false;
        }
    }
    return true;
}

/* A pid file or port file is renamed into place (base/publish.h), once the store's directories
 * exist. */
static int check_published(const char *path, const struct goblin_options *store)
{
    char other[PATH_MAX];
    struct stat status;
    (void)snprintf(other, sizeof(other), "%s.new", path);
    if (lstat(other, &status) != 0 && errno != ENOENT) {
        return -errno;
    }
    bool exists = lstat(path, &status) == 0;
    if (exists && S_ISDIR(status.st_mode)) {
        return -EISDIR;
    }
    (void)cut_name(other);
    struct stat dir;
    const uid_t user = geteuid();
    if (exists && user != 0 && user != status.st_uid && stat(other, &dir) == 0 &&
        (dir.st_mode & S_ISVTX) != 0 && user != dir.st_uid) {
        return -EPERM;
    }
    int rc = gb_server_check_parent(path);
    for (size_t i = 0; i < store->dir_count; i++) {
        if (gb_server_is_same_path(path, store->dirs[i])) {
            return -EISDIR;
        }
        rc = rc == -ENOENT && is_at_or_above(other, store->dirs[i]) ? 0 : rc;
    }
    return rc;
}

/* Logs and sockets are created before the store, whose new directories must be empty. */
static int check_outside_new_store(const char *path, const struct goblin_options *store,
                                   struct goblin_error *error)
{
    char parent[PATH_MAX];
    char superblock[2 * PATH_MAX];
    (void)snprintf(parent, sizeof(parent), "%s", path);
    (void)cut_name(parent);
    (void)snprintf(superblock, sizeof(superblock), "%s" GB_SERVER_SUPERBLOCK, parent);
    for (size_t i = 0; i < store->dir_count; i++) {
        if (gb_server_is_same_path(parent, store->dirs[i]) && access(superblock, F_OK) != 0) {
            return gb_explain_fail(
                error, GOBLIN_ENOTSTORE,
                "%s: the directory of a new store must be empty; put this file elsewhere", path);
        }
    }
    return GOBLIN_OK;
}

static int explain_file(const char *path, int rc, struct goblin_error *error)
{
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
    }
    return GOBLIN_OK;
}

int gb_server_check_files(const struct gb_server_options *options, struct goblin_error *error)
{
    const char *const logs[] = {options->log.file, options->log.access_file,
                                options->log.slow_file};
    const char *const published[] = {options->pid_file, options->port_file};
    const struct goblin_options *store = &options->store;
    int rc = gb_server_check_store(options, error);
    for (size_t i = 0; rc >= 0 && i < GB_ARRAY_LEN(logs); i++) {
        if (logs[i] != NULL && strcmp(logs[i], "-") != 0) {
            rc = explain_file(logs[i], check_log(logs[i]), error);
            if (rc >= 0) {
                rc = check_outside_new_store(logs[i], store, error);
            }
        }
    }
    for (size_t i = 0; rc >= 0 && i < GB_ARRAY_LEN(published); i++) {
        if (published[i] != NULL) {
            rc = explain_file(published[i], check_published(published[i], store), error);
        }
    }
    /* With max_downtime_ms, the store is opened before the listeners. */
    for (size_t i = 0; rc >= 0 && store->max_downtime_ms == 0 && i < options->listen_count; i++) {
        const char *path = gb_listen_unix_path(options->listen[i].address);
        if (path != NULL) {
            rc = check_outside_new_store(path, store, error);
        }
    }
    return rc < 0 ? rc : GOBLIN_OK;
}
