/*
 * Lets a cache continue to evict cheaply while an unfinished stream (a large value that is still
 * being written) keeps an old segment of its log from being freed. hide.c describes the problem and
 * the method.
 *
 * Threads: the cleaner, which is the background thread that collects garbage.
 */
#ifndef GB_ENGINE_HIDE_H
#define GB_ENGINE_HIDE_H

#include "engine/core/store.h"

/* Evicts the objects of such a segment, and hides it from recovery, once the tombstones in its lane
 * of the log exceed half a segment. Call it before a cache evicts for disk space. */
void gb_hide_streaming_segments(struct goblin *store);

#endif
