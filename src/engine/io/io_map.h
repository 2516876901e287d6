/*
 * Shared, writable memory mappings of files.
 *
 * A write to such a mapping raises SIGBUS if the file system cannot accept it: XFS after a device
 * error, or Btrfs when it is full. A file is therefore mapped only where that cannot happen, or if
 * the caller allows a signal handler that sets the flag `failed` instead.
 */
#ifndef GB_ENGINE_IO_MAP_H
#define GB_ENGINE_IO_MAP_H

#include <stdatomic.h>

#include "engine/io/io.h"

struct gb_mapping {
    unsigned char *bytes; /* NULL: nothing is mapped */
    size_t len;
    _Atomic bool failed; /* a SIGBUS occurred; `bytes` is now anonymous memory, not the file */
};

/* Maps the first `len` bytes of a file. Those bytes must have been written and synced. *mapping
 * must not move until it is unmapped. Returns 0 or a negative errno; -EOPNOTSUPP if the backend has
 * no real files, or a write to the mapping could raise a SIGBUS that is not handled. */
int gb_io_map(struct gb_file *file, size_t len, bool catch_sigbus, struct gb_mapping *mapping);

/* Removes the mapping. Does nothing if nothing is mapped. */
void gb_io_unmap(struct gb_mapping *mapping);

#endif
