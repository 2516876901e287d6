/*
 * Reads and replaces small files that hold one record of a fixed length. A server keeps such files
 * in the directories of its store, for facts that must survive a restart: which origin a proxy's
 * responses came from, or which Redis Cluster slots a cache has served.
 *
 * Blocks: on the drive.
 */
#ifndef GB_SERVER_RECORD_FILE_H
#define GB_SERVER_RECORD_FILE_H

#include <stddef.h>

/* Read or write the `len` bytes of the file `name` in `dir`. Both return 0 or a negative errno; a
 * read returns -EIO if the file is too short. A write replaces the file atomically and durably. */
int gb_record_file_read(const char *dir, const char *name, void *bytes, size_t len);
int gb_record_file_write(const char *dir, const char *name, const void *bytes, size_t len);

#endif
