/* What residency.c, promote.c and claim.c share. Under the residency lock unless said otherwise. */
#ifndef GB_ENGINE_RESIDENCY_INTERNAL_H
#define GB_ENGINE_RESIDENCY_INTERNAL_H

#include "engine/core/residency.h"

enum gb_step {
    GB_STEP_NOTHING,  /* no block can be walked */
    GB_STEP_BLOCK,    /* a block's end was reached */
    GB_STEP_DEAD,     /* met an item that is gone now */
    GB_STEP_CUT,      /* met one that has its floor or less now */
    GB_STEP_SURVIVED, /* met one that kept bytes which the demand might have cut */
};

/* Moves the hand over one item. *freed: bytes it gave up. */
enum gb_step gb_residency_step(struct goblin *store, const struct gb_demand *demand,
                               uint32_t *freed);

/* Blocks that promotions leave free. Needs no lock. */
uint32_t gb_residency_reserve(const struct goblin *store);

/* Whether promoted objects, with `more` bytes, take at most a quarter of the arena. Within that
 * share the hottest of them rank above floors, although those are worth more per access. */
bool gb_residency_within_hot_share(const struct goblin *store, uint64_t more);

/* There is one claim at a time: it asks the keeper to free `blocks` for the key with that hash. */
bool gb_ram_claim_is_vacant(struct goblin *store);
void gb_ram_claim_make(struct goblin *store, uint64_t hash, uint32_t blocks,
                       const struct gb_demand *demand);
bool gb_ram_claim_is_of(const struct goblin *store, uint64_t hash);
void gb_ram_claim_end(struct goblin *store);

/* Nanoseconds of device and link time saved per byte by having [0, to) in RAM instead of [0, from).
 * */
double gb_residency_worth(const struct goblin *store, unsigned count, uint64_t size, uint64_t from,
                          uint64_t to);

/* Shortens a shape that the cursor has no room for, if the rest of its block takes a good part of
 * it. Returns its footprint. */
uint32_t gb_residency_fit(struct goblin *store, const struct gb_cursor *cursor,
                          struct gb_shape *shape);

#endif
