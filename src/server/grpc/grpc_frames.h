/*
 * Finds the RST_STREAM frames for streams that were never opened. gRPC's C core, under its Python,
 * C++ and Ruby clients, sends one when a call is cancelled just before its headers go out. nghttp2
 * would end the connection for it, as RFC 9113, 6.4 asks, and with it all other calls.
 *
 * Threads: any; a struct belongs to one.
 */
#ifndef GB_SERVER_GRPC_FRAMES_H
#define GB_SERVER_GRPC_FRAMES_H

#include <stddef.h>
#include <stdint.h>

/* A position in a client's bytes. */
struct gb_grpc_frames {
    size_t rest_bytes;    /* until the next frame begins */
    uint32_t last_stream; /* the highest that was opened */
};

enum gb_grpc_frames_step {
    GB_GRPC_FRAMES_PASS,
    GB_GRPC_FRAMES_DROP, /* one such frame */
    GB_GRPC_FRAMES_WAIT, /* more bytes must come first */
};

void gb_grpc_frames_init(struct gb_grpc_frames *frames);
/* Says what to do with the start of `data`, and shortens *len to that part. */
enum gb_grpc_frames_step gb_grpc_frames_next(struct gb_grpc_frames *frames,
                                             const unsigned char *data, size_t *len);

#endif
