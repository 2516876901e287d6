/*
 * Frame boundaries in a client's bytes: see grpc_frames.h. A frame (RFC 9113, 4.1):
 *
 *     0            3      4       5               9
 *     length (3)   type   flags   stream (4)      payload ...
 */
#include "server/grpc/grpc_frames.h"

#include <nghttp2/nghttp2.h>

#include "base/bits.h"

#define HEAD_BYTES  9u
#define RESET_BYTES (HEAD_BYTES + 4)

void gb_grpc_frames_init(struct gb_grpc_frames *frames)
{
    *frames = (struct gb_grpc_frames){.rest_bytes = NGHTTP2_CLIENT_MAGIC_LEN};
}

/* False: the frame is to be dropped, and the position stays. */
static bool enter_frame(struct gb_grpc_frames *frames, const unsigned char *head)
{
    size_t bytes = HEAD_BYTES + (__builtin_bswap32(gb_load_le32(head)) >> 8);
    uint32_t stream = __builtin_bswap32(gb_load_le32(head + 5)) & INT32_MAX;
    if (stream > frames->last_stream && stream % 2 == 1) {
        if (head[3] == NGHTTP2_RST_STREAM && bytes == RESET_BYTES) {
            return false;
        }
        frames->last_stream = head[3] == NGHTTP2_HEADERS ? stream : frames->last_stream;
    }
    frames->rest_bytes = bytes;
    return true;
}

enum gb_grpc_frames_step gb_grpc_frames_next(struct gb_grpc_frames *frames,
                                             const unsigned char *data, size_t *len)
{
    size_t at = 0;
    while (at < *len && (frames->rest_bytes > 0 ||
                         (*len - at >= HEAD_BYTES && enter_frame(frames, data + at)))) {
        size_t part = gb_min(frames->rest_bytes, *len - at);
        frames->rest_bytes -= part;
        at += part;
    }
    if (at > 0) {
        *len = at;
        return GB_GRPC_FRAMES_PASS;
    }
    *len = *len >= RESET_BYTES ? RESET_BYTES : 0;
    return *len > 0 ? GB_GRPC_FRAMES_DROP : GB_GRPC_FRAMES_WAIT;
}
