/* The median of a few measurements: see median.h. */
#include "bench/util/median.h"

#include "base/assert.h"
#include "base/bits.h"

#include <stdlib.h>

static int compare_doubles(const void *a, const void *b)
{
    double left = *(const double *)a;
    double right = *(const double *)b;
    return gb_order_double(left, right);
}

double gb_median_sort(double *values, size_t count)
{
    GB_ASSERT(count > 0);
    qsort(values, count, sizeof(*values), compare_doubles);
    return (values[(count - 1) / 2] + values[count / 2]) / 2;
}

struct gb_median_range gb_median_with_range(double *values, size_t count)
{
    struct gb_median_range range = {.count = count};
    if (count > 0) {
        range.median = gb_median_sort(values, count);
        range.min = values[0];
        range.max = values[count - 1];
    }
    return range;
}
