/*
 * The rule by which a full store takes a change. Ordinary puts must leave the last free segments of
 * the log, the *reserve* (log/lane_reserve.h). Unless the store is a cache, a change that adds
 * neither objects nor bytes may use the reserve (ADR 16). For example, replacing a value of 100
 * bytes by one of 80 may, but adding a key may not.
 *
 * Puts, metadata updates and batches measure their effect here. Another writer may change the keys
 * after they were measured, which costs the reserve no more than this one change.
 *
 * Threads: any that holds no lock on a bucket of the index.
 */
#ifndef GB_ENGINE_GROWTH_H
#define GB_ENGINE_GROWTH_H

#include "engine/core/store.h"
#include "engine/log/lane.h"

/* What one or more changes add to the live data. Either number may be negative. */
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

/* Like gb_lane_begin, but in a full store raises GB_PRIORITY_PLAIN to a priority that may use the
 * reserve, if the rule allows that. */
int gb_growth_begin_append(struct gb_lane *lane, struct gb_append *append);

#endif
