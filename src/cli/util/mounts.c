/*
 * Keeps a service from creating an empty store on the root file system because the store's drive is
 * not mounted. For example, the store /mnt/ssd/goblin looks like a new one while nothing is mounted
 * on /mnt/ssd. mounts.h describes the calls.
 *
 * For each mount point in fstab at or above the directory, this file uses stat to check whether
 * something is mounted there. It cannot rely on the kernel's list of mounts, because systemd's
 * sandbox makes a mount point of each path that the service may write.
 */
#include "cli/util/mounts.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <mntent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include <goblin/goblin.h>

#include "base/explain.h"

/* Returns whether the directory is absent, or empty apart from lost+found and the file that
 * precedes a store (server/creator.h). */
bool gb_mounts_is_unused(const char *name)
{
    DIR *dir = opendir(name);
    if (dir == NULL) {
        return errno == ENOENT;
    }
    bool empty = true;
    while (empty) {
        const struct dirent *entry = readdir(dir);
        if (entry == NULL) {
            break;
        }
        empty = strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0 ||
                strcmp(entry->d_name, "lost+found") == 0 || strcmp(entry->d_name, "CREATOR") == 0 ||
                strcmp(entry->d_name, "CREATOR.new") == 0;
    }
    (void)closedir(dir);
    return empty;
}

/* Writes the absolute form of `path` to `out`, without a final slash. The path need not exist:
 * symbolic links are resolved in its longest prefix that does, and the rest is appended. */
static void resolve_path(char out[2 * PATH_MAX], const char *path)
{
    char part[PATH_MAX];
    char real[PATH_MAX] = "";
    (void)snprintf(part, sizeof(part), "%s", path);
    while (realpath(part[0] == '\0' && path[0] != '/' ? "." : part, real) == NULL) {
        real[0] = '\0';
        if (part[0] == '\0') {
            break;
        }
        char *slash = strrchr(part, '/');
        *(slash != NULL ? slash : part) = '\0';
    }
    const char *rest = path + strlen(part);
    (void)snprintf(out, 2 * (size_t)PATH_MAX, "%s/%s", real, rest + strspn(rest, "/"));
    for (size_t len = strlen(out); len > 0 && out[len - 1] == '/'; len--) {
        out[len - 1] = '\0';
    }
}

/* Returns whether another directory is mounted on `dir`, whose stat result is `status`. Reading the
 * parent directory yields the inode that a mount covers, while stat yields the mounted inode, so
 * the two then differ. Also returns true if the parent cannot be read. */
static bool covers_a_directory(const char *dir, const struct stat *status)
{
    char real[PATH_MAX];
    char parent[2 * PATH_MAX];
    struct stat above;
    (void)snprintf(parent, sizeof(parent), "%s/..", dir);
    DIR *listing = NULL;
    if (realpath(dir, real) != NULL) {
        listing = opendir(parent);
    }
    if (listing == NULL) {
        return true;
    }
    bool covers = fstat(dirfd(listing), &above) != 0 || above.st_dev != status->st_dev;
    while (!covers) {
        const struct dirent *entry = readdir(listing);
        if (entry == NULL) {
            break;
        }
        covers =
            strcmp(entry->d_name, strrchr(real, '/') + 1) == 0 && entry->d_ino != status->st_ino;
    }
    (void)closedir(listing);
    return covers;
}

/* Returns whether the fstab entry is mounted. The mount point of a drive must be on another device
 * than its parent, and that of a bind mount must be the same inode as its source. Being a mount
 * point is not enough, because a service's sandbox makes one of each writable path. A mount point
 * that exists but cannot be examined counts as mounted. */
static bool is_mounted(const struct mntent *entry)
{
    char parent[PATH_MAX];
    struct stat point;
    struct stat other;
    if (stat(entry->mnt_dir, &point) != 0) {
        return errno != ENOENT;
    }
    if (hasmntopt(entry, "bind") != NULL || hasmntopt(entry, "rbind") != NULL) {
        if (stat(entry->mnt_fsname, &other) != 0) {
            /* The sandbox may hide the source of the bind mount. */
            return covers_a_directory(entry->mnt_dir, &point);
        }
        return point.st_dev == other.st_dev && point.st_ino == other.st_ino;
    }
    (void)snprintf(parent, sizeof(parent), "%s/..", entry->mnt_dir);
    return stat(parent, &other) != 0 || point.st_dev != other.st_dev;
}

int gb_mounts_check(const char *dir, const char *fstab, struct goblin_error *error)
{
    FILE *file = setmntent(fstab, "re");
    if (file == NULL) {
        return GOBLIN_OK;
    }
    char path[2 * PATH_MAX];
    char point[2 * PATH_MAX];
    int result = GOBLIN_OK;
    resolve_path(path, dir);
    while (result >= 0) {
        const struct mntent *entry = getmntent(file);
        if (entry == NULL) {
            break;
        }
        resolve_path(point, entry->mnt_dir); /* empty for the root */
        const size_t len = strlen(point);
        if (entry->mnt_dir[0] == '/' && len > 0 && strncmp(path, point, len) == 0 &&
            (path[len] == '/' || path[len] == '\0') && !is_mounted(entry)) {
            result = gb_explain_fail(
                error, -ENODEV, "%.200s: %.200s is not mounted; mount it, or remove it from %s",
                dir, entry->mnt_dir, fstab);
        }
    }
    (void)endmntent(file);
    return result;
}

int gb_mounts_check_service(const char *dir, struct goblin_error *error)
{
    /* systemd sets INVOCATION_ID. Other processes are not checked, because a chroot may have the
     * fstab of another system. */
    if (getenv("INVOCATION_ID") != NULL && gb_mounts_is_unused(dir)) {
        return gb_mounts_check(dir, "/etc/fstab", error);
    }
    return GOBLIN_OK;
}
