/*
 * Runs several I/O operations of one kind concurrently, for a caller that must wait for all of them
 * anyway. Concurrent syncs share most of the device's work.
 */
#ifndef GB_ENGINE_IO_MANY_H
#define GB_ENGINE_IO_MANY_H

#include "engine/io/io.h"

#define GB_IO_MANY_MAX 16u

/*
 * Executes up to GB_IO_MANY_MAX operations and waits for them; their tags are ignored. Skips each
 * operations[i] whose results[i] already holds an error. For the others, results[i] must be 0 on
 * entry, and receives 0 or the error.
 *
 * `*queue` has a depth of GB_IO_MANY_MAX and is owned by the caller. If it is NULL, the operations
 * run one after another. If the queue itself fails, it is destroyed and `*queue` becomes NULL.
 * Blocks: on the device.
 */
void gb_io_many(struct gb_queue **queue, const struct gb_operation *operations, unsigned count,
                int *results);

/* Destroys `*queue`, unless it is NULL, and sets it to NULL. */
void gb_io_many_end(struct gb_queue **queue);

#endif
