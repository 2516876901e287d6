/*
 * The allocator of one nghttp2 session. It counts the session's memory, and takes from the pool
 * whatever exceeds the reservations of the connection and its calls. A client controls that excess,
 * with long header fields or unread acknowledgements. If the pool refuses, the allocation fails and
 * the connection ends.
 *
 * Threads: the thread of the session's loop.
 */
#ifndef GB_SERVER_GRPC_HEAP_H
#define GB_SERVER_GRPC_HEAP_H

#include <nghttp2/nghttp2.h>

#include "server/loop/loop.h"

/* The reservation of a session. With nghttp2 1.52, its state takes 9 KiB, its frame buffer 4 KiB,
 * and the header tables of a gRPC library about 2 KiB. */
#define GB_GRPC_HEAP_BYTES 15360u

struct gb_grpc_heap {
    struct gb_loop *loop;
    size_t used_bytes;
    size_t reserved_bytes; /* GB_GRPC_HEAP_BYTES, and the part of each open call's reservation */
    size_t extra_bytes;    /* taken from the pool */
    void *frame_buffer;    /* a mapping of frame_bytes, or NULL */
    size_t frame_bytes;
};

/* Initializes the heap, and returns the allocator to create the session with. The session must
 * send DATA frames with NGHTTP2_DATA_FLAG_NO_COPY. Deleting it returns all memory. */
nghttp2_mem gb_grpc_heap_init(struct gb_grpc_heap *heap, struct gb_loop *loop);

#endif
