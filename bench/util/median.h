/* The median of a few measurements. */
#ifndef GB_BENCH_MEDIAN_H
#define GB_BENCH_MEDIAN_H

#include <stddef.h>

/* Sorts `values` in ascending order and returns their median. `count` must not be 0. */
double gb_median_sort(double *values, size_t count);

/* The median and range of `count` values. All fields are 0 if there are none. */
struct gb_median_range {
    size_t count;
    double median;
    double min;
    double max;
};

/* Sorts `values` in ascending order and returns their median and range. */
struct gb_median_range gb_median_with_range(double *values, size_t count);

#endif
