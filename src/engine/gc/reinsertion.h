/*
 * Decides which objects a full cache *reinserts*, that is, moves from the oldest end of its log to
 * the newest instead of evicting them. Reads earn an object up to four reinsertions, and each move
 * uses one up.
 *
 * The log consists of *segment* files. The *victim* is the segment that is being evicted, and the
 * *mover* (relocate.h) copies objects out of it. An eviction calls gb_reinsertion_begin, asks
 * gb_reinsertion_keeps about each live object, and then calls gb_reinsertion_end.
 *
 * Moves wear the drive and free no space, so three limits apply to them:
 * - the *write budget*, the bytes that the store may write in a day;
 * - the *credit*, of which each byte that is put earns two;
 * - while writers wait for space, the victims must free an eighth of their size.
 *
 * An object with several reinsertions left may exceed the last two limits, so the least popular
 * objects are evicted first. reinsertion.c has the numbers, and examples.
 *
 * Threads: the cleaner, which is the background thread that collects garbage, or the thread that
 * opens the store before the cleaner starts.
 */
#ifndef GB_ENGINE_REINSERTION_H
#define GB_ENGINE_REINSERTION_H

#include "engine/gc/relocate.h"

/* The bytes that one eviction may move. Each may be negative. */
struct gb_reinsertion_limits {
    int64_t budget_bytes; /* allowed by the write budget */
    int64_t credit_bytes;
    int64_t overdraft_bytes;   /* extra credit for each further reinsertion that is left */
    int64_t wait_bytes;        /* allowed by the rule for waiting writers */
    uint64_t victim_bytes;     /* as passed to gb_reinsertion_begin */
    unsigned min_reinsertions; /* that an object must have left; at least 1 */
};

/* Lets this eviction reinsert no more objects. */
static inline void gb_reinsertion_exhaust(struct gb_reinsertion_limits *limits)
{
    limits->min_reinsertions = UINT32_MAX;
}

/* The copy of a whole segment is a little larger than one, so it can take this many free ones. */
#define GB_REINSERTION_SEGMENTS_MAX 2u

/* Returns whether the download of a large value would keep the sealed segment from becoming free.
 * The segments' lock must be held. */
bool gb_reinsertion_is_downloaded(const struct goblin *store, const struct gb_segment *segment);

/* Sets free segments and a part of the write budget aside for the moves. */
void gb_reinsertion_reserve(struct goblin *store);

/* Takes all credit away, for evictions that must shrink the log. */
void gb_reinsertion_stop(struct goblin *store);

/* Call these before and after the moves of each eviction, which can move up to `victim_bytes`.
 * `passed_bytes` is the size of all objects that the eviction has moved or freed. */
struct gb_reinsertion_limits gb_reinsertion_begin(const struct gb_mover *mover,
                                                  uint64_t victim_bytes);
void gb_reinsertion_end(const struct gb_reinsertion_limits *limits, const struct gb_mover *mover,
                        uint64_t passed_bytes);

/* Returns whether `bytes` more may be moved, whichever objects they belong to. */
bool gb_reinsertion_is_ample(const struct gb_reinsertion_limits *limits,
                             const struct gb_mover *mover, uint64_t bytes);

/* A *part* is a hidden object with a piece of a large value, and its *owner* is the object under
 * the user's key (base/parts.h). For the key of a part, returns the number of reinsertions that it
 * needs to last as long as its owner. Returns 0 for any other key. No bucket of the index may be
 * locked. */
unsigned gb_reinsertion_count_of_owner(const struct gb_mover *mover, struct goblin_slice key);

/* Returns whether a live object that is at least partly in the mover's victim is reinserted. `item`
 * is its entry in the index, whose bucket must be locked. */
bool gb_reinsertion_keeps(const struct gb_reinsertion_limits *limits, const struct gb_mover *mover,
                          const struct gb_item *item, unsigned reinsertions_of_owner);

/* A long value is stored in pieces, its *extents*, which move one at a time. Returns whether the
 * extent in the mover's victim is the last to move, so that the value has now used up one
 * reinsertion. Uses the list as scratch space. */
bool gb_reinsertion_is_last_extent(const struct gb_mover *mover, struct gb_extent *extents,
                                   uint32_t count);

#endif
