/*
 * Replaces the estimates of a segment's contents by exact counts. The estimates come from a
 * checkpoint, the saved index from which an open starts instead of reading every segment of the
 * log.
 *
 * Problem: A checkpoint lists only live objects. It does not say how much of a segment is padding,
 * tombstones (DELETE records) and summaries (the records that list the other records), so those
 * bytes look like garbage. Finding out by collecting the segment would copy a full store after
 * every start. The copies also have longer summaries, which would use up the reserve of free
 * segments, and a crash would leave the records on disk twice.
 *
 * Method: The *victim* is the segment that garbage collection has chosen. If all of its expected
 * gain may be such bytes, the cleaner thread counts the records in its summaries, and then chooses
 * again.
 *
 * Invariant: A segment is recounted at most once.
 */
#ifndef GB_ENGINE_RECOUNT_H
#define GB_ENGINE_RECOUNT_H

#include "engine/gc/victim.h"

/* Returns whether it has recounted the victim. Threads: the cleaner. */
bool gb_recount_if_uncertain(struct goblin *store, const struct gb_victim *victim);

#endif
