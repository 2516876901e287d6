/*
 * Opens a store from inside the engine. An offline check or a resize needs the store's index, but
 * serves no clients.
 *
 * A normal open (open.c) has two halves. The first *loads* the store: it opens the files and
 * rebuilds the index from them, which includes the recovery after a crash. The second prepares for
 * clients: it sets up the statistics of hits, and the files that protect buffered changes from a
 * kill of the process. gb_store_load is the first half alone, and gb_store_start is both.
 */
#ifndef GB_ENGINE_OPEN_H
#define GB_ENGINE_OPEN_H

#include "engine/core/store.h"

/* Loads the store into *out, and starts no background threads. `io` is the backend for all access
 * to files. Returns GOBLIN_OK, or a negative error that is explained in `error`, which may be NULL.
 * Owns: io, on success and on failure. */
int gb_store_load(struct goblin **out, const struct goblin_options *options, struct gb_io *io,
                  struct goblin_error *error);

/* Does what goblin_open does, except that it does not look for an interrupted resize. */
int gb_store_start(struct goblin **out, const struct goblin_options *options,
                   struct goblin_error *error);

#endif
