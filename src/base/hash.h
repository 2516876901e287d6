/* A quick hash of short byte strings. Large collections store it, so it must not change. */
#ifndef GB_BASE_HASH_H
#define GB_BASE_HASH_H

#include <goblin/slice.h>

#include "base/bits.h"
#include "base/rng.h"

static inline uint64_t gb_hash_bytes(struct goblin_slice bytes, uint64_t seed)
{
    const unsigned char *at = bytes.data;
    uint64_t hash = seed + bytes.len;
    size_t left = bytes.len;
    for (; left >= 8; left -= 8, at += 8) {
        hash = gb_rng_mix(hash) ^ gb_load_le64(at);
    }
    uint64_t rest = 0;
    while (left > 0) {
        rest = rest << 8 | at[--left];
    }
    return gb_rng_mix(gb_rng_mix(hash) ^ rest);
}

#endif
