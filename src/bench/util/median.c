/* The median of a few measurements: see median.h. */
#include "bench/util/median.h"

#include "base/assert.h"

#include <stdlib.h>

static int compare_doubles(const void *a, const void *b)
{
    double left = *(const double *)a;
    double right = *(const double *)b;
    return (left > right) - (left < right);
}

double gb_median_sort(double *values, size_t count)
{
    GB_ASSERT(count > 0);
    qsort(values, count, sizeof(*values), compare_doubles);
    return (values[(count - 1) / 2] + values[count / 2]) / 2;
}
