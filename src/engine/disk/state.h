/*
 * Reads and writes the file STATE on each drive, which carries the run state to the next open: for
 * example, how much memory the store had, and whether it is open. A store that is still marked as
 * open has crashed or, if its superblock file has another fingerprint, was copied while it was
 * open.
 *
 * The file is advisory. An absent or damaged one is ignored. An unreadable one makes the open fail,
 * because the open would otherwise overwrite it.
 */
#ifndef GB_ENGINE_STATE_H
#define GB_ENGINE_STATE_H

#include "engine/disk/drive_state.h"
#include "engine/format/format_state.h"

/* The run state, merged from the files of all drives. docs/internals/format.md defines the
 * fields. */
struct gb_state_info {
    uint64_t memory_bytes; /* the store's last memory limit; 0: unknown */
    int64_t running_ms;    /* when a cache was last known to run; 0: unknown */
    bool copied; /* the store was copied while open; stays set until a repair accepts that */
    bool packed; /* the store last had the packed index */
    _Atomic bool restoring; /* see goblin_mark_restoring; does not order other accesses */
    struct gb_state_skews skews;
    struct gb_state_clock clock;
};

/* Reads and merges the state of all drives, and sets each one's `boot`. Returns 0, or a read error
 * that is explained in `error`. */
int gb_state_read(struct gb_drive *drives, unsigned count, struct gb_state_info *state,
                  struct goblin_error *error);

/* Writes the state to every drive that is present, with `open` as the mark that the store is open.
 * With `sync` the write survives a power cut, which is unnecessary if an outdated mark is harmless.
 * Returns 0 or the last error. */
int gb_state_write(const struct gb_drive *drives, unsigned count, const struct gb_state_info *state,
                   bool open, bool sync);

/* The condition of a drive's list of segment files. */
enum gb_state_list {
    GB_STATE_LIST_NONE,     /* no release that keeps one has written to the drive */
    GB_STATE_LIST_OUTDATED, /* one of an earlier epoch, or a torn one, which lists nothing */
    GB_STATE_LIST_CURRENT,
};

/* Reads the drive's list of segment files (file_list.h). Returns an enum gb_state_list, or a read
 * error. */
int gb_state_read_files(const struct gb_drive *drive, struct gb_state_files *files);
/* Writes the drive's list of segment files, after filling in files->store_id. */
int gb_state_write_files(const struct gb_drive *drive, struct gb_state_files *files, bool sync);
/* Durably replaces that list by a hole, which lists nothing. Unlike a write, this needs no
 * space. */
int gb_state_erase_files(const struct gb_drive *drive);

/* Durably records that the running boot of the system begins at `sequence`, unless the drive has
 * recorded this boot already. After an error, its records count as those of an earlier boot. */
void gb_state_record_boot(const struct gb_drive *drive, uint64_t sequence);

#endif
