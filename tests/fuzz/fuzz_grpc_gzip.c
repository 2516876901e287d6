/* Fuzz: inflating a gRPC message. What fits a large buffer fits an exact one, and no smaller. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fuzz/fuzz.h"
#include "server/grpc/grpc_gzip.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static unsigned char large[1 << 16];
    const struct goblin_slice packed = {data, size};
    ssize_t got = gb_grpc_gzip_inflate(large, sizeof(large), packed);
    GB_ASSERT(got >= 0 || got == -EMSGSIZE || got == -EBADMSG);
    if (got <= 0) {
        return 0;
    }
    size_t len = (size_t)got;
    unsigned char *exact = malloc(len);
    GB_ASSERT(exact != NULL && gb_grpc_gzip_inflate(exact, len, packed) == got);
    GB_ASSERT(memcmp(exact, large, len) == 0);
    GB_ASSERT(gb_grpc_gzip_inflate(exact + 1, len - 1, packed) == -EMSGSIZE);
    free(exact);
    return 0;
}
