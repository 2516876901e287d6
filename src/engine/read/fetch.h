/*
 * The pool of readers behind goblin_fetch, which lets any number of threads get values without a
 * reader of their own. A *reader* (struct goblin_reader) holds the buffers and the I/O queue for
 * reads, and serves one thread at a time.
 *
 * A call borrows an idle reader, or creates one. The readers together stay within a share of the
 * memory, and a call that finds them all busy waits for one. They last until the store is closed.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_FETCH_H
#define GB_ENGINE_FETCH_H

#include "engine/core/store.h"

void gb_fetch_pool_init(struct gb_fetch_pool *pool);
void gb_fetch_pool_fini(struct gb_fetch_pool *pool);

/* Destroys the readers that no call is using. */
void gb_fetch_pool_drain(struct goblin *store);

#endif
