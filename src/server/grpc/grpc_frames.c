/*
 * Follows the frame boundaries in a client's bytes; see grpc_frames.h. The layout of an HTTP/2
 * frame (RFC 9113, 4.1), with big-endian numbers:
 *
 *     0            3      4       5               9
 *     length (3)   type   flags   stream (4)      payload ...
 */
#include "server/grpc/grpc_frames.h"

#include <nghttp2/nghttp2.h>

#include "base/bits.h"

#define HEADER_BYTES 9u
#define RESET_BYTES  (HEADER_BYTES + 4)

void gb_grpc_frames_init(struct gb_grpc_frames *frames)
{
    /* The connection preface comes before the first frame, and passes like a payload. */
    *frames = (struct gb_grpc_frames){.remaining_bytes = NGHTTP2_CLIENT_MAGIC_LEN};
}

/* Parses a frame header, and sets remaining_bytes to the length of the whole frame. Returns false,
 * and changes nothing, if the frame is to be dropped. */
static bool enter_frame(struct gb_grpc_frames *frames, const unsigned char *header)
{
    size_t bytes = HEADER_BYTES + (__builtin_bswap32(gb_load_le32(header)) >> 8);
    uint32_t stream = __builtin_bswap32(gb_load_le32(header + 5)) & INT32_MAX;
    /* Clients open odd-numbered streams in increasing order, so this one is not open yet. */
    if (stream > frames->last_stream && stream % 2 == 1) {
        if (header[3] == NGHTTP2_RST_STREAM && bytes == RESET_BYTES) {
            return false;
        }
        frames->last_stream = header[3] == NGHTTP2_HEADERS ? stream : frames->last_stream;
    }
    frames->remaining_bytes = bytes;
    return true;
}

enum gb_grpc_frames_step gb_grpc_frames_next(struct gb_grpc_frames *frames,
                                             const unsigned char *data, size_t *len)
{
    size_t at = 0;
    /* Advance to the end of the data, an incomplete header, or a frame to be dropped. */
    while (at < *len && (frames->remaining_bytes > 0 ||
                         (*len - at >= HEADER_BYTES && enter_frame(frames, data + at)))) {
        size_t part = gb_min(frames->remaining_bytes, *len - at);
        frames->remaining_bytes -= part;
        at += part;
    }
    if (at > 0) {
        *len = at;
        return GB_GRPC_FRAMES_PASS;
    }
    /* Nothing can pass. With RESET_BYTES available the header is complete, so the frame is one to
     * drop. */
    *len = *len >= RESET_BYTES ? RESET_BYTES : 0;
    return *len > 0 ? GB_GRPC_FRAMES_DROP : GB_GRPC_FRAMES_WAIT;
}
