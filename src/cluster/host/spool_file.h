/*
 * The unlinked temporary file that holds a streamed value until it is replicated.
 *
 * Worker threads do all its I/O, including the close, and use only buffers that belong to the file.
 * So if the disk blocks a worker, the owner can still get a timeout error and free its own memory.
 *
 * Only one operation may be in progress. After an error, the file can only be destroyed. `done`
 * never runs during the call that starts the operation.
 *
 * Threads: only the event loop that created the file.
 */
#ifndef GB_CLUSTER_SPOOL_FILE_H
#define GB_CLUSTER_SPOOL_FILE_H

#include "base/codec.h"
#include "server/loop/loop.h"

struct gb_spool_file;

/* Receives the result of an operation: 0, a negative errno, or GB_KV_EUNAVAILABLE if the disk has
 * not responded in time. After a read, `bytes` holds the data. The callback may take
 * the buffer, and leave an empty one. */
typedef void (*gb_spool_file_fn)(void *arg, int result, struct gb_outbuf *bytes);

/* Allocates a spool file. The file on disk is created by the first append.
 * Errors: -ENOMEM; -EBUSY if the node has too many spool files. */
int gb_spool_file_create(struct gb_spool_file **out, struct gb_loop *loop);
/* Closes and frees the file in the background. Must not be called while a `done` is outstanding.
 * Accepts NULL. */
void gb_spool_file_destroy(struct gb_spool_file *file);

/* Appends both parts, which are borrowed until `done` is called. */
void gb_spool_file_append(struct gb_spool_file *file, const struct goblin_slice parts[2],
                          gb_spool_file_fn done, void *arg);
/* Reads exactly `len` bytes at `offset`, appends them to `start` and passes that to `done`.
 * Owns: takes `start`. */
void gb_spool_file_read(struct gb_spool_file *file, struct gb_outbuf start, uint64_t offset,
                        size_t len, gb_spool_file_fn done, void *arg);

#endif
