/*
 * Opens and writes the file BLOCKS, which lets buffered writes survive a kill of the process.
 *
 * A store appends records to several logs, its *lanes*. Each lane collects records in buffers, its
 * *write blocks*, before it writes them to the drive. The file BLOCKS holds a copy of each write
 * block, called its *shadow block*, which the kernel's page cache keeps when the process dies.
 * log/shadows.h decides what is copied and when, and format/format_shadow.h gives the layout. This
 * module only moves the bytes.
 *
 * The file is normally mapped into memory, and the mapping is charged to the memory budget. If it
 * cannot be mapped, or the keys of an existing store need that memory, each write is a system call.
 */
#ifndef GB_ENGINE_BLOCKS_FILE_H
#define GB_ENGINE_BLOCKS_FILE_H

#include "engine/io/io_map.h"

struct goblin;

struct gb_blocks_file {
    struct gb_file *file;      /* NULL: the store keeps no shadow blocks */
    struct gb_mapping mapping; /* changes only under `shadows.lock` of all lanes */
    int read_error;            /* of an unreadable part that the open has skipped; 0: none */
    bool has_old_shadows;      /* the open has found shadow blocks of an earlier run */
    bool is_retained;    /* the open could not write its records to the log; it must not change */
    _Atomic bool warned; /* a failure has been logged */
    /* An *ordered change* survives a crash only together with the one before it. These are the
     * numbers of the first and the last such change since the open that a kill cannot lose
     * (log/saved_order.h). They change under `shadows.lock` of the first lane. */
    uint64_t first_saved;
    _Atomic uint64_t last_saved;
    bool has_range; /* `first_saved` has been written to the file */
    /* The same range of an earlier run that was killed since the system started; otherwise
     * empty. */
    uint64_t old_first_saved;
    uint64_t old_last_saved;
};

/* Returns the size of the file, or 0 with `lose_writes_on_kill`. */
uint64_t gb_blocks_file_bytes(const struct goblin *store);

/* Creates or opens the file, once the memory budget is set up (gb_budget_reserve). A failure is
 * logged, and leaves `file` NULL. */
void gb_blocks_file_open(struct goblin *store);
void gb_blocks_file_close(struct gb_blocks_file *blocks);

/* Returns whether it has written the bytes; a failure is logged. A kill cannot tear a write of one
 * aligned word, or reorder two writes. The caller holds `shadows.lock` of a lane. */
bool gb_blocks_file_write(struct goblin *store, uint64_t position, const void *data, size_t len);

/* Like gb_blocks_file_write, for bytes at the end of a shadow block. It may also fill the rest of
 * their last page with zeros. Returns how many bytes it has written, those included, or 0. */
uint64_t gb_blocks_file_append(struct goblin *store, uint64_t position, const void *data,
                               size_t len);

/* Unmaps the file and gives its memory back to the budget, so later writes are system calls.
 * Returns false if the file was not mapped. */
bool gb_blocks_file_unmap(struct goblin *store);

#endif
