/*
 * The background threads of a store. "Maintenance" in the function names stands for all of them.
 * - The maintenance thread flushes write blocks that have waited long enough, and keeps arena
 *   blocks free for puts. It does nothing slow, because the guarantee of `flush_ms` depends on it.
 * - The sealer syncs full segments and writes their footers.
 * - The cleaner creates segment files, removes expired objects, collects garbage, and writes
 *   RAM-only objects that have been read.
 * - The checkpointer writes checkpoints.
 * - The warmer reads heads back into RAM after an open, and then exits.
 *
 * A *tick* is the work that a thread does each time it wakes. A store without threads, as in the
 * simulator, runs the ticks when its owner calls gb_maintenance_tick or it runs out of segments.
 */
#ifndef GB_ENGINE_MAINTENANCE_H
#define GB_ENGINE_MAINTENANCE_H

#include "engine/core/store.h"

/* Starts the threads. Returns 0 or an error, after which the caller must still stop them. */
int gb_maintenance_start(struct goblin *store);
/* Stops and joins the threads that are running. */
void gb_maintenance_stop(struct goblin *store);

/* Stops the threads, then frees the segments that the cleaner still had to free. Blocks. */
void gb_maintenance_finish(struct goblin *store);

/* If writes have failed, tries to recover at once, skipping the back-off pauses. Must be called
 * after gb_maintenance_stop. Blocks. */
void gb_maintenance_recover(struct goblin *store);

/* Runs one tick of the maintenance thread and the cleaner, and writes pending footers. Writes no
 * checkpoint. Blocks. */
void gb_maintenance_tick(struct goblin *store);

#endif
