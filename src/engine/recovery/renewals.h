/*
 * Helps recovery to free memory when the keys in a store's log do not fit. Recovery *replays* the
 * log: it applies the records, each of which has a rising sequence number, to the index in RAM. A
 * PUT record stores an object, and a later META record (a metadata update) may change its expiry.
 * This module reads ahead in the log for such changes. It has one use in a cache, and another in a
 * *volatile* store, which may evict only objects that have an expiry.
 *
 * In a cache, it drops expired objects. A cache writes no record when an object expires, so its log
 * can hold many times more keys than its memory. But an expiry that has passed does not show that
 * the object is gone, because a META record may *renew* the object with a new expiry. For example,
 * a PUT expires at 10:00, and a META record has extended that to 12:00. A replay at 11:00 meets the
 * PUT first, and must keep it.
 *
 * So when the keys fill the memory, this module reads the remaining log, and notes in a Bloom
 * filter each PUT that an unexpired META record updates. It drops the expired objects that are not
 * in the filter. From then on, the replay does not load a PUT that has expired and is not in the
 * filter. A false positive only keeps an expired object for longer. If such objects fill the memory
 * again, a new filter with another hash seed replaces the old one.
 *
 * In a volatile store, it protects objects from eviction. When the keys fill the memory, recovery
 * evicts old objects that have an expiry. But a later META record may *persist* an object, that is,
 * remove its expiry, as the Redis command PERSIST does. Such an object must not be lost. So before
 * the first eviction, this module notes those objects in the filter, and recovery evicts none that
 * is in it. Both uses keep the filter in the same field of the store. They never meet, because a
 * store is either a cache or volatile.
 *
 * Invariant: This module drops an object only if the last expiry that the log gives it has passed.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_ENGINE_RENEWALS_H
#define GB_ENGINE_RENEWALS_H

#include "engine/recovery/early_deletes.h"

/* For a cache. Builds a filter from `log`, the records that are yet to be replayed, and drops the
 * expired objects that are not in it. Returns 0 if that dropped more than 1/64 of the loaded
 * objects; the caller should then try again to load the record that did not fit. Returns
 * GB_RECOVER_KEYS_DO_NOT_FIT if it dropped fewer, or if the store is no cache; the caller must then
 * free memory in another way. May also return -ENOMEM or the error of a read. */
int gb_renewals_drop_expired(struct goblin *store, struct gb_remaining_log log);

/* Returns whether the PUT at `sequence`, with the expiry `expires_ms`, had expired when the filter
 * was built, and is not renewed later. Returns false unless the store is a cache and has a
 * filter. */
bool gb_renewals_is_final(const struct goblin *store, uint64_t sequence, int64_t expires_ms);

/* For a volatile store, before recovery evicts. Builds the filter of the objects whose expiry a
 * META record of `log` removes. Only the first call does any work. Returns 0 or an error. */
int gb_renewals_note_persisted(struct goblin *store, struct gb_remaining_log log);

/* For a volatile store. Returns whether a later record may remove the expiry of the PUT at
 * `sequence`, so that its object must not be evicted. Returns false if there is no filter yet. */
bool gb_renewals_may_persist(const struct goblin *store, uint64_t sequence);

/* Call after the last record has been replayed, when no renewal can follow. Drops all expired
 * objects of a cache, so that none takes the memory of a live one. */
void gb_renewals_finish(struct goblin *store);
/* Frees the filter, if there is one. */
void gb_renewals_free(struct goblin *store);

#endif
