/*
 * Makes it permanent that keys have been dropped from the index.
 *
 * A cache evicts most objects without writing a tombstone, the record that marks a key as deleted.
 * Their records stay in the log, where a later open could find them again. This module
 * garbage-collects the segments (the files of the log) that hold such records. It is used when a
 * cache is converted to a mode that keeps its objects (resize/resize_mode.c), and when an open has
 * evicted for lack of memory (recovery/oldest.c).
 *
 * Threads: the store must have no background threads, and no other user.
 */
#ifndef GB_ENGINE_DROPPED_KEYS_H
#define GB_ENGINE_DROPPED_KEYS_H

#include "engine/core/store.h"

enum gb_dropped_scope {
    GB_DROPPED_MOVE_STALE, /* only the segments that may hold a dropped key */
    GB_DROPPED_MOVE_ALL,   /* every segment, so that all live records get new sequence numbers */
};

typedef void (*gb_dropped_progress_fn)(void *arg, uint64_t done_bytes, uint64_t total_bytes);

/* Collects the segments of the scope that may have records with sequence numbers up to
 * `max_sequence`, and syncs the store. `on_progress` may be NULL. Returns a negative number after
 * an error. */
int gb_dropped_keys_collect(struct goblin *store, uint64_t max_sequence,
                            enum gb_dropped_scope scope, gb_dropped_progress_fn on_progress,
                            void *arg);

#endif
