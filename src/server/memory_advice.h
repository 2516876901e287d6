/*
 * Makes the store's errors about its memory name --memory, of which the store has only a part.
 *
 * Threads: the one that opens the store.
 */
#ifndef GB_SERVER_MEMORY_ADVICE_H
#define GB_SERVER_MEMORY_ADVICE_H

#include "server/server.h"

struct gb_memory_advice {
    const struct gb_server_options *options; /* as given, without defaults; used during the open */
    uint64_t needed_bytes; /* the --memory that suffices; 0 unless the store has asked for more */
};

/* Sets the store's option `total_memory`. `advice` must outlive the open. */
void gb_memory_advice_attach(struct gb_memory_advice *advice, struct goblin_options *store);

/* Restates the error `rc` of an open, if it is about the store's part of the memory. */
void gb_memory_advice_explain(const struct gb_memory_advice *advice, int rc,
                              struct goblin_error *error);

#endif
