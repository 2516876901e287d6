/*
 * A feed is the double buffer between an uploading client and a backend stream: one buffer is
 * filled from the socket while the other is written to the stream.
 *
 * The buffer size adapts to the client's speed. A buffer that fills within limits.hold_ms is
 * followed by a larger one, if the network budget can spare it. When the client stalls, the buffer
 * shrinks to GB_LIMITS_BUFFER_MIN_BYTES; if it already holds too much for that, it becomes *due*,
 * which means that the owner must write it. A waiting upload therefore holds no more than that
 * minimum.
 *
 * Threads: the thread of the feed's loop.
 */
#ifndef GB_SERVER_FEED_H
#define GB_SERVER_FEED_H

#include "server/backend/backend.h"
#include "server/loop/account.h"

/* The size of each buffer when the pool has nothing left. The owner's reservation must cover
 * two. */
#define GB_FEED_RESERVED_BYTES 512u

/* Embedded in its owner, which sets the first four members and zeroes the others. */
struct gb_feed {
    struct gb_loop *loop;
    struct gb_network_account *account;   /* covers buffers up to GB_LIMITS_BUFFER_MIN_BYTES */
    size_t wanted;                        /* preferred size of the next buffer */
    void (*on_due)(struct gb_feed *feed); /* called when a stall has made gb_feed_is_due true */

    unsigned char *bytes; /* the buffer being filled, of `size` bytes; NULL: none */
    size_t size;
    size_t filled; /* bytes in that buffer; the owner adds the number that it has put there */
    unsigned char *writing; /* the buffer being written to the stream; NULL: none */
    size_t writing_size;
    struct gb_deadline stall_timer;
    int64_t since_ms;         /* when `bytes` was allocated */
    size_t filled_when_armed; /* `filled` when stall_timer was last armed */
    bool slow; /* the client has stalled, so `bytes` is due although it is not full */
};

/* Returns whether the buffer must be written before more bytes are accepted. */
bool gb_feed_is_due(const struct gb_feed *feed);
/* Sets *to to the free space of the buffer, which is allocated if necessary. `left` is the number
 * of bytes that the client has yet to send. Returns the length of the space, at most `left`, or 0
 * if there is no memory. Must not be called while the feed is due. */
size_t gb_feed_space(struct gb_feed *feed, uint64_t left, unsigned char **to);
/* Writes the filled bytes to the stream. When the stream has finished that write, call
 * gb_feed_written, which frees the buffer. */
void gb_feed_write(struct gb_feed *feed, struct gb_stream *stream);
void gb_feed_written(struct gb_feed *feed);
/* Stops the timer when no more bytes will arrive. The buffer then keeps its address, and on_due is
 * not called. */
void gb_feed_stop(struct gb_feed *feed);
/* Frees both buffers. May be called on a zeroed feed, and more than once. */
void gb_feed_fini(struct gb_feed *feed);

#endif
