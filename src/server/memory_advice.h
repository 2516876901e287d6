/*
 * Makes the errors of a store that lacks memory to open advise a value for the option --memory.
 *
 * The server gives the store only a part of --memory, and keeps the rest for itself and the
 * network. The store knows only its part, so the size that it asks for would be too small as a
 * value of --memory. Call gb_memory_advice_attach before the store is opened, and
 * gb_memory_advice_explain if the open fails.
 *
 * Threads: the thread that opens the store.
 */
#ifndef GB_SERVER_MEMORY_ADVICE_H
#define GB_SERVER_MEMORY_ADVICE_H

#include "server/server.h"

struct gb_memory_advice {
    const struct gb_server_options *options; /* as given, without defaults; used during the open */
    uint64_t needed_bytes; /* the --memory that suffices; 0 unless the store has asked for more */
};

/* Sets the store's callback `total_memory`, which converts the memory that the store needs into a
 * value of --memory. `advice` must outlive the open. */
void gb_memory_advice_attach(struct gb_memory_advice *advice, struct goblin_options *store);

/* Restates the error `rc` of an open, if it is about the store's part of the memory. */
void gb_memory_advice_explain(const struct gb_memory_advice *advice, int rc,
                              struct goblin_error *error);

#endif
