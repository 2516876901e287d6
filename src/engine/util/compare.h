/* Comparators for qsort and bsearch. */
#ifndef GB_ENGINE_COMPARE_H
#define GB_ENGINE_COMPARE_H

#include <stdint.h>

static inline int gb_compare_u64(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a;
    uint64_t y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

#endif
