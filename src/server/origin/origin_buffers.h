/*
 * Gives libcurl's connections the same socket buffer limits as those of clients
 * (loop/buffer_limit.h).
 *
 * A connection is registered when it first carries a body. libcurl reports the close of such a
 * socket, but not that of every failed attempt to connect.
 *
 * Threads: the thread of the loop.
 */
#ifndef GB_SERVER_ORIGIN_BUFFERS_H
#define GB_SERVER_ORIGIN_BUFFERS_H

#include <sys/queue.h>

#include "server/loop/loop.h"

#define GB_ORIGIN_BUFFERS_BUCKETS 256u

/* The connections of one loop, hashed by descriptor. Its owner sets the first two fields, and
 * zeroes the rest. */
struct gb_origin_buffers {
    struct gb_loop *loop;
    /* Asks the transfer on `fd` to read `len` bytes, although its clients have paused. */
    void (*offload)(struct gb_origin_buffers *buffers, int fd, uint64_t len);
    LIST_HEAD(, gb_origin_buffers_entry) buckets[GB_ORIGIN_BUFFERS_BUCKETS];
};

/* Makes the origin's packets fit the smallest window that `fd` may get. Call before it connects. */
void gb_origin_buffers_limit_packets(const struct gb_origin_buffers *buffers, int fd);
/* Reports that `len` bytes of a body have arrived. `fd` is negative if it is not known.
 * `is_relayed`: the body is not stored, so its clients set the pace.
 * Returns false if the connection must not be used again: its window cannot be taken back, and
 * would keep too much if the client of a later response paused. */
bool gb_origin_buffers_received(struct gb_origin_buffers *buffers, int fd, size_t len,
                                bool is_relayed);
/* Call instead for bytes that no client is ready for, which must not open the window again. */
void gb_origin_buffers_offloaded(struct gb_origin_buffers *buffers, int fd);
void gb_origin_buffers_end_response(struct gb_origin_buffers *buffers, int fd);
/* Returns how many of `len` bytes libcurl may send now, and counts them as sent. Returns 0 only if
 * `len` is 0. `fd` is negative if it is not known. */
size_t gb_origin_buffers_send(struct gb_origin_buffers *buffers, int fd, size_t len);
/* Call before any socket of libcurl is closed. */
void gb_origin_buffers_close(struct gb_origin_buffers *buffers, int fd);

#endif
