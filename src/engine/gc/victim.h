/*
 * Chooses the victim, the segment that garbage collection empties next, and tracks the segments
 * whose collection has failed. victim.c describes the policy.
 *
 * Threads: the cleaner, unless noted.
 */
#ifndef GB_ENGINE_VICTIM_H
#define GB_ENGINE_VICTIM_H

#include "engine/core/store.h"

/* Whether a victim's unread objects are evicted, and how they are kept from returning (drop.c). */
enum gb_eviction {
    GB_EVICTION_NONE, /* all live objects move */
    GB_EVICTION_BY_WATERMARK,
    GB_EVICTION_BY_TOMBSTONE,
};

struct gb_victim {
    struct gb_segment *segment; /* in the state GB_SEGMENT_RECLAIMING */
    bool oldest;    /* treated as its lane's oldest segment, whose tombstones can be dropped */
    bool streaming; /* a stream still writes to it: it is emptied, but not freed */
    enum gb_eviction eviction;
};

/* How far garbage collection may go to free a segment. */
enum gb_effort {
    GB_EFFORT_RESCUE, /* only empty failing segments */
    GB_EFFORT_DEAD,   /* only free a lane's oldest segment that has no live records */
    GB_EFFORT_AHEAD,  /* only move an old segment that holds up many tombstones */
    GB_EFFORT_MOVE,   /* move live objects, but evict none */
    GB_EFFORT_ANY,    /* a cache also evicts if no segment is worth moving */
    GB_EFFORT_EVICT,  /* only evict, because there is no space to move objects into */
};

/* Chooses a victim and marks it as reclaiming. Returns false if no segment is worth collecting, or
 * none can be emptied now. */
bool gb_victim_choose(struct goblin *store, enum gb_effort effort, struct gb_victim *victim);

/* Makes `segment` the victim, however little space that gains. Returns false if it cannot be
 * emptied now. */
bool gb_victim_claim(struct goblin *store, struct gb_segment *segment, struct gb_victim *victim);

/* While a volatile store can evict, it does not move a segment to gain less than this share. */
#define GB_VOLATILE_GAIN_SHARE 8u

/* Returns whether errors keep segments from being freed for now, so that evictions would not
 * help. */
bool gb_victim_awaits_errors(struct goblin *store);

/* Returns the fewest bytes that a segment must gain to be worth collecting. */
uint64_t gb_victim_min_gain(const struct goblin *store);

/* Returns the space that store mode would gain from the segments worth collecting, and volatile
 * mode also from evictions.
 * Threads: any. */
uint64_t gb_victim_gains_bytes(struct goblin *store);

/* Makes the segments candidates again that were flagged because there was no space to move their
 * records. gb_victim_choose skips them until this call, except for eviction. */
void gb_victim_clear_no_space(struct goblin *store);

/* Records that collecting the segment failed; it is tried again, from the third failure on with
 * back-off. Writers that wait for space get `error`. */
void gb_victim_defer(struct goblin *store, struct gb_segment *segment, int error);
/* Resets the errors and back-offs of all segments, so that they may be tried at once. Called when
 * the cause of the errors has ended. */
void gb_victim_forget_failures(struct goblin *store);
/* Clears the error of deferred segments whose back-off has elapsed. Called when no victim was
 * found, for which those errors are then no longer the reason. */
void gb_victim_expire_errors(struct goblin *store);

/*
 * Returns whether the victim can be freed without reading its records. It must have no live data,
 * and override no older record. The latter holds in two cases:
 * - its lane has no older segment;
 * - it has no tombstones or metadata updates, and every value that its objects had replaced is also
 *   overridden by a later record that is still in the log.
 *
 * A segment with extents is always read, because records in other segments refer to them. So is a
 * failing segment, and one with members of unsettled batches.
 */
bool gb_victim_is_obsolete(const struct goblin *store, const struct gb_victim *victim);

/* Marks up to `max` obsolete segments as reclaiming, and stores them in `others`. Takes only
 * segments whose replacements are known to be durable. Returns how many it took. */
unsigned gb_victim_claim_obsolete(struct goblin *store, struct gb_segment **others, unsigned max);

#endif
