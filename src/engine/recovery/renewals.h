/*
 * Frees memory during the recovery of a cache, by dropping the objects that have expired and that
 * no later record revives. Recovery *replays* the log: it applies the records, each of which has a
 * rising sequence number, to the index in RAM. recover.c calls this module when the keys that it
 * has loaded fill the memory.
 *
 * Problem: A cache writes no record when an object expires, so its log can hold many times more
 * keys than its memory. But an expiry that has passed does not show that the object is gone: a
 * later META record (a metadata update) may *renew* the object with a new expiry. For example, a
 * PUT expires at 10:00, and a META record has extended that to 12:00. A replay at 11:00 meets the
 * PUT first, and must keep it.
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

/* Builds a filter for `log`, the records that are yet to be replayed, and drops the expired objects
 * that the filter lacks. Returns 0 if the caller should try again to load its record,
 * GB_RECOVER_KEYS_DO_NOT_FIT if too little was freed, or another error. */
int gb_renewals_drop_expired(struct goblin *store, struct gb_remaining_log log);

/* Returns whether the object of the PUT at `sequence` is known to stay expired. */
bool gb_renewals_is_final(const struct goblin *store, uint64_t sequence, int64_t expires_ms);

/* For a *volatile* store, which may evict only objects with an expiry. Fills the filter with the
 * objects whose expiry a META record of `log` removes. Only the first call does any work. Returns 0
 * or an error. */
int gb_renewals_note_persisted(struct goblin *store, struct gb_remaining_log log);

/* Returns whether a record that is yet to be replayed may remove the expiry of the object of the
 * PUT at `sequence`. */
bool gb_renewals_may_persist(const struct goblin *store, uint64_t sequence);

/* Call after the last record has been replayed, when no renewal can follow. Drops all expired
 * objects of a cache, so that none takes the memory of a live one. */
void gb_renewals_finish(struct goblin *store);
/* Frees the filter, if there is one. */
void gb_renewals_free(struct goblin *store);

#endif
