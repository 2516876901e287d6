/* Complete reads and writes on pipes, terminals and files, blocking or not. Both calls block. */
#ifndef GB_BASE_FD_H
#define GB_BASE_FD_H

#include <stddef.h>

/* Reads `len` bytes, or up to the end. Returns 0 with the count in *got, or a negative errno. */
int gb_read_all(int fd, void *buffer, size_t len, size_t *got);

/* Returns 0 or a negative errno; -EPIPE if the reader has gone. */
int gb_write_all(int fd, const void *data, size_t len);

#endif
