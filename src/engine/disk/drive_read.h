/*
 * Blocking reads that tell a bad block from an outage.
 *
 * A failed read says nothing about the stored bytes. Work may go on without a block, by a second
 * copy or by giving up what a cache had there, only if the error belongs to that block. So a read
 * is repeated a few times, then the drive's superblock is read as a control, and then the block
 * once more. A single run of errors of any length is never taken for a bad block: it either ends
 * before the last attempt or covers the control.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_DRIVE_READ_H
#define GB_ENGINE_DRIVE_READ_H

#include "engine/disk/drive_state.h"

#define GB_READ_TRIES 3u

/* Reads from a file of the drive. Returns the bytes read, fewer only at the end of the file, or a
 * negative errno. `bad_block` may be NULL; it is set to whether the read failed although the drive
 * can be read. */
int64_t gb_drive_read(const struct gb_drive *drive, struct gb_file *file, void *buffer, size_t len,
                      uint64_t offset, bool *bad_block);

/* Reads the superblock from the device. Returns 0 or a negative errno. */
int gb_drive_probe_read(const struct gb_drive *drive);

#endif
