/* Inflates a request message with zlib; see grpc_gzip.h. */
#include "server/grpc/grpc_gzip.h"

#include <errno.h>

#define ZLIB_CONST
#include <zlib.h>

#define GZIP_ONLY (16 + MAX_WBITS) /* windowBits that make inflateInit2 require a gzip header */

ssize_t gb_grpc_gzip_inflate(unsigned char *to, size_t capacity, struct goblin_slice compressed)
{
    z_stream stream = {.next_in = compressed.data, .avail_in = (uInt)compressed.len};
    stream.next_out = to;
    stream.avail_out = (uInt)capacity;
    if (inflateInit2(&stream, GZIP_ONLY) != Z_OK) {
        return -ENOMEM;
    }
    int rc = inflate(&stream, Z_FINISH);
    /* zlib stops after each member. Any remaining input must be another member. */
    while (rc == Z_STREAM_END && stream.avail_in > 0 && inflateReset(&stream) == Z_OK) {
        rc = inflate(&stream, Z_FINISH);
    }
    (void)inflateEnd(&stream);
    if (rc == Z_STREAM_END) {
        return (ssize_t)(capacity - stream.avail_out);
    }
    if (rc == Z_BUF_ERROR && stream.avail_out == 0 && stream.avail_in > 0) {
        return -EMSGSIZE;
    }
    return rc == Z_MEM_ERROR ? -ENOMEM : -EBADMSG;
}
