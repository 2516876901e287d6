/*
 * The rule by which a full store takes a change: in store mode, one that adds neither objects nor
 * bytes may use the reserves (ADR 16). Another writer may change the keys after they were measured,
 * which costs the reserve no more than this one change.
 *
 * Threads: any; hold no bucket.
 */
#ifndef GB_ENGINE_GROWTH_H
#define GB_ENGINE_GROWTH_H

#include "engine/core/store.h"
#include "engine/log/lane.h"

struct gb_growth {
    int64_t objects;
    int64_t bytes; /* of keys and payloads */
};

/* Adds the effect of a PUT or DELETE record on the key's object. */
void gb_growth_add(struct gb_growth *growth, struct goblin *store, struct goblin_slice key,
                   const struct gb_record *record);

bool gb_growth_may_use_reserve(const struct gb_growth *growth, const struct goblin *store);

/* Applies the rule to one put of `size` payload bytes. */
bool gb_growth_put_may_use_reserve(struct goblin *store, struct goblin_slice key, uint64_t size);

/* Like gb_lane_begin, but in a full store raises a plain claim if the rule allows that. */
int gb_growth_begin_append(struct gb_lane *lane, struct gb_append *append);

#endif
