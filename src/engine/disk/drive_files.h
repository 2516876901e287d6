/*
 * Files in a drive's directory, which may not be there at the moment.
 *
 * A volume can be unmounted under an open store, and a network file system can fail to find a file
 * that exists. So a file counts as absent only if a listing shows the superblock and not the file,
 * and a file is created only beside the drive's own superblock.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_DRIVE_FILES_H
#define GB_ENGINE_DRIVE_FILES_H

#include "engine/disk/drive_state.h"

#define GB_SUPERBLOCK_NAME "GOBLIN"

/* As the backend's file_open.
 * Errors: -ENOENT: the file is absent or, with GB_OPEN_CREATE, the directory is not the drive's;
 *         -EAGAIN: the file was not found, but may exist. */
int gb_drive_open_file(const struct gb_drive *drive, const char *path, unsigned flags,
                       struct gb_file **file);

/* As the backend's list. -EAGAIN: the directory or its superblock is gone. */
int gb_drive_list(const struct gb_drive *drive, gb_list_fn visit, void *arg);

/* Whether `name` is that of one of the drive's segment files, and of which. */
bool gb_drive_parse_segment_name(const struct gb_drive *drive, const char *name, uint32_t *slot);

#endif
