/* Measures, releases and allocates the disk space of a node's stores. */
#include "cluster/host/space.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/units.h"

/* For checkpoints and small files, which a store's size excludes. */
#define SPARE_BYTES (4 * GB_MIB)

/* Opens each segment file of a store and calls `visit` for it. Returns the first error, or 0. A
 * missing directory is not an error. */
static int visit_segments(const char *store_dir, int open_flags,
                          int (*visit)(int fd, const struct stat *status, void *arg), void *arg)
{
    DIR *listing = opendir(store_dir);
    if (listing == NULL) {
        return errno == ENOENT ? 0 : -errno;
    }
    int rc = 0;
    while (rc == 0) {
        const struct dirent *entry = readdir(listing);
        if (entry == NULL) {
            break;
        }
        const char *suffix = strrchr(entry->d_name, '.');
        if (suffix == NULL || strcmp(suffix, ".seg") != 0) {
            continue;
        }
        struct stat status;
        int fd = openat(dirfd(listing), entry->d_name, open_flags | O_NOFOLLOW | O_CLOEXEC);
        if (fd >= 0 && fstat(fd, &status) == 0) {
            rc = visit(fd, &status, arg);
        } else {
            rc = -errno;
        }
        if (fd >= 0) {
            (void)close(fd);
        }
    }
    (void)closedir(listing);
    return rc;
}

/* ---- measuring ----------------------------------------------------------------------------- */

/* The space that a store needs, and the space that its file system offers. */
struct disk_space_demand {
    dev_t device;
    uint64_t device_bytes;
    uint64_t free_bytes;
    /* The space allocated to the store's segments now. */
    uint64_t held_bytes;
    uint64_t wanted_bytes;
};

static int add_blocks(int fd, const struct stat *status, void *arg)
{
    (void)fd;
    *(uint64_t *)arg += (uint64_t)status->st_blocks * 512;
    return 0;
}

/* Fills in `demand` for one store. If the store was deleted, measures the file system of the node's
 * directory `dir`, where the store will be created. */
static int measure_store(struct disk_space_demand *demand, const struct goblin_options *store,
                         const char *dir, struct goblin_error *error)
{
    const char *path = access(store->dirs[0], F_OK) == 0 ? store->dirs[0] : dir;
    struct stat status;
    struct statvfs space;
    if (stat(path, &status) != 0 || statvfs(path, &space) != 0) {
        return gb_explain_fail(error, -errno, "%s: %s", path, strerror(errno));
    }
    *demand = (struct disk_space_demand){.device = status.st_dev,
                                         .device_bytes = (uint64_t)space.f_blocks * space.f_frsize,
                                         .free_bytes = (uint64_t)space.f_bavail * space.f_frsize,
                                         .wanted_bytes = store->size_bytes};
    int rc = visit_segments(store->dirs[0], O_RDONLY, add_blocks, &demand->held_bytes);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", path, strerror(-rc));
    }
    return GOBLIN_OK;
}

static int check_demand(const struct disk_space_demand *demand, const char *dir,
                        struct goblin_error *error)
{
    char needed[GB_UNITS_TEXT];
    char available[GB_UNITS_TEXT];
    uint64_t total_bytes = demand->wanted_bytes + SPARE_BYTES;
    bool unknown = demand->device_bytes == 0; /* for example, a tmpfs without a size limit */
    if (unknown || total_bytes <= demand->held_bytes + demand->free_bytes) {
        return GOBLIN_OK;
    }
    return gb_explain_fail(
        error, demand->wanted_bytes > demand->device_bytes ? GOBLIN_EOPTION : -ENOSPC,
        "%.250s: this size needs %s more, but the file system has only %s free", dir,
        gb_units_format_size(needed, sizeof(needed), total_bytes - demand->held_bytes),
        gb_units_format_size(available, sizeof(available), demand->free_bytes));
}

int gb_space_check(const struct gb_layout_plan *plan, const char *dir, struct goblin_error *error)
{
    struct disk_space_demand journal = {.device = 0};
    struct disk_space_demand data = {.device = 0};
    int rc = measure_store(&journal, &plan->journal, dir, error);
    if (rc >= 0) {
        rc = measure_store(&data, &plan->data, dir, error);
    }
    /* Two stores on one file system share its free space. */
    if (rc >= 0 && journal.device == data.device) {
        data.held_bytes += journal.held_bytes;
        data.wanted_bytes += journal.wanted_bytes;
        return check_demand(&data, dir, error);
    }
    if (rc >= 0) {
        rc = check_demand(&journal, plan->journal_dir, error);
    }
    if (rc < 0) {
        return rc;
    }
    return check_demand(&data, plan->data_dir, error);
}

/* ---- releasing and allocating -------------------------------------------------------------- */

/* Deallocates every hole of a segment file. SEEK_HOLE reports allocated but unwritten space as a
 * hole unless it is in the page cache, so the file's cached pages are dropped first. */
static int punch_holes(int fd, const struct stat *status, void *arg)
{
    (void)arg;
    (void)posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    for (off_t at = lseek(fd, 0, SEEK_HOLE); at >= 0 && at < status->st_size;) {
        off_t end = lseek(fd, at, SEEK_DATA);
        end = end < 0 && errno == ENXIO ? status->st_size : end;
        if (end <= at ||
            fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at, end - at) != 0) {
            break;
        }
        at = lseek(fd, end, SEEK_HOLE);
    }
    return 0;
}

void gb_space_release(const struct gb_layout_plan *plan)
{
    (void)visit_segments(plan->journal_dir, O_RDWR, punch_holes, NULL);
    (void)visit_segments(plan->data_dir, O_RDWR, punch_holes, NULL);
}

/* Allocates the holes of a segment file, if the file system supports fallocate. */
static int fill_holes(int fd, const struct stat *status, void *arg)
{
    (void)arg;
    bool is_allocated = status->st_blocks * 512 >= status->st_size;
    return is_allocated || fallocate(fd, 0, 0, status->st_size) == 0 || errno == EOPNOTSUPP
               ? 0
               : -errno;
}

/* Opens and closes a store, which creates its missing segments. Skips a store that does not
 * exist. */
static int allocate_store(const struct goblin_options *options, struct goblin_error *error)
{
    const char *dir = options->dirs[0];
    char superblock[PATH_MAX];
    (void)snprintf(superblock, sizeof(superblock), "%s/GOBLIN", dir);
    if (access(superblock, F_OK) != 0) {
        return GOBLIN_OK;
    }
    struct goblin *store = NULL;
    int rc = goblin_open(&store, options, error);
    if (rc < 0) {
        return rc;
    }
    rc = goblin_close(store);
    if (rc < 0) {
        return gb_explain_fail(error, rc, "%s: %s", dir, goblin_strerror(rc));
    }
    return GOBLIN_OK;
}

int gb_space_allocate(const struct gb_layout_plan *plan, struct goblin_error *error)
{
    int rc = allocate_store(&plan->journal, error);
    if (rc >= 0) {
        rc = allocate_store(&plan->data, error);
    }
    for (unsigned i = 0; rc >= 0 && i < 2; i++) {
        rc = visit_segments(plan->dirs[i], O_RDWR, fill_holes, NULL);
        if (rc < 0) {
            gb_explain_set(error, "%s: %s", plan->dirs[i], strerror(-rc));
            return rc == -ENOSPC || rc == -EDQUOT ? GB_SPACE_SPARSE : rc;
        }
    }
    return rc < 0 ? rc : GOBLIN_OK;
}
