/*
 * The run state: information that one run of a store passes to the next in the file STATE
 * (disk/state.h). It has the memory limit, the index, a mark that the store is open, the steps of
 * the clock, and the time at which a cache last ran.
 */
#ifndef GB_ENGINE_RUN_STATE_H
#define GB_ENGINE_RUN_STATE_H

#include "engine/core/store.h"

/* Reads the state, once the drives are open. `options` must not be resolved yet; if they have no
 * memory limit, they get a default based on the last run's limit, and likewise for the index.
 * Returns 0 or the error of a read. */
int gb_run_state_load(struct goblin *store, struct goblin_options *options,
                      struct goblin_error *error);

/* Warns if the store was copied while open or holds an unfinished restore, and marks a writable
 * store as open. Call it at the end of the open. */
void gb_run_state_begin(struct goblin *store);

/* Copies the state of `old` to `store`, which replaces it in a resize. Call it before the
 * background threads start. */
void gb_run_state_inherit(struct goblin *store, const struct goblin *old);

/* Removes the mark that the store is open. Call it after the last write of a close. */
void gb_run_state_end(struct goblin *store);

/* Converts a stored expiry, written at `sequence`, to the current clock by undoing the clock steps
 * recorded since (see core/steady.h). */
int64_t gb_run_state_adjust_expiry(const struct goblin *store, uint64_t sequence,
                                   int64_t expires_ms);

/* ---- the downtime of a cache --------------------------------------------------------------- */

/* Computes and records how long the cache was down. Returns whether it must drop all objects
 * because of `max_downtime_ms`; an unknown downtime exceeds every limit. Call it after replay. */
bool gb_run_state_check_downtime(struct goblin *store);

/* Starts to count a cache as running, unless a maintenance tool has opened it. */
void gb_run_state_start_serving(struct goblin *store);

/* Records the current time, from which the open after a kill computes the downtime. With
 * `max_downtime_ms` it does so regularly, and otherwise only after changes, so that an idle store
 * writes nothing. It also records steps of the clock.
 * Threads: the sealer. */
void gb_run_state_record_time(struct goblin *store);

/* Notes the time at which the cache stopped running. Call it at the beginning of a close. */
void gb_run_state_stop_serving(struct goblin *store);

#endif
