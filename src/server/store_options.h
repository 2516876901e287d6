/* The engine options that a server chooses itself. The simulators use them too. */
#ifndef GB_SERVER_STORE_OPTIONS_H
#define GB_SERVER_STORE_OPTIONS_H

#include <goblin/options.h>

/* Adds the server's choices to `options`, which hold the user's. `page_bytes` is the size of the
 * pages that a proxy stores, or 0. */
void gb_store_options_complete(struct goblin_options *options, uint32_t page_bytes);

#endif
