/*
 * Shares the reserve of a full store between deletes and changes that add no live data (ADR 16).
 *
 * Problem: Such a change frees no more than it takes. Its garbage may be spread too thinly to
 * collect, and a metadata update makes none. So these changes could leave deletes without space.
 *
 * Method: A lane is *supplied* while half of its open segment is unused. Each other lane needs a
 * free segment for its deletes. An append with GB_PRIORITY_SHRINK waits unless that remains so, and
 * meanwhile the cleaner also collects segments with little garbage.
 *
 * With `shrink_reserve`, puts leave further segments. Before those run out, the cleaner *compacts*
 * a lane: it moves the oldest segments whatever they gain, which folds metadata updates into their
 * objects and gathers thin garbage. A change that finds a new segment in its lane first waits as a
 * plain append (write/growth.h), so it cannot outrun the cleaner.
 *
 * Those segments are missing if the store was filled without the option, or deletes have taken
 * them. While a change waits, a compaction then borrows the deletes' part, provided that it has the
 * space to finish and will return more.
 *
 * Invariants: Only GB_PRIORITY_REWRITE takes the deletes' part. It makes a long value dead, which
 * the cleaner can collect once no open segment holds it. Unless a change waits, compaction passes
 * over the log at most once for each segment that a writer takes from the reserve.
 */
#ifndef GB_ENGINE_LANE_RESERVE_H
#define GB_ENGINE_LANE_RESERVE_H

#include "engine/log/lane.h"

/* Return the two parts of store mode's reserve, in segments. The first includes the cleaner's. */
uint32_t gb_lane_reserve_for_deletes(const struct goblin *store);
uint32_t gb_lane_reserve_for_shrinking(struct goblin *store);

/* Returns the generation below which the lane's segments should be compacted now; 0: none. */
uint64_t gb_lane_reserve_compaction_end(const struct gb_lane *lane);

/* Returns whether a compaction that lengthens the lane's records by `growth_bytes` has the space to
 * finish, if the end of a segment may leave `gap_bytes` unused. If so, holds the space that the
 * next move needs besides the cleaner's segment, until gb_lane_reserve_end_move.
 * Threads: the cleaner, holding no lane. */
bool gb_lane_reserve_begin_move(struct gb_lane *lane, uint64_t growth_bytes, uint64_t gap_bytes);
void gb_lane_reserve_end_move(struct gb_lane *lane);

/* Publishes whether the locked lane is supplied. Call it after an append or a seal. */
void gb_lane_reserve_update(struct gb_lane *lane);

/* Returns whether deletes keep their part if `need` bytes are appended to the locked lane. */
bool gb_lane_reserve_allows(const struct gb_lane *lane, uint64_t need);

/* Closes the locked lane's segment if the cleaner can gain space from it. */
void gb_lane_reserve_seal_garbage(struct gb_lane *lane);

/* Returns whether a change waits for the reserve, and still lacks space. Hold no lane. */
bool gb_lane_reserve_is_awaited(struct goblin *store);

#endif
