/*
 * Frees memory during recovery, by applying deletes before the replay reaches them.
 *
 * Problem: Recovery can hold more keys than the store ever did. A checkpoint is written while keys
 * change, the replay takes one lane's segment at a time, and garbage collection moves tombstones
 * behind newer records. A store must still open in the memory that it had.
 *
 * Method: When the keys fill the memory, read ahead in the log and apply only its DELETE and CLEAR
 * records. They remove only objects with a lower sequence, so the result of the replay is the same.
 * Once all of them are applied, the index holds only keys that it also holds at the end. If that
 * frees too little, a hash table that is too large for them is rebuilt.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_EARLY_DELETES_H
#define GB_ENGINE_EARLY_DELETES_H

#include "engine/core/store.h"
#include "engine/disk/segment_reader.h"
#include "engine/recovery/clears.h"

/* The part of the log that has yet to be replayed: the segments from `generation` on that the
 * checkpoint does not cover. */
struct gb_remaining_log {
    const bool *covered; /* by slot */
    uint64_t generation;
    uint64_t offset; /* of the record that is being replayed, in the segment of that generation */
    struct gb_clears *clears; /* those of the log before it; NULL: none */
};

/* Visits the records of a segment ahead of the replay. Returns 0 or the error of a read. */
int gb_remaining_log_read(struct goblin *store, const struct gb_segment *segment,
                          gb_segment_reader_fn visit, void *arg);

/* Applies deletes from the remaining log until an eighth of the objects is gone. Returns 0 if the
 * caller should try again, GB_RECOVER_KEYS_DO_NOT_FIT if the whole log frees too little, or a read
 * error. */
int gb_early_deletes_apply(struct goblin *store, struct gb_remaining_log log);

#endif
