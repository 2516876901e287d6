/*
 * Queries file systems for the real backends: their free space, which directories share it, and
 * whether they copy on write.
 */
#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/low_fds.h"
#include "engine/io/io_file.h"
#include "engine/util/error_kinds.h"

#define TYPE_BTRFS    0x9123683eu
#define TYPE_ZFS      0x2fc12fc1u
#define TYPE_BCACHEFS 0xca451a4eu
#define TYPE_NILFS    0x3434u

#define UNLIMITED_BYTES   (UINT64_C(1) << 56)  /* more than any store, and safe to add up */
#define UNCOMMITTED_BYTES (UINT64_C(64) << 30) /* the most segment files created at once */
#define SMALL_BYTES       (UINT64_C(8) << 30)  /* below this, metadata matters */
#define EXTENTS_CHECKED   32u

static bool is_btrfs(const struct statfs *fs)
{
    return (uint32_t)fs->f_type == TYPE_BTRFS;
}

/* A file system without a limit, such as ramfs, reports no blocks at all. */
static uint64_t free_bytes_of(const struct statfs *fs)
{
    return fs->f_blocks == 0 ? UNLIMITED_BYTES : (uint64_t)fs->f_bavail * (uint64_t)fs->f_frsize;
}

/* ---- copy on write -------------------------------------------------------------------------- */

void gb_io_volume_avoid_copies(int fd)
{
    struct stat status;
    struct statfs fs;
    int flags = 0;
    if (fstat(fd, &status) == 0 && status.st_size == 0 && fstatfs(fd, &fs) == 0 && is_btrfs(&fs) &&
        ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0) {
        /* The file may have inherited an attribute for compression, which must go first. */
        if ((flags & (FS_COMPR_FL | FS_NOCOMP_FL)) != 0) {
            flags &= ~(FS_COMPR_FL | FS_NOCOMP_FL);
            (void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
        }
        flags |= FS_NOCOW_FL;
        (void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
    }
}

/* Returns whether a snapshot or a clone shares one of the file's first extents. */
static bool is_shared(int fd)
{
    alignas(struct fiemap) unsigned char
        bytes[sizeof(struct fiemap) + EXTENTS_CHECKED * sizeof(struct fiemap_extent)] = {};
    struct fiemap *map = (struct fiemap *)(void *)bytes;
    map->fm_length = FIEMAP_MAX_OFFSET;
    map->fm_extent_count = EXTENTS_CHECKED;
    uint32_t count = ioctl(fd, FS_IOC_FIEMAP, map) == 0 ? map->fm_mapped_extents : 0;
    uint32_t flags = 0;
    for (uint32_t i = 0; i < count; i++) {
        flags |= map->fm_extents[i].fe_flags;
    }
    return (flags & FIEMAP_EXTENT_SHARED) != 0;
}

static enum gb_overwrite overwrite_of(int fd, const struct statfs *fs)
{
    uint32_t type = (uint32_t)fs->f_type;
    if (type == TYPE_ZFS || type == TYPE_BCACHEFS || type == TYPE_NILFS) {
        return GB_OVERWRITE_ALWAYS_COPIES;
    }
    int flags = 0;
    bool copies = is_btrfs(fs) && (ioctl(fd, FS_IOC_GETFLAGS, &flags) != 0 ||
                                   (flags & FS_NOCOW_FL) == 0 || is_shared(fd));
    return copies ? GB_OVERWRITE_FILE_COPIES : GB_OVERWRITE_IN_PLACE;
}

enum gb_overwrite gb_io_file_overwrite(struct gb_file *file)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return GB_OVERWRITE_IN_PLACE;
    }
    struct statfs fs;
    enum gb_overwrite how = fstatfs(fd, &fs) == 0 ? overwrite_of(fd, &fs) : GB_OVERWRITE_IN_PLACE;
    gb_io_file_release(file);
    return how;
}

/* ---- space --------------------------------------------------------------------------------- */

/* Returns whether `bytes` cannot be allocated past the end of the file, and frees them again. */
static bool fails_to_allocate(int fd, uint64_t bytes)
{
    struct stat status;
    if (bytes == 0 || fstat(fd, &status) != 0) {
        return false;
    }
    bool fails = fallocate(fd, FALLOC_FL_KEEP_SIZE, status.st_size, (off_t)bytes) != 0 &&
                 gb_error_is_no_space(-errno);
    (void)!ftruncate(fd, status.st_size);
    return fails;
}

bool gb_io_file_lacks_space(struct gb_file *file, uint64_t bytes, bool exact)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return false;
    }
    struct statfs fs;
    bool lacks = false;
    if (fstatfs(fd, &fs) == 0) {
        /* Btrfs reports allocations and removals only after its next commit. */
        bool may_be_wrong = is_btrfs(&fs) && free_bytes_of(&fs) < bytes + UNCOMMITTED_BYTES;
        lacks = exact && may_be_wrong ? fails_to_allocate(fd, bytes) : free_bytes_of(&fs) < bytes;
    }
    gb_io_file_release(file);
    return lacks;
}

/* Each sync on Btrfs leaves some tree blocks allocated until the next commit, which is due only
 * every 30 s. By then Btrfs may have turned free space into space for metadata. */
void gb_io_file_trim_log(struct gb_file *file)
{
    int fd = gb_io_file_acquire(file);
    if (fd < 0) {
        return;
    }
    struct statfs fs;
    if (fstatfs(fd, &fs) == 0 && is_btrfs(&fs) && free_bytes_of(&fs) < SMALL_BYTES) {
        (void)ioctl(fd, BTRFS_IOC_START_SYNC, NULL);
    }
    gb_io_file_release(file);
}

static int open_dir(struct gb_io *io, const char *dir, int flags)
{
    return gb_descriptors_open_unpooled(&((struct gb_real_io *)io)->descriptors, dir, flags);
}

int gb_io_file_free_space(struct gb_io *io, const char *dir, uint64_t *bytes)
{
    int fd = open_dir(io, dir, O_PATH);
    if (fd < 0) {
        return fd;
    }
    struct statfs fs;
    int rc = fstatfs(fd, &fs) != 0 ? -errno : 0;
    close(fd);
    if (rc == 0) {
        *bytes = free_bytes_of(&fs);
    }
    return rc;
}

/* Sets *id to a hash of the name of the ZFS pool that holds `device`, if the table of mounts has
 * it. A line there has the device as its third field, and ends "- zfs POOL/DATASET OPTIONS". */
static void find_pool(dev_t device, uint64_t *id)
{
    static const char type[] = " - zfs ";
    char number[32];
    (void)snprintf(number, sizeof(number), " %u:%u ", major(device), minor(device));
    bool acquired = gb_low_fds_acquire();
    FILE *mounts = fopen("/proc/self/mountinfo", "re");
    gb_low_fds_release(acquired);
    if (mounts == NULL) {
        return;
    }
    char *line = NULL;
    size_t capacity = 0;
    while (getline(&line, &capacity, mounts) > 0) {
        const char *source = strstr(line, number) != NULL ? strstr(line, type) : NULL;
        if (source != NULL) {
            source += sizeof(type) - 1;
            *id = XXH3_64bits(source, strcspn(source, "/ "));
        }
    }
    free(line);
    (void)fclose(mounts);
}

/* The id is normally the device number. Btrfs subvolumes and ZFS datasets have their own device
 * numbers, but share the space of their file system or pool. */
int gb_io_file_space_id(struct gb_io *io, const char *dir, uint64_t *id)
{
    int fd = open_dir(io, dir, O_RDONLY | O_DIRECTORY);
    if (fd < 0) {
        return fd;
    }
    struct stat status;
    struct statfs fs;
    struct btrfs_ioctl_fs_info_args info = {};
    bool known = fstat(fd, &status) == 0 && fstatfs(fd, &fs) == 0;
    int rc = known ? 0 : -errno;
    if (known && is_btrfs(&fs) && ioctl(fd, BTRFS_IOC_FS_INFO, &info) == 0) {
        *id = XXH3_64bits(info.fsid, sizeof(info.fsid));
    } else if (known) {
        *id = status.st_dev;
    }
    close(fd);
    if (known && (uint32_t)fs.f_type == TYPE_ZFS) {
        find_pool(status.st_dev, id);
    }
    return rc;
}
