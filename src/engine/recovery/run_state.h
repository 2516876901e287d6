/* What an opening makes of the file STATE (disk/state.h), and what it leaves there. */
#ifndef GB_ENGINE_RUN_STATE_H
#define GB_ENGINE_RUN_STATE_H

#include "engine/core/store.h"

/* Once the drives are open: reads the state and gives `options`, which are not resolved yet, their
 * default memory. Returns 0 or the error of a read. */
int gb_run_state_adopt(struct goblin *store, struct goblin_options *options,
                       struct goblin_error *error);

/* Once the store is open: warns of a copy, and marks it as open here. */
void gb_run_state_begin(struct goblin *store);

/* `store` is to replace `old`, and takes over its state. Before the background threads start. */
void gb_run_state_succeed(struct goblin *store, const struct goblin *old);

/* After the last write of a close: takes the mark away. */
void gb_run_state_end(struct goblin *store);

/* The expiry by the clock of one that was written at this sequence: see core/steady.h. */
int64_t gb_run_state_expiry(const struct goblin *store, uint64_t sequence, int64_t expires_ms);

/* ---- the downtime of a cache --------------------------------------------------------------- */

/* After recovery: notes how long it was down. Returns whether that exceeds the options' limit. */
bool gb_run_state_check_downtime(struct goblin *store);

/* From here on the store counts as running, unless a tool has opened it. */
void gb_run_state_serve(struct goblin *store);

/* Records the time, for the open after a kill: regularly under a limit, else only after changes,
 * so that an idle store writes nothing. Records a step of the clock too. Threads: the sealer. */
void gb_run_state_round(struct goblin *store);

/* At the beginning of a close. */
void gb_run_state_stop_serving(struct goblin *store);

#endif
