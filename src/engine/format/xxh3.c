/* XXH3 without AVX-512. On x86-64, cmake/library.cmake compiles this file for AVX2. */
#define XXH_INLINE_ALL
#include "engine/format/xxh3.h"

uint64_t gb_xxh3_avx2(struct goblin_slice first, struct goblin_slice rest, uint64_t seed)
{
    return gb_xxh3(first, rest, seed);
}

void gb_xxh3_end_avx(void)
{
#ifdef __AVX2__
    __builtin_ia32_vzeroupper();
#endif
}
