/*
 * Gives each run of a store its own range of sequence numbers.
 *
 * Problem: Sequence numbers are also object versions. A crash can lose records whose versions
 * callers have already seen, and those versions must not be reused for other values.
 *
 * Method: Every writable open begins a new *epoch*, a number in the superblocks. The epoch selects
 * a range of sequences that starts well above every sequence that recovery found. The ranges count
 * from a base derived from the store's random id, so that two stores do not give the same version,
 * and thus the same entity tag, to different values.
 *
 * Invariants: The epoch is durable before the sequence moves into its range. A run never gets
 * further than GB_EPOCHS_MARGIN ahead of its durable records and checkpoints.
 */
#ifndef GB_ENGINE_EPOCHS_H
#define GB_ENGINE_EPOCHS_H

#include "engine/core/store.h"

/* At most this many sequences may be drawn without a durable record or checkpoint. */
#define GB_EPOCHS_MARGIN (UINT64_C(1) << 31)

/* Returns the epoch that the new epoch must exceed, given the sequences that recovery found.
 * Returns 0 if the next epoch is enough, or if the sequences are too far ahead for the epoch to
 * catch up. */
uint64_t gb_epochs_last_used(const struct goblin *store);
/* Moves the store's sequence to the start of its epoch's range. Call it once the new epoch is
 * durable. */
void gb_epochs_advance_sequence(struct goblin *store);
/* Makes a newly created store continue the epochs and sequences of `old`, for a resize. A crash
 * during the call leaves the new store unusable. Returns 0 or the error of a write. */
int gb_epochs_inherit(struct goblin *store, const struct goblin *old);

#endif
