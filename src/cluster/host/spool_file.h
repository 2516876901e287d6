/*
 * The nameless file in which an upload waits. Workers do all its I/O, closing included, on buffers
 * of the file's own. So its owner can be given an error, and leave, while the disk holds a worker.
 *
 * One operation at a time; after an error, only destroying. `done` never runs during the call.
 *
 * Threads: the loop's.
 */
#ifndef GB_CLUSTER_SPOOL_FILE_H
#define GB_CLUSTER_SPOOL_FILE_H

#include "server/loop/loop.h"

struct gb_spool_file;

/* `result` is 0, an errno, or GB_KV_EUNAVAILABLE if the disk has not answered in time. The bytes
 * are those of a read, and live during the call. */
typedef void (*gb_spool_file_fn)(void *arg, int result, struct goblin_slice bytes);

/* Errors: -ENOMEM; -EBUSY: the node has too many. */
int gb_spool_file_create(struct gb_spool_file **out, struct gb_loop *loop);
/* Not while `done` is to come. NULL is fine. */
void gb_spool_file_destroy(struct gb_spool_file *file);

/* Appends both parts, which are borrowed until `done`. */
void gb_spool_file_append(struct gb_spool_file *file, const struct goblin_slice parts[2],
                          gb_spool_file_fn done, void *arg);
void gb_spool_file_read(struct gb_spool_file *file, uint64_t offset, size_t len,
                        gb_spool_file_fn done, void *arg);

#endif
