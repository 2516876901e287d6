/*
 * Evicts from the end of the log when a cache's keys pass their limit (core/memory/key_limit.h).
 *
 * Threads: the cleaner.
 */
#ifndef GB_ENGINE_EVICT_KEYS_H
#define GB_ENGINE_EVICT_KEYS_H

#include "engine/core/store.h"

/* Takes one step if the keys need it, and wakes the cleaner for the next. */
void gb_evict_keys(struct goblin *store);

/* Does as much of the cleaner's round as a waiting caller needs, in a store without threads. */
void gb_evict_keys_for_caller(struct goblin *store);

/* Moves the lane's end through the segment. Returns 1 if it has moved, 0 if it is at the lane's
 * last record, or an error. */
int gb_evict_keys_advance_end(struct goblin *store, struct gb_segment *segment,
                              enum gb_counter reason);

/* Makes all that has replaced a record of the lane durable, before the watermark hides that. */
int gb_evict_keys_sync_replacements(struct goblin *store, struct gb_lane *lane);

#endif
