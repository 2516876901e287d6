/*
 * What a cache must not serve after an open: keys whose last acknowledged change did not reach the
 * log (log/pending.h), objects that may have been evicted (core/pending_file.h), and everything if
 * it was down for too long. They leave the index at once, and a writable open then says so in the
 * log. In store mode only the first applies, and only if the last writer kept a list.
 */
#ifndef GB_ENGINE_UNWRITTEN_H
#define GB_ENGINE_UNWRITTEN_H

#include "engine/core/store.h"

/* Reads the drives' lists, after the checkpoint and before the log. Errors: -ENOMEM, and lacks. */
int gb_unwritten_load(struct goblin *store);

/* Whether the horizon of the key's lane had reached this sequence. */
bool gb_unwritten_is_behind(struct goblin *store, const void *key, size_t key_len,
                            uint64_t sequence);

/* Replay has applied this META record to its object. */
void gb_unwritten_amended(struct goblin *store, const struct gb_record *record, const void *key);

/* Replay has passed over this member of an incomplete batch. 0 or -ENOMEM. */
int gb_unwritten_voided(struct goblin *store, const struct gb_record *record, const void *key);

/* After replay: takes the objects out of the index. 0 or -ENOMEM. */
int gb_unwritten_drop(struct goblin *store);

/* Once the store can be written to, before anything else is: makes that durable. A failure is
 * logged. */
void gb_unwritten_settle(struct goblin *store);

void gb_unwritten_free(struct goblin *store);

#endif
