/*
 * Deletes and metadata updates that the drive has lost in a failed sync.
 *
 * The index still shows their effect, but nothing tells which keys they were for. Before the lane
 * calls anything durable again, its log is therefore compared with the index: an object that the
 * log has and the index lacks gets a tombstone, and one whose metadata differs gets a META record.
 * That reads every summary of the lane, and repeats records that were not lost.
 */
#ifndef GB_ENGINE_LOST_CHANGES_H
#define GB_ENGINE_LOST_CHANGES_H

#include "engine/gc/relocate.h"

/* For the segment that `mover` has emptied. Returns 0, or the error of a read or write. */
int gb_lost_changes_restate(struct gb_mover *mover);

#endif
