/* Prefetches the memory into which the next put will probably copy. */
#ifndef GB_ENGINE_PREFETCH_H
#define GB_ENGINE_PREFETCH_H

#include "base/bits.h"

#define GB_PREFETCH_BYTES_MAX 2048u /* the processor follows a longer copy by itself */

static inline void gb_prefetch_for_write(const void *at, uint64_t bytes)
{
    for (uint64_t i = 0; i < gb_min(bytes, GB_PREFETCH_BYTES_MAX); i += 64) {
        __builtin_prefetch((const unsigned char *)at + i, 1);
    }
}

#endif
