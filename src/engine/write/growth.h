/*
 * Decides whether a store whose disk log is full still accepts a change. Ordinary puts must leave
 * the *reserve*, the last free files of the log, to deletes and garbage collection
 * (log/lane_reserve.h). But a change that adds neither objects nor bytes may use the reserve, so
 * that a full store can still be updated (ADR 16). For example, replacing a value of 100 bytes by
 * one of 80 may, but adding a key may not. In a cache, no put is given the reserve in this way,
 * because a cache evicts objects to make space instead.
 *
 * To measure a change, or an atomic batch of changes, zero a struct gb_growth and call
 * gb_growth_add for each record. Another writer may change the keys after they were measured, which
 * costs the reserve no more than this one change.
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

/* Returns whether the measured changes may use the reserve, which requires that neither number of
 * `growth` is positive. For a cache, it always returns false. */
bool gb_growth_may_use_reserve(const struct gb_growth *growth, const struct goblin *store);

/* Applies the rule to one put whose payload, the metadata and the value, has `size` bytes. */
bool gb_growth_put_may_use_reserve(struct goblin *store, struct goblin_slice key, uint64_t size);

/* Begins to append a record to a *lane*, one of the log's append streams, with the results of
 * gb_lane_begin. If the store is full and the rule allows it, the append's priority is raised from
 * GB_PRIORITY_PLAIN to one that may use the reserve. */
int gb_growth_begin_append(struct gb_lane *lane, struct gb_append *append);

#endif
