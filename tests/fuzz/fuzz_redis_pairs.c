/* Fuzz: stored collections. One that is accepted is encoded again to the same bytes. */
#include <stdlib.h>

#include "fuzz/fuzz.h"
#include "proto/redis/pairs.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct goblin_slice encoded = {data, size};
    size_t count = gb_pairs_count(encoded, GB_PAIRS_ANY_VALUE);
    bool has_scores = gb_pairs_count(encoded, 8) > 0;
    unsigned char *copy = malloc(size + 1);
    size_t at = 1;
    for (size_t i = 0; i < count; i++) {
        struct gb_pair pair;
        size_t next = gb_pairs_read(encoded, at, &pair);
        GB_ASSERT(next == at + gb_pairs_write(copy, &pair) &&
                  memcmp(copy, data + at, next - at) == 0);
        GB_ASSERT(!has_scores || pair.value.len == 8);
        at = next;
    }
    GB_ASSERT(count > 0 ? at == size : !has_scores);
    free(copy);
    return 0;
}
