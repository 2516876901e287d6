/* Comparators for qsort and bsearch. */
#ifndef GB_ENGINE_COMPARE_H
#define GB_ENGINE_COMPARE_H

#include <stdint.h>

#include "base/bits.h"

static inline int gb_compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return gb_order_u64(x, y);
}

#endif
