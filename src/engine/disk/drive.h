/* Drives: the directories of a store, their identities and locks, and the I/O backend over them. */
#ifndef GB_ENGINE_DRIVE_H
#define GB_ENGINE_DRIVE_H

#include <goblin/options.h>

#include "engine/disk/segment.h"

/* Chooses the backend that options->io asks for, probing io_uring in the first directory that
 * exists. Owns: *io is the caller's. */
int gb_drives_choose_io(struct gb_io **io, const struct goblin_options *options,
                        struct goblin_error *error);

/* Drives that did not take their new identity: the opening begins again without them. */
struct gb_refusals {
    int faults[GB_DRIVES_MAX]; /* 0: none */
    uint64_t epoch;            /* the greatest that any of them may have noted nevertheless */
};

/* Opens every directory and locks it; makes the store if they are empty and options->create is set.
 * A directory that holds anything else is never touched. Drives that cannot be used are marked as
 * missing, if at least one is there and the store may do without; one that missed an opening is
 * emptied before it counts as there. `options` resolved. On a fault nothing stays open. Owns:
 * *drives until gb_drives_close. Those in `refusals` are missing. */
int gb_drives_open(struct gb_drive **drives, unsigned *count, struct gb_io *io,
                   const struct goblin_options *options, const struct gb_refusals *refusals,
                   struct goblin_error *error);
void gb_drives_close(struct gb_drive *drives, unsigned count);

/* Removes the superblocks of a store that gb_drives_open has just made, and that is still empty. */
void gb_drives_unmake(struct gb_drive *drives, unsigned count);

/* Something that lay on a drive has been lost since the store was last opened: with it, or with a
 * segment of it. */
bool gb_drives_bereft(const struct gb_drive *drives, unsigned count);

/* The newest epoch of the drives. */
uint64_t gb_drives_epoch(const struct gb_drive *drives, unsigned count);

/* The newest epoch in which the store may have been written. It is one more than gb_drives_epoch
 * if gb_drives_note_again may have torn the newest superblock of every current drive. */
uint64_t gb_drives_epoch_reached(const struct gb_drive *drives, unsigned count);

/* What an epoch begins with, besides the drives that are missing. */
struct gb_passage {
    uint64_t floor;
    uint64_t beyond; /* the new epoch is greater than this one */
    uint32_t strayed;
};

/* Notes a new epoch on every drive. One drive: the next number. Several go from an even one to the
 * next even one, all of them passing the odd one between together, so that drives which are one
 * apart have met a crash here, and one that is further behind missed an opening. A drive that does
 * not take its identity is marked as `refused`. */
int gb_drives_enter_epoch(struct gb_drive *drives, unsigned count, const struct gb_passage *passage,
                          struct goblin_error *error);

/* Adds the drives that have refused their identity. Returns whether there is one, and others are
 * left. */
bool gb_drives_refused(const struct gb_drive *drives, unsigned count, int fault,
                       struct gb_refusals *refusals);

/* Gives the drive of a store that has just been created another epoch. */
int gb_drives_note_epoch(struct gb_drive *drive, uint64_t epoch);

/* Writes the identity of a drive once more, with all that has been noted. The same. */
int gb_drives_note_again(struct gb_drive *drive);

/* Records another mode on every drive. After a crash, the first drive with the newest epoch
 * decides. The caller keeps others out. */
int gb_drives_note_mode(struct gb_drive *drives, unsigned count, enum goblin_mode mode);

/* Records on the drive that the lane has a segment away from its own drive. A write that failed
 * in an earlier call is repeated only with `retry`. The caller holds the strays' lock. */
int gb_drives_note_stray(struct gb_drive *drive, unsigned lane, bool retry);

#endif
