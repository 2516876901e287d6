/*
 * Evicts the oldest objects when the keys of a cache or a volatile store take more memory than
 * their limit (core/memory/key_limit.h). The work is done in short *steps*. A step advances the
 * *end* of one lane (an append stream of the log), which is the position up to which that lane has
 * been evicted. evict_keys.c describes the method.
 *
 * Threads: the cleaner, which is the background thread that collects garbage.
 */
#ifndef GB_ENGINE_EVICT_KEYS_H
#define GB_ENGINE_EVICT_KEYS_H

#include "engine/core/store.h"

/* Takes one step if the keys need it, and wakes the cleaner for the next. */
void gb_evict_keys(struct goblin *store);

/* In a store without background threads, does as much of the cleaner's work as a caller needs that
 * waits for memory. */
void gb_evict_keys_for_caller(struct goblin *store);

/* Takes one step in the segment, and counts its evictions under `reason`. Returns 1 if the lane's
 * end has moved, 0 if it is at the lane's last record, or an error. */
int gb_evict_keys_advance_end(struct goblin *store, struct gb_segment *segment,
                              enum gb_counter reason);

/* Makes durable every record that has replaced a record of the lane. Call it before raising the
 * lane's *eviction watermark* (drop.c), the sequence number up to which recovery ignores the lane's
 * objects. Otherwise a crash could lose a key's new record while the watermark hides its old
 * one. */
int gb_evict_keys_sync_replacements(struct goblin *store, struct gb_lane *lane);

#endif
