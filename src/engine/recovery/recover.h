/* What opening a store rebuilds: the index, the state of every segment, and bare items in RAM. */
#ifndef GB_ENGINE_RECOVER_H
#define GB_ENGINE_RECOVER_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"

/* Reads segment headers, the checkpoint if there is a usable one, and replays what it does not
 * cover. Single-threaded, before the keeper runs. 1: all of it must be done again, see
 * gb_batches_judge. */
int gb_recover(struct goblin *store, struct goblin_error *error);

/* The store's memory limit is reached, as opposed to -ENOMEM from the system. gb_recover explains
 * it and returns -ENOMEM. */
#define GB_RECOVER_KEYS_DO_NOT_FIT (-ENOBUFS)

/* Puts an object into the index as a bare item, unless something newer is there. `extents`: the
 * encoded list of an object in extents, else NULL. `place` as an item has it. */
int gb_recover_object(struct goblin *store, const struct gb_entry *entry,
                      const unsigned char *extents);

/* ---- checkpoint.c -------------------------------------------------------------------------- */

enum gb_checkpoint_kind {
    GB_CHECKPOINT_RUNNING,
    GB_CHECKPOINT_OPENING, /* before the store has changed anything: it says all there is */
    GB_CHECKPOINT_CLEAN,   /* the last thing a closing store does, with resident bytes beside it */
};

#define GB_CHECKPOINT_COPIES 2u

/* What an object takes in a checkpoint; its bucket is locked. */
size_t gb_checkpoint_entry_bytes(const struct gb_item *item);

/* checkpoint_policy.c: by what has been written and drawn since the last one. */
bool gb_checkpoint_is_due(struct goblin *store, uint64_t log_bytes, uint64_t sequences);
/* How many slots of the drive a checkpoint needs now. */
uint64_t gb_checkpoint_slots(struct goblin *store, const struct gb_drive *drive);
/* Keeps as many slots without a file as the checkpoint needs. Threads: the cleaner. */
void gb_checkpoint_keep_room(struct goblin *store);
/* The slots of all drives that a checkpoint as large as the last one needs. Threads: any. */
uint64_t gb_checkpoint_last_slots(const struct goblin *store);
/* Whether the drive's checkpoint has to go before the next one fits within the store's size. */
bool gb_checkpoint_must_replace(struct goblin *store, const struct gb_drive *drive);

/* Writes a checkpoint, on two drives if there are two, so that one may be lost. */
int gb_checkpoint_write(struct goblin *store, enum gb_checkpoint_kind kind);

/* Loads objects of the newest checkpoint that is whole, as far as their segments are still what
 * they were. `covered`: one flag per slot, set for segments that need no replay. *exact: nothing
 * was written after it. *unusable: 0 if one was loaded, -ENOENT if there is none, else what is
 * wrong with it. Returns 0, or an error that ends the opening. */
int gb_checkpoint_load(struct goblin *store, bool *covered, bool *exact, int *unusable);

/* Reads a drive's checkpoint. 0: it is whole; -ENOENT: there is none; else what is wrong, and
 * *offset says where. */
int gb_checkpoint_verify(struct goblin *store, const struct gb_drive *drive, uint64_t *offset);

/* ---- resume.c ------------------------------------------------------------------------------ */

/* If no segment is free, lets the cleaner continue in those that a crash left unfinished. After
 * recovery, before the background threads start. */
void gb_resume_if_stalled(struct goblin *store);

/* The same for segments that an error closed early, once the drive works again. For the cleaner,
 * when it has no segment to move into. Returns whether it now has one. */
bool gb_resume_after_errors(struct goblin *store);

/* ---- absent.c ------------------------------------------------------------------------------ */

/* An object, or a part of it, lay in this slot and is not found: counts it if that is because of a
 * drive. Returns whether it is. */
bool gb_absent_note(struct goblin *store, uint32_t slot);

/* After the log has been read: counts what was lost with segments that are empty or missing. */
void gb_absent_count(struct goblin *store, bool exact);

/* Whether the lane may have written to a drive or segment that has been lost. */
bool gb_absent_touches(const struct goblin *store, unsigned lane);

/* After the log has been read without drives or segments lost since the last opening: a cache drops
 * what a record on them may have replaced, which an exact checkpoint would have told. */
void gb_absent_settle(struct goblin *store, bool exact);

/* Installs resident bytes from the file that a clean close left, hottest first; what had none there
 * and is wanted comes from the log. In the background; ends early when memory is full or the store
 * closes. */
void gb_warm(struct goblin *store);

#endif
