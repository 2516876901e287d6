/*
 * Footers. A segment that has been filled gets one when all of it is on the device: it says where
 * the summaries of its records are, so that an opening reads these instead of the data, and that
 * everything they list is safe. So it is written after a sync, and as a sync takes a busy device
 * many milliseconds, all segments that wait for theirs are synced together.
 */
#ifndef GB_ENGINE_FOOTERS_H
#define GB_ENGINE_FOOTERS_H

#include <stdbool.h>

struct goblin;

/* Writes the footers of the segments that wait for one, of every lane. With `all`, waits for the
 * device first, so that none is left but those with streams still running. Returns how many were
 * dealt with, or a fault. Blocks. No lock is held. Threads: any; one of them does it at a time. */
int gb_footers_settle(struct goblin *store, bool all);

/* A segment has been filled: wakes the sealer if they are due. */
void gb_footers_expect(struct goblin *store);

/* Whether so many wait that they are worth a sync. More would have an opening after a crash take
 * long, and leave the cleaner without segments to empty. */
bool gb_footers_due(struct goblin *store);

#endif
