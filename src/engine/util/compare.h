/* Comparators for qsort and bsearch. */
#ifndef GB_ENGINE_COMPARE_H
#define GB_ENGINE_COMPARE_H

#include <stdint.h>

#include "base/bits.h"

/* Orders two uint64_t values, the smaller first. Returns a negative number, zero or a positive
 * number if *a is less than, equal to or greater than *b. */
static inline int gb_compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return gb_order_u64(x, y);
}

#endif
