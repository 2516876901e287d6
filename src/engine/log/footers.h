/*
 * Writes the footers of full segments.
 *
 * A footer lists the positions of a segment's summaries, which recovery reads instead of the
 * records. It also asserts that all listed records are durable, so it is written only after the
 * segment has been synced. A sync takes many milliseconds on a busy device, so the segments that
 * await a footer are synced together (docs/adr/0020-shared-syncs.md).
 */
#ifndef GB_ENGINE_FOOTERS_H
#define GB_ENGINE_FOOTERS_H

struct goblin;

/* Syncs the segments of all lanes that await a footer and are completely written, writes their
 * footers and marks them sealed. With `all`, first waits for the lanes' writes, so that only
 * segments with unfinished streams remain. Returns the number of segments sealed, or an error.
 * Blocks: on the device. Call it with no lock held.
 * Threads: any; concurrent calls run one after the other. */
int gb_footers_settle(struct goblin *store, bool all);

/* Counts one more segment that awaits its footer, and wakes the sealer if footers are due. */
void gb_footers_add_waiting(struct goblin *store);

/* Returns whether enough segments await a footer to justify a sync. Letting more accumulate would
 * lengthen recovery after a crash, and leave the cleaner without segments to collect. */
bool gb_footers_due(struct goblin *store);

#endif
