/*
 * Recovery: rebuilds the index and the state of every segment when a store opens. The objects come
 * back as *bare* items, which have a header and a key but no resident bytes.
 *
 * This header also declares checkpoints, the reopening of unfinished segments, the handling of lost
 * drives, and warming. docs/internals/recovery.md gives an overview.
 *
 * Two terms recur. A checkpoint is *exact* if nothing was written after it, as after a clean close.
 * It *covers* a segment if it lists all live objects of that segment, so that replay can skip it.
 */
#ifndef GB_ENGINE_RECOVER_H
#define GB_ENGINE_RECOVER_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"
#include "engine/recovery/discards.h"
#include "engine/recovery/early_deletes.h"

/* Reads the segment headers, loads a usable checkpoint if there is one, and replays the part of the
 * log that it does not cover. Returns 0; 1 if the open must start again without some incomplete
 * batches (see gb_batches_verify); or an error that is explained in `error`.
 * Owns: the caller frees *discards, whatever the result.
 * Threads: one, before the background threads start. */
int gb_recover(struct goblin *store, struct gb_discards **discards, struct goblin_error *error);

/* The store's memory limit is reached, as opposed to -ENOMEM from the system. gb_recover explains
 * this error and returns -ENOMEM for it. */
#define GB_RECOVER_KEYS_DO_NOT_FIT (-ENOBUFS)

/* Adds an object to the index as a bare item, unless the key has a newer object or this one may
 * have been evicted. `entry->place` is the location of the payload, as in an item. `extents` is the
 * encoded extent list of a streamed object, or NULL. If memory is full, looks in `log` for
 * objects that are gone, and then evicts (oldest.h) or continues with a sample (needed_memory.h).
 * Returns 0, GB_RECOVER_KEYS_DO_NOT_FIT or another error. */
int gb_recover_object(struct goblin *store, const struct gb_entry *entry,
                      const unsigned char *extents, struct gb_remaining_log log);
/* Removes the key's object from the index if it is older than the entry. */
void gb_recover_delete(struct goblin *store, const struct gb_entry *entry);

/* ---- checkpoint.c and checkpoint_load.c ---------------------------------------------------- */

enum gb_checkpoint_kind {
    GB_CHECKPOINT_RUNNING, /* not exact: the store is in use */
    GB_CHECKPOINT_AT_OPEN, /* exact: written by an open before the store changes anything */
    GB_CHECKPOINT_CLEAN,   /* exact: the last write of a close; may come with a heads file */
};

#define GB_CHECKPOINT_COPIES 2u

/* Builds the path of the drive's checkpoint, with `suffix`. Returns 0 or -ENAMETOOLONG. */
int gb_checkpoint_path(const struct gb_drive *drive, const char *suffix, char *path, size_t len);

/* Returns the size of the item's entry in a checkpoint. The caller has locked its bucket. */
size_t gb_checkpoint_entry_bytes(const struct gb_item *item);

/* Returns whether to write a checkpoint, given the bytes written and the sequences drawn since the
 * last one. This and the next four functions are in checkpoint_policy.c. */
bool gb_checkpoint_is_due(struct goblin *store, uint64_t log_bytes, uint64_t sequences);

/* Only checkpoints keep the access counts, without which a crash lets the most read objects be
 * evicted. Returns whether a store that evicts needs one for that, whatever the period says. */
bool gb_checkpoint_saves_reads(struct goblin *store, uint64_t log_bytes);
/* Returns how many slots of the drive must stay without a file to leave space for a checkpoint. */
uint64_t gb_checkpoint_slots_needed(struct goblin *store, const struct gb_drive *drive);
/* Parks or releases segment slots, so that a checkpoint fits within the store's size.
 * Threads: the cleaner, or the closing thread. */
void gb_checkpoint_reserve_space(struct goblin *store);
/* Returns the slots, on all drives together, that a checkpoint as large as the last one needs.
 * Threads: any. */
uint64_t gb_checkpoint_last_slots(const struct goblin *store);
/* Returns whether the drive's checkpoint must be removed before the next one fits within the
 * store's size. */
bool gb_checkpoint_must_replace(struct goblin *store, const struct gb_drive *drive);

/* Writes a checkpoint, on two drives if the store has two, so that it survives the loss of one.
 * Returns 0 if at least one copy was written, or else an error. */
int gb_checkpoint_write(struct goblin *store, enum gb_checkpoint_kind kind);

/*
 * Loads the newest complete checkpoint, except for objects whose segments have changed since.
 * - `covered` has a flag for each slot, which is set if the checkpoint covers that segment.
 * - *exact is set if nothing was written after the checkpoint, and is otherwise left unchanged.
 * - *unusable becomes 0 if a checkpoint was loaded, -ENOENT if there is none, or else the reason
 *   why it cannot be used.
 *
 * Returns 0, or an error that ends the open.
 */
int gb_checkpoint_load(struct goblin *store, bool *covered, bool *exact, int *unusable);

/* Verifies a drive's checkpoint without loading it. Returns 0 if it is complete, -ENOENT if there
 * is none, or else an error. *offset is the file offset at which reading stopped. */
int gb_checkpoint_verify(struct goblin *store, const struct gb_drive *drive, uint64_t *offset);

/* ---- resume.c ------------------------------------------------------------------------------ */

/* If no segment is free, reopens the segments that a crash left unfinished, so that the cleaner can
 * append to them. Call it after recovery, before the background threads start. */
void gb_resume_if_stalled(struct goblin *store);

/* Reopens segments that an error closed early, once their drive works again. The cleaner calls it
 * when it has no segment to move records into. Returns whether a segment was reopened. */
bool gb_resume_after_errors(struct goblin *store);

/* ---- losses.c ------------------------------------------------------------------------------- */

/* Records that an object, or one of its extents, was not found in the segment at `slot`. If that
 * segment or its drive is lost, counts the object as lost and returns true. */
bool gb_losses_count_object(struct goblin *store, uint32_t slot);

/* Counts the losses from segments that are unexpectedly empty or missing. Call it after replay. */
void gb_losses_count_segments(struct goblin *store, bool exact);

/* Returns whether the lane may have written to a drive or segment that has been lost. */
bool gb_losses_affect_lane(const struct goblin *store, unsigned lane);

/* Handles drives and segments that were lost since the last open. Unless the checkpoint is exact, a
 * cache drops the objects that a lost record may have replaced, and store mode logs a warning. Call
 * it after replay. */
void gb_losses_drop_outdated(struct goblin *store, bool exact);

/* Makes heads resident again after an open, hottest first: from the heads file of a clean close,
 * and then from the log for the objects that still need them. Stops early when memory is full or
 * the store closes. It is in warm.c.
 * Threads: the warmer. */
void gb_warm(struct goblin *store);

#endif
