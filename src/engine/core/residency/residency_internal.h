/*
 * Declarations shared by the files that residency.h lists. Functions that use the clock hand, a
 * cursor or the promotion request require the residency lock.
 */
#ifndef GB_ENGINE_RESIDENCY_INTERNAL_H
#define GB_ENGINE_RESIDENCY_INTERNAL_H

#include "engine/core/residency/residency.h"

#define GB_KEPT_MUCH     0.75 /* a walk that keeps more of its block has freed too little */
#define GB_THRESHOLD_MAX 1e7  /* above any possible worth */

/* Which block to walk if no block is sparse. A sparse block is always preferred. */
enum gb_aim {
    GB_AIM_DEAD,      /* none */
    GB_AIM_BYTES,     /* the oldest, preferring hot blocks, which hold more than minimum heads */
    GB_AIM_MIN_HEADS, /* the oldest that is more than half payload; else as GB_AIM_BYTES */
};

/* Returns the next block to walk, or GB_NO_BLOCK. */
uint32_t gb_residency_choose_block(struct goblin *store, enum gb_aim aim);

/* Chooses a block and puts the hand at its first item. Returns false if none can be walked. */
bool gb_residency_begin_walk(struct goblin *store, enum gb_aim aim);

/* Moves the hand to the end of its block, if it has one. Lets callers take the residency lock
 * meanwhile. */
void gb_residency_finish_block(struct goblin *store, const struct gb_demand *demand);

/* Adapts the threshold after a block was walked for new objects: doubles it if the walk freed too
 * little, and lowers it if the walk freed more than half. */
void gb_residency_adjust_threshold(struct goblin *store);

/* The result of one step of the clock hand. */
enum gb_hand_step {
    GB_STEP_NOTHING,  /* no block can be walked */
    GB_STEP_BLOCK,    /* the hand reached the end of its block */
    GB_STEP_DEAD,     /* the item was dead, or has now been removed */
    GB_STEP_CUT,      /* the item was shortened, or had nothing that the demand may cut */
    GB_STEP_SURVIVED, /* the item kept all its bytes, though the demand might have cut some */
};

/* Moves the hand over one item, and chooses a block first if none is being walked. Sets *freed to
 * the number of bytes that the item no longer takes. */
enum gb_hand_step gb_residency_step(struct goblin *store, const struct gb_demand *demand,
                                    uint32_t *freed);

/* Returns the number of blocks that promotions must leave free. Needs no lock. */
uint32_t gb_residency_reserve(const struct goblin *store);

/* Returns whether promoted objects, plus `more` bytes, take at most a quarter of the arena: the
 * *hot share*. Within that share the hottest objects rank above minimum heads, although minimum
 * heads are worth more per access. Needs no lock. */
bool gb_residency_within_hot_share(const struct goblin *store, uint64_t more);

/* Returns whether a new promotion request may be made. There is only one at a time. */
bool gb_promote_request_is_vacant(struct goblin *store);
/* Requests that the maintenance thread free `blocks` blocks for the key with this hash. */
void gb_promote_request_make(struct goblin *store, uint64_t hash, uint32_t blocks,
                             const struct gb_demand *demand);
/* Returns whether the key with this hash has made the active promotion request. */
bool gb_promote_request_is_for(const struct goblin *store, uint64_t hash);
/* Ends the promotion request, because its object has taken the memory. */
void gb_promote_request_end(struct goblin *store);

/* Returns the worth of keeping [0, to) of an object in RAM instead of [0, from): the nanoseconds of
 * device and link time that `count` accesses save, per added byte. Needs no lock. */
double gb_residency_worth(const struct goblin *store, unsigned count, uint64_t size, uint64_t from,
                          uint64_t to);

/* Shortens a shape that does not fit in the cursor's block, if the rest of that block holds more
 * than half of its payload. Returns the shape's footprint. */
uint32_t gb_residency_fit(struct goblin *store, const struct gb_cursor *cursor,
                          struct gb_shape *shape);

#endif
