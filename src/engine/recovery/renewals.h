/*
 * Frees memory during the recovery of a cache, by dropping the objects that have finally expired.
 * recover.c calls it when the keys that it has loaded fill the memory.
 *
 * Problem: A cache writes no record when an object expires, so its log can hold many times more
 * keys than its memory. But an expiry that has passed does not show that the object is gone: a
 * later META record (a metadata update) may *renew* the object with a new expiry.
 *
 * Method: When the keys fill the memory, read the remaining log, and note in a Bloom filter each
 * PUT record that an unexpired META record names. Drop the expired objects that the filter lacks,
 * and from then on skip such records. If the filter's false positives fill the memory again, build
 * another filter with another seed. The filter's size thus limits only the speed.
 *
 * Invariant: An object is dropped only if its last record has expired.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_RENEWALS_H
#define GB_ENGINE_RENEWALS_H

#include "engine/recovery/early_deletes.h"

/* Builds a filter for `log`, and drops the expired objects that it lacks. Returns 0 if the caller
 * should try again, GB_RECOVER_KEYS_DO_NOT_FIT if that has freed too little, or another error. */
int gb_renewals_drop_expired(struct goblin *store, struct gb_remaining_log log);

/* Returns whether the object of the PUT at `sequence` is known to stay expired. */
bool gb_renewals_is_final(const struct goblin *store, uint64_t sequence, int64_t expires_ms);

/* A volatile store may evict only objects with an expiry. It uses the same filter for the META
 * records that remove an expiry. The first call builds the filter for `log`. Returns 0 or an
 * error. */
int gb_renewals_note_persisted(struct goblin *store, struct gb_remaining_log log);

/* Returns whether a record that is yet to be replayed may remove the expiry of the object of the
 * PUT at `sequence`. */
bool gb_renewals_may_persist(const struct goblin *store, uint64_t sequence);

/* Drops the expired objects after the last record, so that none takes the memory of a live one. */
void gb_renewals_finish(struct goblin *store);
void gb_renewals_free(struct goblin *store);

#endif
