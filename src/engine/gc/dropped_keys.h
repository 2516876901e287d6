/*
 * Garbage-collects the segments that hold keys which have left the index without a tombstone, so
 * that no later open finds those keys again.
 *
 * Threads: the only one of a store that has no background threads.
 */
#ifndef GB_ENGINE_DROPPED_KEYS_H
#define GB_ENGINE_DROPPED_KEYS_H

#include "engine/core/store.h"

enum gb_dropped_scope {
    GB_DROPPED_MOVE_STALE, /* only the segments with such a key */
    GB_DROPPED_MOVE_ALL,
};

typedef void (*gb_dropped_progress_fn)(void *arg, uint64_t done_bytes, uint64_t total_bytes);

/* Collects among the segments that may have records up to `max_sequence`, and syncs. `on_progress`
 * may be NULL. Returns a negative number after an error. */
int gb_dropped_keys_collect(struct goblin *store, uint64_t max_sequence,
                            enum gb_dropped_scope scope, gb_dropped_progress_fn on_progress,
                            void *arg);

#endif
