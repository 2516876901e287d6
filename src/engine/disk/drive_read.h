/*
 * Blocking reads that distinguish a bad block from an outage of the whole drive.
 *
 * A failed read proves nothing about the stored bytes. The store may continue without a block, by
 * using a second copy or by dropping a cache's objects in it, only if the error is specific to that
 * block. A read is therefore tried GB_READ_TRIES times, then the drive's superblock is read as a
 * control, and then the block once more. One continuous period of errors, however long, is never
 * mistaken for a bad block: it either ends before the last attempt or includes the control read.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_DRIVE_READ_H
#define GB_ENGINE_DRIVE_READ_H

#include "engine/disk/drive_state.h"

#define GB_READ_TRIES 3u

/* Reads from a file of the drive, with retries. Returns the bytes read, which are fewer than `len`
 * only at the end of the file, or a negative errno. Unless `bad_block` is NULL, sets it to whether
 * the read failed although the rest of the drive is readable. */
int64_t gb_drive_read(const struct gb_drive *drive, struct gb_file *file, void *buffer, size_t len,
                      uint64_t offset, bool *bad_block);

/* Reads the superblock from the device. Returns 0 or a negative errno. */
int gb_drive_probe_read(const struct gb_drive *drive);

#endif
