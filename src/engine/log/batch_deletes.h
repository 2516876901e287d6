/*
 * Tells the cleaner whether a key is absent only because of a batch that a crash could undo.
 *
 * Problem: The cleaner appends tombstones for absent keys. They belong to no batch, so one for a
 * key that an incomplete batch has deleted would keep that part of the batch.
 *
 * Method: Each lane remembers the hashes of the last keys that batches have deleted. An older
 * record of such a key needs no tombstone: the batch has one, and is synced before the victim is
 * wiped. If the lane has forgotten a delete that may not be durable, the cleaner syncs first.
 *
 * Invariants: A lane's entries are in the order of their batches.
 */
#ifndef GB_ENGINE_BATCH_DELETES_H
#define GB_ENGINE_BATCH_DELETES_H

#include "engine/core/store.h"

/* Records that a batch has removed a key's object. The lane must be locked. */
void gb_batch_deletes_add(struct gb_lane *lane, struct gb_batch_delete entry);

#define GB_BATCH_FORGOTTEN UINT64_MAX

/* Returns the latest batch that has deleted the key and may not be durable, 0 if there is none, or
 * GB_BATCH_FORGOTTEN if the lane no longer knows. The lane must be locked. */
uint64_t gb_batch_deletes_latest(struct gb_lane *lane, struct goblin_slice key);

enum gb_tombstone {
    GB_TOMBSTONE_SAFE,
    GB_TOMBSTONE_UNNEEDED,
    GB_TOMBSTONE_AFTER_SYNC,
};

/* Decides on the tombstone that would replace the key's record with this sequence. With 0 it
 * replaces no particular record, and is always needed. The lane must be locked. */
enum gb_tombstone gb_batch_deletes_check(struct gb_lane *lane, struct goblin_slice key,
                                         uint64_t sequence);

/* Syncs all batches so far. Returns 0 or an error.
 * Blocks: on the device. Hold no lane. */
int gb_batch_deletes_sync(struct goblin *store);

#endif
