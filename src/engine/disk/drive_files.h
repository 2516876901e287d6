/*
 * Opens and lists the files of a drive whose directory may be unavailable at the moment.
 *
 * A volume can be unmounted while the store is open, and a network file system can fail to find a
 * file that exists. A file therefore counts as absent only if a directory listing shows the
 * superblock but not the file, and a file is created only in a directory that holds the drive's own
 * superblock.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_DRIVE_FILES_H
#define GB_ENGINE_DRIVE_FILES_H

#include "engine/disk/drive_state.h"

#define GB_SUPERBLOCK_NAME "GOBLIN"

/* Opens a file in the drive's directory, like the backend's file_open. Errors:
 * - -ENOENT: the file is absent or, with GB_OPEN_CREATE, the directory is no longer this drive;
 * - -EAGAIN: the file was not found, but may exist. */
int gb_drive_open_file(const struct gb_drive *drive, const char *path, unsigned flags,
                       struct gb_file **file);

/* Lists the drive's directory, like the backend's list. Returns -EAGAIN if the directory or its
 * superblock is gone. */
int gb_drive_list(const struct gb_drive *drive, gb_list_fn visit, void *arg);

/* Returns whether `name` is the name of one of the drive's segment files. If so, *slot is its
 * slot. */
bool gb_drive_parse_segment_name(const struct gb_drive *drive, const char *name, uint32_t *slot);

/* Calls gb_drive_open_file for the file `name` in the drive's directory. */
int gb_drive_open_named(const struct gb_drive *drive, const char *name, unsigned flags,
                        struct gb_file **out);

/* An open store has at least one drive that is not missing. */
static inline const struct gb_drive *gb_drives_first_present(const struct gb_drive *drives)
{
    while (drives->missing) {
        drives++;
    }
    return drives;
}

/* Returns 0 if the directory holds the same superblock file that the drive has open; -ENOENT if it
 * holds none or another; or some other error. */
int gb_drive_check_mounted(const struct gb_drive *drive);

#endif
