/* XXH3 of one or two pieces, for the files that select its instructions. */
#ifndef GB_ENGINE_XXH3_H
#define GB_ENGINE_XXH3_H

#include <stdint.h>

#include <goblin/slice.h>

#define XXH_STATIC_LINKING_ONLY
#include <xxhash.h>

static inline uint64_t gb_xxh3(struct goblin_slice first, struct goblin_slice rest, uint64_t seed)
{
    if (rest.len == 0) {
        return XXH3_64bits_withSeed(first.data, first.len, seed);
    }
    XXH3_state_t state;
    XXH3_INITSTATE(&state);
    (void)XXH3_64bits_reset_withSeed(&state, seed);
    (void)XXH3_64bits_update(&state, first.data, first.len);
    (void)XXH3_64bits_update(&state, rest.data, rest.len);
    return XXH3_64bits_digest(&state);
}

/* The same result. On x86-64, the processor must have AVX2. */
uint64_t gb_xxh3_avx2(struct goblin_slice first, struct goblin_slice rest, uint64_t seed);

/* Zeroes the upper parts of the vector registers, which libxxhash 0.8.1 omits. Until then, each
 * change between SSE and AVX code stalls the processor. Needs AVX2 too. */
void gb_xxh3_end_avx(void);

#endif
