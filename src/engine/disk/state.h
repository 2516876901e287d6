/*
 * What one opening tells the next through the file STATE on each drive: how much memory the store
 * had, and whether it is open. A store that is marked open has crashed or, if its superblock is not
 * the file that it was, has been copied while open.
 *
 * The file is advice. One that is absent or damaged says nothing, and a backend without
 * fingerprints has none. One that cannot be read ends the opening, which would otherwise overwrite
 * it.
 */
#ifndef GB_ENGINE_STATE_H
#define GB_ENGINE_STATE_H

#include "engine/disk/drive_state.h"
#include "engine/format/format_state.h"

struct gb_state_note {
    uint64_t memory_bytes;  /* 0: not known */
    int64_t running_ms;     /* when a cache was last known to run; 0: not known */
    bool copied;            /* while it was open; stays until a repair accepts it */
    _Atomic bool restoring; /* see goblin_mark_restoring; orders nothing else */
    struct gb_state_skews skews;
    struct gb_state_clock clock;
};

/* Returns 0, or the error of a read, which is explained in `error`. */
int gb_state_read(const struct gb_drive *drives, unsigned count, struct gb_state_note *state,
                  struct goblin_error *error);

/* On every drive that is there. `sync`: it must survive a power cut, which a stale mark need not.
 * Returns 0 or the last fault. */
int gb_state_write(const struct gb_drive *drives, unsigned count, const struct gb_state_note *state,
                   bool open, bool sync);

/* The drive's list of segment files (file_list.h). 1: read; 0: it has none of its current epoch; or
 * the error of a read. */
int gb_state_read_files(const struct gb_drive *drive, struct gb_state_files *files);
/* Fills in the store's id. */
int gb_state_write_files(const struct gb_drive *drive, struct gb_state_files *files, bool sync);

#endif
