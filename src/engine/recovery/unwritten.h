/*
 * Drops the objects that a cache must not serve after an open (docs/adr/0031):
 * - those whose last acknowledged change did not reach the log (log/pending.h);
 * - those that may have been evicted (core/files/pending_file.h);
 * - all objects, if the cache was down for too long.
 *
 * The objects leave the index at once, and a writable open then records that in the log. In store
 * mode only the first case applies, and only if the last run kept a change list.
 */
#ifndef GB_ENGINE_UNWRITTEN_H
#define GB_ENGINE_UNWRITTEN_H

#include "engine/core/store.h"

/* Reads the change lists and watermarks of all drives, and drops evicted objects. Call it after
 * loading the checkpoint and before replay.
 * Errors: -ENOMEM, resource errors, and read errors other than a bad block. */
int gb_unwritten_load(struct goblin *store);

/* Returns whether the watermark of the key's lane had reached `sequence`, so that an object with
 * this sequence may have been evicted. */
bool gb_unwritten_may_be_evicted(struct goblin *store, const void *key, size_t key_len,
                                 uint64_t sequence);

/* Notes that replay has applied this META record to its object. */
void gb_unwritten_on_amend(struct goblin *store, const struct gb_record *record, const void *key);

/* Notes that replay has skipped this member of an incomplete batch. Returns 0 or -ENOMEM. */
int gb_unwritten_on_void_member(struct goblin *store, const struct gb_record *record,
                                const void *key);

/* Removes the outdated objects from the index. Call it after replay. Returns 0 or -ENOMEM. */
int gb_unwritten_drop(struct goblin *store);

/* Makes those removals durable, with tombstones or a clear. Call it as soon as the store is
 * writable, before any other change. A failure is logged. */
void gb_unwritten_persist_drops(struct goblin *store);

void gb_unwritten_free(struct goblin *store);

#endif
