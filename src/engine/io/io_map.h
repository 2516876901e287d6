/*
 * Shared, writable memory mappings of files.
 *
 * A write to such a mapping raises SIGBUS if the file system cannot accept it: XFS or a journaling
 * ext4 after a device error, or Btrfs when it is full. A file is therefore mapped only where that
 * cannot happen, or if the caller allows a signal handler that sets the flag `failed` instead.
 */
#ifndef GB_ENGINE_IO_MAP_H
#define GB_ENGINE_IO_MAP_H

#include <stdatomic.h>
#include <string.h>

#include "engine/io/io.h"

struct gb_mapping {
    unsigned char *bytes; /* NULL: nothing is mapped */
    size_t len;
    struct gb_file *file; /* stays open while it is mapped */
    _Atomic bool failed;  /* a SIGBUS occurred; `bytes` is now anonymous memory, not the file */
};

/* Gives the file a length of `len` and allocates all its blocks, so that a store into a mapping
 * needs no disk space. If the length changes, only the first 4 KiB are kept. Returns 0 or an
 * error. */
int gb_io_map_prepare(struct gb_file *file, uint64_t len);

/* Maps the first `len` bytes of a file. Those bytes must have been written and synced. *mapping
 * must not move until it is unmapped. Returns 0 or a negative errno; -EOPNOTSUPP if
 * the mapping has a hazard (map_hazards.h) that the options `catch_sigbus` and
 * `defer_listing` do not allow. */
int gb_io_map(struct gb_file *file, size_t len, const struct goblin_options *options,
              struct gb_mapping *mapping);

static inline bool gb_io_map_is_usable(const struct gb_mapping *mapping)
{
    return mapping->bytes != NULL && !atomic_load_explicit(&mapping->failed, memory_order_relaxed);
}

/* Writes through the mapping, or with a system call if there is none or it has failed. Up to two
 * aligned words are stored whole and in order. Returns 0 or a negative errno. */
static inline int gb_io_map_write(struct gb_mapping *mapping, struct gb_file *file,
                                  uint64_t position, const void *data, size_t len)
{
    if (gb_io_map_is_usable(mapping)) {
        if (len > 2 * sizeof(uint64_t) || (position | len) % sizeof(uint64_t) != 0) {
            memcpy(mapping->bytes + position, data, len);
        } else {
            for (size_t at = 0; at < len; at += sizeof(uint64_t)) {
                uint64_t word = 0;
                memcpy(&word, (const unsigned char *)data + at, sizeof(word));
                *(volatile uint64_t *)(void *)(mapping->bytes + position + at) = word;
            }
        }
        atomic_signal_fence(memory_order_seq_cst);
        if (!atomic_load_explicit(&mapping->failed, memory_order_relaxed)) {
            return 0;
        }
    }
    int64_t n = file->io->ops->file_write(file, data, len, position);
    return n < 0 ? (int)n : 0;
}

/* Removes the mapping. Does nothing if nothing is mapped. */
void gb_io_unmap(struct gb_mapping *mapping);

#endif
