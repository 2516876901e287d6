/*
 * A latency histogram with log-linear buckets. Each power of two is divided into 128 buckets, so
 * the error of a quantile is below 0.8 %, and values below 256 are exact. The count, sum, minimum
 * and maximum are exact. The struct takes 58 KiB.
 *
 * Threads: a histogram belongs to one thread.
 */
#ifndef GB_BENCH_HISTOGRAM_H
#define GB_BENCH_HISTOGRAM_H

#include <stdint.h>

enum {
    GB_HISTOGRAM_STEP_BITS = 7,
    GB_HISTOGRAM_BUCKETS = (64 - GB_HISTOGRAM_STEP_BITS + 1) << GB_HISTOGRAM_STEP_BITS,
};

struct gb_histogram {
    uint64_t count;
    double sum;
    /* The minimum and maximum value: UINT64_MAX and 0 while the histogram is empty. */
    uint64_t least;
    uint64_t most;
    uint64_t buckets[GB_HISTOGRAM_BUCKETS];
};

void gb_histogram_init(struct gb_histogram *histogram);
void gb_histogram_add(struct gb_histogram *histogram, uint64_t value);
void gb_histogram_merge(struct gb_histogram *into, const struct gb_histogram *from);

double gb_histogram_mean(const struct gb_histogram *histogram); /* 0 when empty */
/* Returns the value that the fraction `quantile` (0 to 1) of all values does not exceed, or 0 if
 * the histogram is empty. */
double gb_histogram_quantile(const struct gb_histogram *histogram, double quantile);

/* Iterates over the non-empty buckets in ascending order, for plotting a distribution. Start with
 * *cursor = 0. Each call sets *value to a bucket's upper bound and *share to the fraction of values
 * up to that bound. The fraction accumulates in *share, so the caller must not change it between
 * calls. Returns 1, or 0 after the last bucket. */
int gb_histogram_next(const struct gb_histogram *histogram, uint32_t *cursor, double *value,
                      double *share);

#endif
