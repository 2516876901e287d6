/*
 * Shares the reserve of a full store between deletes and changes that add no live data (ADR 16).
 * The log is divided by key hash into *lanes*, each of which appends to one open segment file. The
 * *reserve* is the last few free segments, which ordinary puts may not take. The *cleaner* is the
 * background thread that frees segments by copying their live records.
 *
 * Problem: A change such as an overwrite of equal size frees no more than it takes. Its garbage may
 * be spread too thinly to collect, and a metadata update makes none. So these changes could leave
 * no space for deletes, which must append a record too.
 *
 * Method: A lane is *supplied* while half of its open segment is unused. Every other lane needs a
 * free segment for its deletes. A change that adds no live data appends with GB_PRIORITY_SHRINK,
 * and waits unless all lanes keep that space. Meanwhile the cleaner also collects segments with
 * little garbage.
 *
 * With the option `shrink_reserve`, the reserve has a second part, for those changes. Before that
 * part runs out, the cleaner *compacts* a lane: it moves the oldest segments however little they
 * gain, which merges metadata updates into their objects and frees thinly spread garbage. If a lane
 * has opened a new segment since it was last found full, a change first waits for the cleaner like
 * an ordinary put (write/growth.h). So changes cannot use the reserve faster than the cleaner
 * refills it.
 *
 * The second part is missing if the store was filled without the option, or deletes have taken it.
 * While a change waits, a compaction then borrows the deletes' part, provided that it has the space
 * to finish and will return more than it took.
 *
 * Invariants: Among writers other than deletes, only the overwrite of a long value
 * (GB_PRIORITY_REWRITE) takes the deletes' part. That is safe because the old value becomes
 * garbage, which the cleaner can collect once no open segment holds it. Unless a change waits,
 * compaction passes over the log at most once for each segment that a writer takes from the
 * reserve.
 */
#ifndef GB_ENGINE_LANE_RESERVE_H
#define GB_ENGINE_LANE_RESERVE_H

#include "engine/log/lane.h"

/* These return the two parts of store mode's reserve, in segments. The part for deletes includes
 * the segment that the cleaner needs. */
uint32_t gb_lane_reserve_for_deletes(const struct goblin *store);
uint32_t gb_lane_reserve_for_shrinking(struct goblin *store);

/* Returns the generation (the sequence number at which a segment was opened) below which the lane's
 * segments should be compacted now, or 0 for none. */
uint64_t gb_lane_reserve_compaction_end(const struct gb_lane *lane);

/* Returns whether a compaction that lengthens the lane's records by `growth_bytes` has the space to
 * finish, if the end of a segment may leave `gap_bytes` unused. If so, holds the space that the
 * next move needs besides the cleaner's segment, until gb_lane_reserve_end_move.
 * Threads: the cleaner, holding no lane's lock. */
bool gb_lane_reserve_begin_move(struct gb_lane *lane, uint64_t growth_bytes, uint64_t gap_bytes);
void gb_lane_reserve_end_move(struct gb_lane *lane);

/* Publishes whether the locked lane is supplied. Call it after an append or a seal. */
void gb_lane_reserve_update(struct gb_lane *lane);

/* Returns whether deletes keep their part if `need` bytes are appended to the locked lane. */
bool gb_lane_reserve_allows(const struct gb_lane *lane, uint64_t need);

/* Closes the locked lane's segment if the cleaner can gain space from it. */
void gb_lane_reserve_seal_garbage(struct gb_lane *lane);

/* Returns whether a change waits for the reserve, and still lacks space. Hold no lane's lock. */
bool gb_lane_reserve_is_awaited(struct goblin *store);

#endif
