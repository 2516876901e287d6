/*
 * Decides whether a page fault in a shared, writable mapping of a file could kill or stall the
 * process, by examining the file system and the kernel's version. Only tmpfs, and ext4 with
 * suitable options, are known never to fail such a fault. Whatever cannot be determined counts as a
 * hazard. map_hazards.h says when the engine asks.
 */
#include "engine/io/map_hazards.h"

#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/low_fds.h"

/* From this release on, a write fault in a shared mapping locks only that mapping. Earlier ones
 * hold the lock of the whole address space, for which every mmap and then every fault waits. */
#define FIRST_ISOLATING_RELEASE "6.7"

/* Returns whether the file is on a file system of this type. */
static bool is_on(int fd, long type)
{
    struct statfs system;
    return fstatfs(fd, &system) == 0 && system.f_type == type;
}

/* Reads the options of the file's ext4 file system, one to a line. Unlike the table of mounts, this
 * list includes the defaults that are stored in the superblock. Returns false if it cannot. */
static bool read_ext4_options(int fd, char *text, size_t size)
{
    struct stat status;
    if (fstat(fd, &status) != 0) {
        return false;
    }
    char path[PATH_MAX];
    char device[PATH_MAX / 2] = "";
    (void)snprintf(path, sizeof(path), "/sys/dev/block/%u:%u", major(status.st_dev),
                   minor(status.st_dev));
    if (readlink(path, device, sizeof(device) - 1) <= 0 || strrchr(device, '/') == NULL) {
        return false;
    }
    (void)snprintf(path, sizeof(path), "/proc/fs/ext4%s/options", strrchr(device, '/'));
    const int options = gb_low_fds_open(path, O_RDONLY | O_CLOEXEC, 0);
    if (options < 0) {
        return false;
    }
    const ssize_t len = read(options, text, size - 1);
    (void)close(options);
    text[len > 0 ? len : 0] = '\0';
    return len > 0;
}

/* Returns whether ext4 handles a write fault without a journal transaction, which would fail after
 * any error of the file system. That requires delayed allocation, and that the file's data goes
 * through the page cache and not through the journal. */
static bool ext4_needs_no_transaction(int fd)
{
    char options[4096];
    int flags = 0;
    if (!read_ext4_options(fd, options, sizeof(options)) ||
        ioctl(fd, FS_IOC_GETFLAGS, &flags) != 0) {
        return false;
    }
    const bool is_journaled =
        strstr(options, "\ndata=journal\n") != NULL || (flags & FS_JOURNAL_DATA_FL) != 0;
    const bool bypasses_cache = strstr(options, "\ndax\n") != NULL ||
                                strstr(options, "\ndax=always\n") != NULL ||
                                (flags & FS_DAX_FL) != 0;
    return strstr(options, "\ndelalloc\n") != NULL && !is_journaled && !bypasses_cache;
}

bool gb_map_hazards_may_raise_sigbus(int fd)
{
    if (is_on(fd, EXT4_SUPER_MAGIC)) {
        return !ext4_needs_no_transaction(fd);
    }
    return !is_on(fd, TMPFS_MAGIC);
}

bool gb_map_hazards_may_stop_threads(int fd)
{
    if (is_on(fd, TMPFS_MAGIC)) {
        return false; /* it cannot be frozen */
    }
    struct utsname system;
    return uname(&system) != 0 || strverscmp(system.release, FIRST_ISOLATING_RELEASE) < 0;
}
