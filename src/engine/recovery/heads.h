/*
 * The heads file holds the resident bytes of all objects as of a clean close, so that a reopened
 * store is warm after one sequential read. docs/internals/format.md defines it. The file is only a
 * cache: if it is lost or damaged, warming reads the same bytes from the log.
 */
#ifndef GB_ENGINE_HEADS_H
#define GB_ENGINE_HEADS_H

#include "engine/core/store.h"

/* Writes the file, hottest objects first. `salt` ties it to its checkpoint. Returns 0, or an error
 * after logging it and removing the file. */
int gb_heads_write(struct goblin *store, uint64_t salt);

/* Reads the file and makes its bytes resident again. Returns why it stopped: -ENODATA at the end
 * of the file, 0 if the store is closing, -ENOMEM if memory is full, GOBLIN_ECORRUPT, or an I/O
 * error. */
int gb_heads_load(struct goblin *store, uint64_t salt);

/* Records the size of the existing file, if any, for the store's statistics. */
void gb_heads_measure(struct goblin *store);

#endif
