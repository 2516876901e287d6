/* The operations on a single drive (drive.c), from which drives.c builds those on all drives. */
#ifndef GB_ENGINE_DRIVE_INTERNAL_H
#define GB_ENGINE_DRIVE_INTERNAL_H

#include "engine/disk/drive.h"

/* The contents that gb_drive_claim found in a directory. */
enum gb_drive_contents {
    GB_FOUND_EMPTY, /* nothing, or only a first superblock that a crash left incomplete */
    GB_FOUND_BARE,  /* a valid superblock and no other files */
    /* A valid superblock and other files. */
    GB_FOUND_STORE,
};

/* Opens, locks and reads the superblock file in drive->dir. With `create`, creates the directory
 * and the file if they are absent. Returns an enum gb_drive_contents or an error; after
 * GOBLIN_EFORMAT, drive->identity.version is the version that was found. Owns: the drive keeps the
 * file until gb_drive_release, even after an error. */
int gb_drive_claim(struct gb_drive *drive, struct gb_io *io, const struct goblin_options *options,
                   bool create);

/* Closes the superblock file, which releases the lock. */
void gb_drive_release(struct gb_drive *drive);

/* Durably writes the superblock to the block of its epoch (epoch % 2). */
int gb_drive_write_identity(struct gb_drive *drive);
/* Durably writes the superblock to block `number`, 0 or 1. */
int gb_drive_write_block(struct gb_drive *drive, unsigned number);
/* Durably writes a copy of the superblock, with the previous epoch, to the other block. */
int gb_drive_write_fallback(struct gb_drive *drive);

/* Syncs all ancestors of `dir`, so that the path to it survives a power cut. */
int gb_drive_sync_parents(struct gb_io *io, const char *dir);

/* Durably removes the drive's segments, checkpoints and other data files, but not its
 * superblock. */
int gb_drive_erase(struct gb_drive *drive);

/* Sets drive->direct if the options select direct I/O and the file system supports it, and sets
 * drive->alignment. */
void gb_drive_probe_direct(struct gb_drive *drive, const struct goblin_options *options);

/* Writes a message for the error `rc` from gb_drive_claim to `error`. */
void gb_drive_explain(const struct gb_drive *drive, int rc, struct goblin_error *error);

#endif
