/*
 * A filter in front of nghttp2, which finds RST_STREAM frames for streams that were never opened.
 *
 * gRPC's C core, on which its Python, C++ and Ruby clients are built, sends such a frame when a
 * call is cancelled just before its headers go out. nghttp2 would close the connection, as RFC
 * 9113, 6.4 requires, and all other calls on it would fail. The session therefore drops these
 * frames.
 *
 * Threads: any, but only one for each struct.
 */
#ifndef GB_SERVER_GRPC_FRAMES_H
#define GB_SERVER_GRPC_FRAMES_H

#include <stddef.h>
#include <stdint.h>

/* The filter's position in the bytes from one client. */
struct gb_grpc_frames {
    size_t remaining_bytes; /* until the next frame header */
    uint32_t last_stream;   /* the highest stream id that the client has opened */
};

enum gb_grpc_frames_step {
    /* Pass the bytes to nghttp2. */
    GB_GRPC_FRAMES_PASS,
    GB_GRPC_FRAMES_DROP, /* discard the bytes: they are one reset of an unopened stream */
    GB_GRPC_FRAMES_WAIT, /* the frame is incomplete; call again when more bytes have arrived */
};

void gb_grpc_frames_init(struct gb_grpc_frames *frames);
/* Returns what to do with the first part of `data`, and reduces *len to the length of that part (0
 * for GB_GRPC_FRAMES_WAIT). The next call must start after that part. */
enum gb_grpc_frames_step gb_grpc_frames_next(struct gb_grpc_frames *frames,
                                             const unsigned char *data, size_t *len);

#endif
