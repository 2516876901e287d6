/* Opening and listing a drive's files: see drive_files.h. */
#include "engine/disk/drive_files.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk/segment.h"

struct drive_listing {
    gb_list_fn visit;
    void *arg;
    bool has_superblock;
};

static int visit_name(void *arg, const char *name)
{
    struct drive_listing *listing = arg;
    if (strcmp(name, GB_SUPERBLOCK_NAME) == 0) {
        listing->has_superblock = true;
    }
    return listing->visit(listing->arg, name);
}

int gb_drive_list(const struct gb_drive *drive, gb_list_fn visit, void *arg)
{
    struct drive_listing listing = {visit, arg, false};
    int rc = drive->io->ops->list(drive->io, drive->dir, visit_name, &listing);
    return rc == -ENOENT || (rc == 0 && !listing.has_superblock) ? -EAGAIN : rc;
}

bool gb_drive_parse_segment_name(const struct gb_drive *drive, const char *name, uint32_t *slot)
{
    char canonical[32];
    const struct gb_identity *identity = &drive->identity;
    unsigned long number = strtoul(name, NULL, 10);
    if (number < identity->first_slot || number - identity->first_slot >= identity->slot_count) {
        return false;
    }
    *slot = (uint32_t)number;
    (void)snprintf(canonical, sizeof(canonical), GB_SEGMENT_NAME, *slot);
    return strcmp(name, canonical) == 0;
}

int gb_drive_check_mounted(const struct gb_drive *drive)
{
    const struct gb_io_ops *ops = drive->io->ops;
    char path[PATH_MAX];
    if (snprintf(path, sizeof(path), "%s/" GB_SUPERBLOCK_NAME, drive->dir) >= (int)sizeof(path)) {
        return -ENAMETOOLONG;
    }
    struct gb_file *file = NULL;
    int rc = ops->file_open(drive->io, path, GB_OPEN_READ_ONLY, &file);
    if (rc < 0) {
        return rc;
    }
    struct gb_fingerprint found = {};
    struct gb_fingerprint own = {};
    rc = ops->file_fingerprint(file, &found);
    if (rc >= 0) {
        rc = ops->file_fingerprint(drive->identity_file, &own);
    }
    ops->file_close(file);
    return rc == 0 && (found.inode != own.inode || found.born_ns != own.born_ns) ? -ENOENT : rc;
}

/* Opens or creates a file, if the drive is still mounted at its directory. The second check detects
 * an unmount between the first check and the open. */
static int create_if_mounted(const struct gb_drive *drive, const char *path, unsigned flags,
                             struct gb_file **out)
{
    struct gb_file *file = NULL;
    int rc = gb_drive_check_mounted(drive);
    if (rc >= 0) {
        rc = drive->io->ops->file_open(drive->io, path, flags, &file);
    }
    if (rc < 0) {
        return rc;
    }
    rc = gb_drive_check_mounted(drive);
    if (rc < 0) {
        drive->io->ops->file_close(file);
        return rc;
    }
    *out = file;
    return 0;
}

/* Stops the listing, by returning 1, when `name` is the last component of *path. */
static int matches_file_name(void *path, const char *name)
{
    return strcmp(strrchr(*(const char **)path, '/') + 1, name) == 0;
}

int gb_drive_open_file(const struct gb_drive *drive, const char *path, unsigned flags,
                       struct gb_file **file)
{
    if ((flags & GB_OPEN_CREATE) != 0) {
        return create_if_mounted(drive, path, flags, file);
    }
    int rc = drive->io->ops->file_open(drive->io, path, flags, file);
    /* Confirm -ENOENT with a listing. If the listing shows the file after all, try once more. */
    int listed = rc == -ENOENT ? gb_drive_list(drive, matches_file_name, (void *)&path) : 0;
    if (listed <= 0) {
        return listed < 0 ? listed : rc;
    }
    rc = drive->io->ops->file_open(drive->io, path, flags, file);
    return rc == -ENOENT ? -EAGAIN : rc;
}

int gb_drive_open_named(const struct gb_drive *drive, const char *name, unsigned flags,
                        struct gb_file **out)
{
    char path[PATH_MAX];
    if (snprintf(path, sizeof(path), "%s/%s", drive->dir, name) >= (int)sizeof(path)) {
        return -ENAMETOOLONG;
    }
    return gb_drive_open_file(drive, path, flags, out);
}
