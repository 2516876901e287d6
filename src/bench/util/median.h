/* The median of a few measurements. */
#ifndef GB_BENCH_MEDIAN_H
#define GB_BENCH_MEDIAN_H

#include <stddef.h>

/* Sorts `values` in ascending order and returns their median. `count` must not be 0. */
double gb_median_sort(double *values, size_t count);

#endif
