/*
 * Writes the file BLOCKS, which holds the shadow blocks of the write blocks (log/shadows.h).
 *
 * The file is mapped, and then charged to the memory budget. Where that is not possible, or the
 * keys of an existing store need the memory, each write is a system call.
 */
#ifndef GB_ENGINE_BLOCKS_FILE_H
#define GB_ENGINE_BLOCKS_FILE_H

#include "engine/io/io_map.h"

struct goblin;

struct gb_blocks_file {
    struct gb_file *file;      /* NULL: the store keeps no shadow blocks */
    struct gb_mapping mapping; /* changes under the shadow blocks' locks of all lanes */
    int read_error;            /* of a bad block that the open has skipped; 0: none */
    bool has_old_shadows;      /* the open has found shadow blocks of an earlier run */
    bool is_retained; /* it has records that the open could not write, so it must not change */
    _Atomic bool warned;
    /* This run's range of log/saved_order.h, under the shadow blocks' lock of the first lane. */
    uint64_t first_saved;
    _Atomic uint64_t last_saved;
    bool has_range; /* the file has `first_saved` */
    /* The range of a run that was killed since the system started; empty without one. */
    uint64_t old_first_saved;
    uint64_t old_last_saved;
};

/* Returns the size of the file, or 0 without `kill_safe`. */
uint64_t gb_blocks_file_bytes(const struct goblin *store);

/* Creates or opens the file, after gb_budget_reserve. A failure is logged, and leaves `file`
 * NULL. */
void gb_blocks_file_open(struct goblin *store);
void gb_blocks_file_close(struct gb_blocks_file *blocks);

/* Returns whether it has written the bytes; a failure is logged. A kill cannot tear a write of one
 * aligned word, or reorder two writes. Hold the shadow blocks' lock of a lane. */
bool gb_blocks_file_write(struct goblin *store, uint64_t position, const void *data, size_t len);

/* The same for the end of a shadow block: the rest of the last page may be overwritten too. */
bool gb_blocks_file_append(struct goblin *store, uint64_t position, const void *data, size_t len);

/* Gives the mapping's memory back to the budget. Returns false if there is none. */
bool gb_blocks_file_unmap(struct goblin *store);

#endif
