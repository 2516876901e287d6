/* What an opening makes of the file STATE (disk/state.h), and what it leaves there. */
#ifndef GB_ENGINE_TENANCY_H
#define GB_ENGINE_TENANCY_H

#include "engine/core/store.h"

/* Once the drives are open: reads the state and gives `options`, which are not resolved yet, their
 * default memory. */
void gb_tenancy_adopt(struct goblin *store, struct goblin_options *options);

/* Once the store is open: warns of a copy, and marks it as open here. */
void gb_tenancy_begin(struct goblin *store);

/* `store` is to replace `old`, and takes over its state. Before the background threads start. */
void gb_tenancy_succeed(struct goblin *store, const struct goblin *old);

/* After the last write of a close: takes the mark away. */
void gb_tenancy_end(struct goblin *store);

#endif
