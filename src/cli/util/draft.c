/* Temporary files that replace a file once they are complete; see draft.h. */
#include "cli/util/draft.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/fd.h"
#include "cli/util/stream.h"

int gb_draft_open(struct gb_draft *draft, int at_fd, const char *dir, mode_t mode)
{
    *draft =
        (struct gb_draft){.fd = -1, .dir_fd = openat(at_fd, dir, O_PATH | O_DIRECTORY | O_CLOEXEC)};
    if (draft->dir_fd < 0) {
        return -errno;
    }
    if (access("/proc/self/fd", X_OK) == 0) { /* gb_draft_link needs /proc */
        draft->fd = openat(draft->dir_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, mode);
    }
    if (draft->fd >= 0) {
        return 0;
    }
    /* An unnamed file is not possible here, so create a named one. */
    int rc = gb_tempfile_choose_name(draft->name);
    if (rc == 0) {
        draft->fd = openat(draft->dir_fd, draft->name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, mode);
        rc = draft->fd >= 0 ? 0 : -errno;
    }
    if (rc < 0) {
        (void)close(draft->dir_fd);
    }
    return rc;
}

/* ---- copying owner, mode and extended attributes -------------------------------------------- */

struct attribute_buffers {
    char names[XATTR_LIST_MAX];
    char value[XATTR_SIZE_MAX];
    char current_value[XATTR_SIZE_MAX];
};

/* Reads the NUL-separated attribute names of `fd` into buffers->names. Returns their total length,
 * 0 if the file system has no extended attributes, or -1. */
static ssize_t list_attributes(int fd, struct attribute_buffers *buffers)
{
    ssize_t len = flistxattr(fd, buffers->names, sizeof(buffers->names));
    return len < 0 && errno == ENOTSUP ? 0 : len;
}

/* Removes the attributes of `fd` that `old_fd` lacks. These were inherited from the directory, such
 * as its default ACL. Returns false on error. */
static bool remove_inherited(int fd, int old_fd, struct attribute_buffers *buffers)
{
    ssize_t len = list_attributes(fd, buffers);
    for (ssize_t at = 0; at < len; at += (ssize_t)strlen(buffers->names + at) + 1) {
        const char *name = buffers->names + at;
        if (fgetxattr(old_fd, name, NULL, 0) < 0 && fremovexattr(fd, name) != 0) {
            return false;
        }
    }
    return len >= 0;
}

static bool copy_attribute(int fd, int old_fd, const char *name, struct attribute_buffers *buffers)
{
    if (strcmp(name, "security.capability") == 0) {
        return true; /* like the set-user-ID bit, it must not pass to new contents */
    }
    ssize_t len = fgetxattr(old_fd, name, buffers->value, sizeof(buffers->value));
    if (len < 0) {
        return false;
    }
    /* Skip an attribute that already matches: we may lack the permission to set a security
     * label. */
    bool equal =
        fgetxattr(fd, name, buffers->current_value, sizeof(buffers->current_value)) == len &&
        memcmp(buffers->current_value, buffers->value, (size_t)len) == 0;
    return equal || fsetxattr(fd, name, buffers->value, (size_t)len, 0) == 0;
}

static bool copy_attributes(int fd, int old_fd)
{
    struct attribute_buffers *buffers = malloc(sizeof(*buffers));
    bool copied = buffers != NULL && remove_inherited(fd, old_fd, buffers);
    ssize_t len = -1;
    if (copied) {
        len = list_attributes(old_fd, buffers);
    }
    for (ssize_t at = 0; copied && at < len; at += (ssize_t)strlen(buffers->names + at) + 1) {
        copied = copy_attribute(fd, old_fd, buffers->names + at, buffers);
    }
    free(buffers);
    return copied && len >= 0;
}

bool gb_draft_copy_metadata(const struct gb_draft *draft, int old_fd)
{
    struct stat old;
    bool copied = fstat(old_fd, &old) == 0 && fchown(draft->fd, old.st_uid, old.st_gid) == 0 &&
                  copy_attributes(draft->fd, old_fd) && fchmod(draft->fd, old.st_mode & 0777) == 0;
    if (!copied) {
        (void)fchmod(draft->fd, 0600);
    }
    return copied;
}

/* ---- putting the draft in place ------------------------------------------------------------- */

int gb_draft_link(struct gb_draft *draft)
{
    if (draft->name[0] != '\0') {
        return 0;
    }
    char self[32];
    (void)snprintf(self, sizeof(self), "/proc/self/fd/%d", draft->fd);
    int rc = gb_tempfile_choose_name(draft->name);
    if (rc == 0 && linkat(AT_FDCWD, self, draft->dir_fd, draft->name, AT_SYMLINK_FOLLOW) != 0) {
        rc = -errno;
        draft->name[0] = '\0';
    }
    return rc;
}

int gb_draft_rename(struct gb_draft *draft, const char *name)
{
    if (renameat(draft->dir_fd, draft->name, draft->dir_fd, name) != 0) {
        return -errno;
    }
    draft->name[0] = '\0';
    return 0;
}

int gb_draft_copy(const struct gb_draft *draft, int fd, bool *modified)
{
    struct stat st;
    *modified = false;
    if (fstat(draft->fd, &st) != 0 || lseek(draft->fd, 0, SEEK_SET) < 0) {
        return -errno;
    }
    /* Reserve the space first, so that a full disk is detected while the old contents are
     * intact. */
    if (st.st_size > 0 && fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, st.st_size) != 0 &&
        (errno == ENOSPC || errno == EDQUOT || errno == EFBIG)) {
        return -errno;
    }
    void *buffer = malloc(GB_STREAM_BUFFER);
    if (buffer == NULL) {
        return -ENOMEM;
    }
    *modified = true;
    int rc = 0;
    for (size_t got = 1; rc == 0 && got > 0;) {
        rc = gb_read_all(draft->fd, buffer, GB_STREAM_BUFFER, &got);
        if (rc >= 0) {
            rc = gb_write_all(fd, buffer, got);
        }
    }
    free(buffer);
    return rc == 0 && ftruncate(fd, st.st_size) != 0 ? -errno : rc;
}

void gb_draft_close(struct gb_draft *draft, bool keep)
{
    if (draft->fd < 0) {
        return;
    }
    (void)close(draft->fd);
    if (!keep && draft->name[0] != '\0') {
        (void)unlinkat(draft->dir_fd, draft->name, 0);
    }
    (void)close(draft->dir_fd);
    draft->fd = -1;
}
