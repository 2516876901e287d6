/*
 * Reads and writes a whole buffer on a pipe, terminal or file. Both functions block, even if the
 * descriptor is non-blocking.
 */
#ifndef GB_BASE_FD_H
#define GB_BASE_FD_H

#include <stddef.h>

/* Reads `len` bytes, or fewer at the end of the file. Returns 0 with the count in *got, or a
 * negative errno. */
int gb_read_all(int fd, void *buffer, size_t len, size_t *got);

/* Writes all `len` bytes. Returns 0 or a negative errno, which is -EPIPE if the reader has closed
 * its end. */
int gb_write_all(int fd, const void *data, size_t len);

#endif
