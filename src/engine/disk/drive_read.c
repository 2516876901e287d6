/* Blocking reads with retries: see drive_read.h. */
#include "engine/disk/drive_read.h"

#include "engine/util/error_kinds.h"

int gb_drive_probe_read(const struct gb_drive *drive)
{
    unsigned char block[GB_BLOCK];
    struct gb_file *file = drive->identity_file;
    (void)file->io->ops->file_advise_away(file); /* so that the read reaches the device */
    int64_t n = file->io->ops->file_read(file, block, sizeof(block), 0);
    return n < 0 ? gb_error_of_read(n) : 0;
}

int64_t gb_drive_read(const struct gb_drive *drive, struct gb_file *file, void *buffer, size_t len,
                      uint64_t offset, bool *bad_block)
{
    int64_t n = -EIO;
    for (unsigned tries = 0; n < 0 && tries < GB_READ_TRIES; tries++) {
        n = file->io->ops->file_read(file, buffer, len, offset);
    }
    bool drive_readable =
        n < 0 && bad_block != NULL && gb_error_is_device(n) && gb_drive_probe_read(drive) == 0;
    if (drive_readable) {
        n = file->io->ops->file_read(file, buffer, len, offset);
    }
    if (bad_block != NULL) {
        *bad_block = drive_readable && n < 0 && gb_error_is_device(n);
    }
    return n < 0 ? gb_error_of_read(n) : n;
}
