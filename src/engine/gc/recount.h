/*
 * Replaces the estimates that a checkpoint gives of a segment's contents by exact counts.
 *
 * Problem: A checkpoint does not say how much of a segment is summaries, padding and tombstones, so
 * those look like garbage. Finding out by a move would copy a full store after every start. The
 * copies also have longer summaries, which would take the reserve, and a crash leaves them twice.
 *
 * Method: If all of a victim's gain may be such bytes, the cleaner counts the records in its
 * summary, and chooses again.
 *
 * Invariants: A segment is recounted at most once.
 */
#ifndef GB_ENGINE_RECOUNT_H
#define GB_ENGINE_RECOUNT_H

#include "engine/gc/victim.h"

/* Returns whether it has recounted the victim. Threads: the cleaner. */
bool gb_recount_if_uncertain(struct goblin *store, const struct gb_victim *victim);

#endif
