/*
 * A first-in, first-out queue of bytes that keeps its contents in the *spool*, the server's
 * temporary file (spool.h). Its *owner* runs on an event loop. The caching proxy uses such a queue
 * for the part of a response that a slow client has not taken yet, and for the part of a request's
 * body that a slow client has sent so far.
 *
 * No call blocks. The owner appends and takes what it can, and then calls gb_spool_queue_run. That
 * may start a *job* on a worker thread, which writes to or reads from the file. When the job has
 * ended, the queue calls `wake`, and the owner tries again.
 *
 * A full spool loses nothing: the bytes that it refused stay in RAM, and the queue accepts no more
 * until they have been written or taken.
 *
 * Threads: the thread of the loop.
 */
#ifndef GB_SERVER_SPOOL_QUEUE_H
#define GB_SERVER_SPOOL_QUEUE_H

#include "server/loop/loop.h"

struct gb_spool_queue;

/* Creates a queue that holds up to `max_bytes`. It may use `reserved_bytes` of RAM, which the owner
 * has reserved, and takes any more from the unused part of the server's budget for network buffers.
 * Returns NULL if memory is short. */
struct gb_spool_queue *gb_spool_queue_create(struct gb_loop *loop, uint64_t max_bytes,
                                             size_t reserved_bytes, void (*wake)(void *arg),
                                             void *arg);
/* Discards the queue, which may be NULL, and its bytes. `wake` is not called again. */
void gb_spool_queue_destroy(struct gb_spool_queue *queue);

uint64_t gb_spool_queue_len(const struct gb_spool_queue *queue);
/* Returns whether a job is running, so that `wake` will be called. */
bool gb_spool_queue_is_busy(const struct gb_spool_queue *queue);
/* Returns 0, or the error of a read from the spool. After an error, no more bytes can be taken. */
int gb_spool_queue_error(const struct gb_spool_queue *queue);

/* Returns how many bytes can be appended now. If the queue needs a new buffer for them, it tries to
 * get one of `buffer_bytes`. */
size_t gb_spool_queue_space(struct gb_spool_queue *queue, size_t buffer_bytes);
/* Copies `len` bytes into the queue: at least one, and at most what gb_spool_queue_space allows. */
void gb_spool_queue_append(struct gb_spool_queue *queue, const void *data, size_t len);

/* Returns the queue's first bytes, if they are in RAM and no job is running. If they are only in
 * the spool, it returns none, and the next job reads up to `read_bytes` of them. */
struct goblin_slice gb_spool_queue_peek(struct gb_spool_queue *queue, size_t read_bytes);
/* Removes `len` of the bytes that gb_spool_queue_peek has returned. */
void gb_spool_queue_take(struct gb_spool_queue *queue, size_t len);
/* Frees the buffer with the queue's first bytes, if they can be read from the spool again. */
void gb_spool_queue_release(struct gb_spool_queue *queue);

enum gb_spool_queue_writes {
    GB_SPOOL_QUEUE_WRITE_NOTHING,
    GB_SPOOL_QUEUE_WRITE_ALL, /* move the appended bytes from RAM to the spool */
};

/* Starts a job, if there is work for one and none is running. */
void gb_spool_queue_run(struct gb_spool_queue *queue, enum gb_spool_queue_writes writes);

#endif
