/*
 * Writes again the deletes and metadata updates that a drive has lost in a failed sync.
 *
 * Problem: The index still shows the effect of the lost records, but there is no list of their
 * keys. A later recovery would restore the deleted objects and the old metadata.
 *
 * Method: The cleaner compares the lane's log with the index. An object that is in the log but not
 * in the index gets a tombstone, and an object whose metadata differs gets a META record. This
 * reads every summary of the lane, and also repeats records that were not lost.
 *
 * Invariants: The comparison finishes before the lane reports anything as durable again.
 */
#ifndef GB_ENGINE_LOST_CHANGES_H
#define GB_ENGINE_LOST_CHANGES_H

#include "engine/gc/relocate.h"

/* Runs the comparison for the segment that `mover` has emptied and all older segments of its lane.
 * Returns 0, or the error of a read or write. */
int gb_lost_changes_rewrite(struct gb_mover *mover);

#endif
