/* Replaces a file atomically, through a temporary file: see publish.h. */
#include "base/publish.h"

#include <errno.h>
#include <libgen.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns whether no other user could have planted the file: it belongs to this process's user
 * and has no other hard link, or it is in a directory where only this user and root can create
 * files. */
static bool is_trusted(const char *path, const struct stat *file)
{
    char copy[PATH_MAX];
    struct stat dir;
    (void)snprintf(copy, sizeof(copy), "%s", path);
    return (file->st_uid == geteuid() && file->st_nlink == 1) ||
           (stat(dirname(copy), &dir) == 0 && (dir.st_uid == 0 || dir.st_uid == geteuid()) &&
            (dir.st_mode & (S_IWGRP | S_IWOTH)) == 0);
}

int gb_publish_open(struct gb_publish *publish, const char *path)
{
    struct stat old;
    publish->path = path;
    if (snprintf(publish->temporary, PATH_MAX, "%s.new", path) >= PATH_MAX) {
        return -ENAMETOOLONG;
    }
    (void)unlink(publish->temporary); /* left by a killed process, or planted */
    publish->file = fopen(publish->temporary, "wxe");
    if (publish->file == NULL) {
        return -errno;
    }
    if (lstat(path, &old) == 0 && S_ISREG(old.st_mode) && is_trusted(path, &old)) {
        /* If the old owner and group cannot be kept, do not pass the group's write and execute
         * permissions to a different group. */
        bool owned = fchown(fileno(publish->file), old.st_uid, old.st_gid) == 0;
        (void)fchmod(fileno(publish->file), old.st_mode & (owned ? 0777 : 0747));
    }
    return 0;
}

int gb_publish_close(struct gb_publish *publish)
{
    if (fclose(publish->file) == 0 && rename(publish->temporary, publish->path) == 0) {
        return 0;
    }
    int rc = -errno;
    (void)unlink(publish->temporary);
    return rc;
}
