/* Small files of a fixed length that a server keeps in the store's directories.
 * Blocks: on the drive. */
#ifndef GB_SERVER_RECORD_FILE_H
#define GB_SERVER_RECORD_FILE_H

#include <stddef.h>

/* Both return 0 or a negative errno; a read of a file that is too short, -EIO. A write replaces the
 * file atomically and durably, through NAME.new. */
int gb_record_file_read(const char *dir, const char *name, void *bytes, size_t len);
int gb_record_file_write(const char *dir, const char *name, const void *bytes, size_t len);

#endif
