/*
 * Opens and closes the drives of a store, chooses their I/O backend, and updates their superblocks.
 *
 * A drive is one directory of the store. Its file GOBLIN carries the lock and holds the superblock
 * (*identity* in the code), in two alternating blocks. The *epoch* in the superblock rises at every
 * writable open, which reveals a drive that was absent. drives.c describes the protocol.
 */
#ifndef GB_ENGINE_DRIVE_H
#define GB_ENGINE_DRIVE_H

#include <goblin/options.h>

#include "engine/disk/segment.h"

/* Creates the I/O backend that options->io selects. Tests io_uring in the first directory that
 * exists; unless io_uring is required, falls back to the sync backend. Owns: the caller owns
 * *io. */
int gb_drives_choose_io(struct gb_io **io, const struct goblin_options *options,
                        struct goblin_error *error);

/* The drives on which the superblock of the new epoch could not be written. The open starts again
 * without them. */
struct gb_refusals {
    int errors[GB_DRIVES_MAX]; /* the write error of each drive; 0: none */
    uint64_t epoch; /* the greatest epoch that one of them may have stored despite the error */
};

/*
 * Opens and locks every directory. Creates the store if all are empty and options->create is set.
 * Never changes a directory that holds other files. `options` must be resolved (gb_config_resolve).
 *
 * Marks the drives in `refusals`, and others that cannot be used, as missing, provided that one
 * drive is present and the store may run without the rest. A stale drive is erased before it is
 * used again.
 *
 * Errors: nothing stays open. Owns: the caller owns *drives until gb_drives_close.
 */
int gb_drives_open(struct gb_drive **drives, unsigned *count, struct gb_io *io,
                   const struct goblin_options *options, const struct gb_refusals *refusals,
                   struct goblin_error *error);
void gb_drives_close(struct gb_drive *drives, unsigned count);

/* Removes the superblocks of a store that gb_drives_open has just created and that is still
 * empty. */
void gb_drives_undo_create(struct gb_drive *drives, unsigned count);

/* Returns whether data has been lost since the store was last opened: a whole drive, or a
 * segment. */
bool gb_drives_have_new_loss(const struct gb_drive *drives, unsigned count);

/* Returns the newest epoch among the drives. */
uint64_t gb_drives_epoch(const struct gb_drive *drives, unsigned count);

/* Returns the newest epoch in which the store may have been written. That is one more than
 * gb_drives_epoch if gb_drives_note_again may have torn the newest superblock of every current
 * drive. */
uint64_t gb_drives_epoch_reached(const struct gb_drive *drives, unsigned count);

/* The values that a new epoch records in the superblocks, in addition to the missing drives. */
struct gb_epoch_params {
    /* The replay start: the sequence below which the log counts only through a checkpoint. */
    uint64_t replay_start;
    uint64_t greater_than; /* the new epoch must exceed this one */
    /* A bit for each lane that may have segments outside its home drive. */
    uint32_t strayed;
};

/* Writes the superblock of a new epoch to every drive that is present. A single drive takes the
 * next number. Several drives move from one even epoch to the next, and all reach the odd one
 * between before any continues. A difference of one thus means a crash in this function, and a
 * greater one means a stale drive. If a write fails, marks the drive as `refused` and returns the
 * error. */
int gb_drives_enter_epoch(struct gb_drive *drives, unsigned count,
                          const struct gb_epoch_params *params, struct goblin_error *error);

/* Adds the drives that gb_drives_enter_epoch marked as `refused`, with its `error`, to `refusals`.
 * Returns whether the open should start again: a drive was added, and others remain. */
bool gb_drives_collect_refusals(const struct gb_drive *drives, unsigned count, int error,
                                struct gb_refusals *refusals);

/* Sets and durably writes the epoch of a drive, in a store that has just been created. */
int gb_drives_write_epoch(struct gb_drive *drive, uint64_t epoch);

/* Writes the drive's superblock again within the current epoch, including strayed lanes that an
 * earlier write failed to record. The caller holds gb_segments.superblock_lock. */
int gb_drives_note_again(struct gb_drive *drive);

/* Writes a new mode to the superblock of every drive. If a crash interrupts that, the mode of
 * the first drive with the newest epoch applies. The caller must exclude other writers of
 * superblocks. */
int gb_drives_write_mode(struct gb_drive *drives, unsigned count, enum goblin_mode mode);

/* Records in the drive's superblock that `lane` has *strayed*: it has a segment outside its home
 * drive. If an earlier call failed to write that, tries again only with `retry`. The caller holds
 * gb_segments.superblock_lock. */
int gb_drives_record_strayed_lane(struct gb_drive *drive, unsigned lane, bool retry);

/* A directory visitor that counts, in the unsigned at `arg`, the files that keep a directory from
 * being empty. The superblock, lost+found and the server's file CREATOR do not. */
int gb_drive_count_other_files(void *arg, const char *name);

#endif
