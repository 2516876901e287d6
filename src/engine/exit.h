/*
 * Saves the buffered changes of open stores when the process ends normally, by exit() or a return
 * from main. Programs and scripts often end without goblin_close, and expect their writes to be
 * flushed as stdio's are. open.c registers each writable store here, and unregisters it at the
 * close.
 *
 * The store is not closed at exit, because other threads may still be using it. Its buffers are
 * written, and from then on each change waits for the drive, so no acknowledged change is lost. The
 * next open recovers the store as if the process had been killed. A forked child leaves its
 * parent's stores alone.
 *
 * Threads: any.
 */
#ifndef GB_ENGINE_EXIT_H
#define GB_ENGINE_EXIT_H

#include "engine/core/store.h"

/* Adds a writable store to those that are saved at exit. */
void gb_exit_register(struct goblin *store);

/* Removes the store, if it was added. It writes the buffers first, because another thread may end
 * the process before the close that follows has done so. */
void gb_exit_unregister(struct goblin *store);

/* Removes the store without writing anything. */
void gb_exit_forget(struct goblin *store);

#endif
