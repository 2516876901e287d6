/*
 * Keeps buffered changes safe from a kill of the process when the usual protection fails.
 *
 * Problem: A change with durability `none` is acknowledged while its record is still in a write
 * block, a buffer of its *lane* (an append stream of the log). It is *protected* by being saved in
 * a file first: either the write block is copied to a shadow block (shadows.h), or the key is noted
 * in the change list (pending.h). Writing either file can fail. Shadow blocks have two more
 * failures: the write of the block itself can fail, and its shadow block must then stay as it is;
 * and a record can be too large for a shadow block.
 *
 * Method: The lane switches to *write-through*: its changes wait until the drive has them, and fail
 * if the drive does not take them. `nowait` changes are refused. A change that had already been
 * made is *unprotected*. Its own call waits for the drive, unless it has deferred its protection to
 * goblin_list_changes, which then waits. Write-through ends when all records of the lane are
 * written.
 *
 * Invariant: No call acknowledges a change that is neither protected nor written.
 *
 * Threads: any, without a lock, unless noted.
 */
#ifndef GB_ENGINE_WRITE_THROUGH_H
#define GB_ENGINE_WRITE_THROUGH_H

#include "engine/log/lane.h"

static inline bool gb_write_through_is_on(const struct gb_lane *lane)
{
    return (atomic_load(&lane->write_through) & GB_WRITE_THROUGH_ON) != 0;
}

static inline bool gb_write_through_has_unprotected(const struct gb_lane *lane)
{
    return (atomic_load(&lane->write_through) & GB_WRITE_THROUGH_UNPROTECTED) != 0;
}

static inline void gb_write_through_begin(struct gb_lane *lane)
{
    atomic_fetch_or(&lane->write_through, GB_WRITE_THROUGH_ON);
}

/* Begins write-through because some change could not be protected. Call it before the change is
 * marked as saved. */
static inline void gb_write_through_note_unprotected(struct gb_lane *lane)
{
    atomic_store(&lane->write_through, GB_WRITE_THROUGH_ON | GB_WRITE_THROUGH_UNPROTECTED);
}

/* Ends write-through, unless the process is ending or the store lacks the file that protects
 * changes. Call it with the lane locked, when all its records are written. */
void gb_write_through_end(struct gb_lane *lane);

/* Finishes a `nowait` change that has just been made in the write block with number `serial`. If
 * the change is unprotected and not left to goblin_list_changes, waits for the drive. Returns 0 or
 * an error. */
int gb_write_through_finish_nowait(struct gb_lane *lane, uint64_t serial);

/* Protects the lane's deferred changes, or else writes them. Returns 0, an error, or -EAGAIN if
 * there is something to do and `nowait` is set. */
int gb_write_through_protect_deferred(struct gb_lane *lane, bool nowait);

#endif
