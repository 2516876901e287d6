/*
 * Removes from the index the objects that garbage collection does not keep. drop.c describes how an
 * evicted object is kept from returning after a crash.
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_DROP_H
#define GB_ENGINE_DROP_H

#include "engine/gc/relocate.h"

/* Removes an item from the index, and counts it under `reason`: left_expired, left_disk or
 * left_bad. Its bucket must be locked. Writes no record. */
void gb_drop_item_locked(struct goblin *store, struct gb_locked *locked, const struct gb_item *item,
                         enum gb_counter reason);

/* Does that to the key's object, if a part of it is in the mover's segment. Returns whether it
 * did. */
bool gb_drop_if_in_victim(struct gb_mover *mover, struct goblin_slice key, enum gb_counter reason);

/* Evicts the key's object like a delete, if a part of it is in the mover's segment. Returns 0, or
 * the error of appending the tombstone. The object then stays, unless `even_unrecorded` is set. */
int gb_drop_with_tombstone(struct gb_mover *mover, struct goblin_slice key, bool even_unrecorded);

/* Raises the lane's watermark over some PUT records of the mover's segment, and evicts their
 * objects. Raising it may take a system call, so pass as many records as are at hand. Every other
 * record of the lane up to the last of them must be dead, and the copies of those that moved
 * durable. */
void gb_drop_below_watermark(struct gb_mover *mover, const struct gb_entry *entries, size_t count,
                             enum gb_counter reason);

#endif
