/*
 * Evicts from the end of the log when a cache's keys pass their limit (core/key_limit.h).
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

/* An unfinished stream keeps its segment in the log, and all later tombstones of the lane with it.
 * Once those pile up, this evicts the segment's objects, so that they are not needed any more. Call
 * it before a cache evicts for disk space. */
void gb_evict_keys_of_streaming_segments(struct goblin *store);

#endif
