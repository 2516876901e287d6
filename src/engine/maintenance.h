/*
 * Starts and stops the background threads of a store. "Maintenance" in the function names stands
 * for all of them.
 *
 * A store appends its changes to a log on disk, which consists of files called *segments*. It keeps
 * keys and the first bytes of values, their *heads*, in an area of RAM called the *arena*.
 * - The maintenance thread writes the buffers in which changes collect, once they have waited for
 *   the time of the option `flush_ms`. It also keeps blocks of the arena free for puts. It does
 *   nothing slow, because it would then miss that time.
 * - The sealer syncs each full segment and writes its *footer*, a list of its records that speeds
 *   up recovery. Outside cache mode, it also syncs all changes after a few seconds.
 * - The cleaner creates segment files, removes expired objects, and frees segments by garbage
 *   collection. It also writes the objects that a cache has kept only in RAM, once they have been
 *   read.
 * - The checkpointer writes *checkpoints*, copies of the index that shorten the next open.
 * - The warmer reads heads back into RAM after an open, and then exits.
 *
 * A *tick* is the work that a thread does each time it wakes. A store can also have no threads, as
 * in the simulator of the tests. It then runs the ticks when its owner calls gb_maintenance_tick,
 * or when it runs out of segments.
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

/* If writes to the disk have failed, tries to recover from that at once, without the pauses that
 * the threads make between tries. Must be called after gb_maintenance_stop. Blocks. */
void gb_maintenance_recover(struct goblin *store);

/* Runs one tick of the maintenance thread and the cleaner, and writes pending footers. Writes no
 * checkpoint. Blocks. */
void gb_maintenance_tick(struct goblin *store);

#endif
