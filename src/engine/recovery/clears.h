/*
 * Applies the CLEAR records of the log during recovery.
 *
 * Problem: Lanes are replayed one segment at a time, so a CLEAR applies to its own lane only, and
 * needs a walk of the catalog. A log may hold thousands of them after millions of keys.
 *
 * Method: A CLEAR is only noted. One walk applies all noted ones: once a lane with one has
 * gained enough objects to pay for the walk, when memory is short, and at the end of the log.
 *
 * A crash can leave a clear in some lanes only. It is then completed in the others, even in one
 * with later records, since blocks reach the drive in any order. A CLEAR without GB_CLEAR_ALL_LANES
 * is completed only in lanes that end before it: an earlier release may have gone on serving the
 * others. Lanes are collected independently, so each needs its own record. If the open cannot write
 * that, the lane begins its next segment with it.
 *
 * Invariants: Until its walk, a cleared object only takes memory: later records of its key win.
 */
#ifndef GB_ENGINE_CLEARS_H
#define GB_ENGINE_CLEARS_H

#include "engine/core/store.h"

struct gb_lane_clear {
    uint64_t before;  /* the sequence of the last CLEAR that has not been applied; 0: none */
    uint64_t objects; /* an upper bound on those added since one was applied */
};

struct gb_clears {
    struct gb_lane_clear lanes[GB_LANES_MAX];
    uint64_t ends[GB_LANES_MAX]; /* the highest sequence in each lane */
    uint64_t last;               /* the highest sequence of a CLEAR */
    uint64_t last_for_all;       /* the same among those with GB_CLEAR_ALL_LANES */
};

/* Begins a replay on top of the objects that the catalog has. */
void gb_clears_init(struct gb_clears *clears, const struct goblin *store);
/* Call this before the replay of each record of `lane`. */
void gb_clears_note(struct gb_clears *clears, struct goblin *store, unsigned lane,
                    const struct gb_record *record);
/* Applies the noted records. Returns whether there were any. */
bool gb_clears_apply(struct gb_clears *clears, struct goblin *store);
/* Applies them at the end of the log, and completes a torn clear in the catalog. */
void gb_clears_finish(struct gb_clears *clears, struct goblin *store);
/* Writes the records that a torn clear lacks. Returns 0 or an error.
 * Threads: the open, as soon as the store is writable; then the cleaner, which retries. */
int gb_clears_persist(struct goblin *store);

#endif
