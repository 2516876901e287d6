/*
 * Lets a cache continue to evict cheaply while an unfinished stream (a large value that is still
 * being written) keeps an old segment, one of the files of its log, from being freed.
 *
 * The log is divided into *lanes*, each a series of segments. Only evictions from a lane's oldest
 * segment are cheap. Any other needs a *tombstone*, a record of the deletion, and tombstones cannot
 * be dropped while an older segment remains. This module therefore *hides* the segment that the
 * stream holds: it evicts or moves the segment's other objects, and makes recovery ignore them. The
 * next segment then counts as the oldest. hide.c has the details.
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
