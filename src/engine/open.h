/*
 * Opens a store for a check or a resize. Those tools need its index, but serve no clients, so they
 * leave out the second half of a normal open (open.c).
 */
#ifndef GB_ENGINE_OPEN_H
#define GB_ENGINE_OPEN_H

#include "engine/core/store.h"

/* Like gb_store_open, but only recovers and repairs the store. The store then keeps no statistics
 * of hits, and does not protect buffered changes from a kill of the process.
 * Owns: io, on success and on failure. */
int gb_store_load(struct goblin **out, const struct goblin_options *options, struct gb_io *io,
                  struct goblin_error *error);

#endif
