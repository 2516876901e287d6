/* The first half of an open, for a check or a resize, which do not serve the store. */
#ifndef GB_ENGINE_OPEN_H
#define GB_ENGINE_OPEN_H

#include "engine/core/store.h"

/* Like gb_store_open, but only recovers and repairs the store. It then keeps no statistics of hits,
 * and does not protect buffered changes from a kill. Owns: io, on success and on failure. */
int gb_store_load(struct goblin **out, const struct goblin_options *options, struct gb_io *io,
                  struct goblin_error *error);

#endif
