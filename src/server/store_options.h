/*
 * The options of the storage engine that a server chooses itself, and that its user cannot set.
 * They are in one function so that the simulators in the tests can run the engine as a server does.
 */
#ifndef GB_SERVER_STORE_OPTIONS_H
#define GB_SERVER_STORE_OPTIONS_H

#include <goblin/options.h>

/* Adds the server's choices to `options`, which already hold the user's. `page_bytes` is the size
 * of the pages into which a caching proxy cuts large responses, or 0. */
void gb_store_options_complete(struct goblin_options *options, uint32_t page_bytes);

#endif
