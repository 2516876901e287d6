/*
 * Keeps a kill of the process from undoing a batch while it keeps a later change that depends on
 * the batch.
 *
 * Terms: A *batch* is an atomic change of several keys. Its records go to the keys' *lanes*, the
 * append streams into which the log is divided by key hash. A buffered change is *protected* from a
 * kill once it is saved (shadows.h, pending.h) or written to the drive.
 *
 * Problem: With the option `defer_listing`, a `nowait` batch is visible before it is protected.
 * Suppose that it sets the keys A and B, and a conditional put then replaces A because it has seen
 * the batch's value. That put can be saved or written with A's lane alone. After a kill, recovery
 * would reject the incomplete batch and keep the put, and so leave half of the batch's effect.
 *
 * Method: Such a batch draws a *serial number*. Each lane has a small table, indexed by key hash,
 * in which the batch leaves that number for each of its keys. A thread that has protected all lanes
 * raises the store's *protected serial number*. A dependent change that finds a higher number for
 * its key protects all lanes first, or is refused if it must not wait. An unconditional put depends
 * on nothing, and is not checked.
 *
 * Invariant: A batch draws its serial number after all its records are queued for protection. So a
 * pass over the lanes covers every serial number that was drawn before the pass began.
 */
#ifndef GB_ENGINE_DEFERRED_BATCHES_H
#define GB_ENGINE_DEFERRED_BATCHES_H

#include <errno.h>

#include "engine/core/store.h"

/* An internal result: the write should call goblin_list_changes without locks, and try again. */
#define GB_MUST_SAVE (-ERESTART)

/* Returns the serial number for a new deferred batch. */
static inline uint64_t gb_deferred_batches_draw(struct goblin *store)
{
    return atomic_fetch_add(&store->batches.last_serial, 1) + 1;
}

/* Leaves the serial number for a key, whose lane is locked. `hash` is the key's index hash. */
static inline void gb_deferred_batches_mark(struct gb_lane *lane, uint64_t hash, uint64_t serial)
{
    lane->batch_serials[hash % GB_LANE_BATCH_SERIALS] = serial;
}

/* Records that all lanes have been protected since `serial` was read from `last_serial`. */
void gb_deferred_batches_cover(struct goblin *store, uint64_t serial);

/* Protects any deferred batch that may have changed the key. Call it before a change that depends
 * on the key's state, and keep the lane locked until that is committed. Returns 0; with `nowait`,
 * -EAGAIN if there is such a batch; or GB_MUST_SAVE if a lane must first wait for its drive. */
int gb_deferred_batches_protect(struct gb_lane *lane, uint64_t hash, bool nowait);

#endif
