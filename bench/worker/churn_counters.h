/*
 * Statistics of the churn benchmark, updated as operations complete. A gb_churn_counters holds the
 * counters of one kind of operation: latencies, bytes and the longest time without a completion. A
 * gb_churn_timeline holds one row for every second. Both are filled over one or more intervals; an
 * interval is one uninterrupted period of measurement.
 *
 * Times are nanoseconds of CLOCK_MONOTONIC. Neither struct contains pointers, so both can be placed
 * in shared memory.
 *
 * Threads: only the thread that adds operations may use a struct, until that thread has finished.
 */
#ifndef GB_BENCH_CHURN_COUNTERS_H
#define GB_BENCH_CHURN_COUNTERS_H

#include <stdint.h>

#include "bench/util/histogram.h"

enum { GB_CHURN_SECONDS_MAX = 3600 };

struct gb_churn_operation {
    uint64_t ended_ns;
    uint64_t took_ns;
    uint64_t bytes;
    bool is_disk; /* a read that needed the device */
    bool is_miss; /* a read that found nothing; counted, but adds no latency or bytes */
};

struct gb_churn_counters {
    /* Latencies of all operations, and of those that needed the device. */
    struct gb_histogram all;
    struct gb_histogram disk;
    uint64_t bytes;
    uint64_t misses;
    /* Longest time without a completion, including the time at the start and end of an interval. */
    uint64_t gap_ns;
    /* Time of the last completion, initially the start of the interval. */
    uint64_t last_ns;
    uint64_t begun_ns;
    uint64_t ns; /* total length of all finished intervals */
};

/* Initializes the counters. The struct must already be zeroed. */
void gb_churn_counters_init(struct gb_churn_counters *counters);

/* Begin an interval, add an operation to it, and end it. Intervals accumulate. Operations must end
 * within the interval and be added in order. */
void gb_churn_counters_begin(struct gb_churn_counters *counters, uint64_t at_ns);
void gb_churn_counters_add(struct gb_churn_counters *counters,
                           const struct gb_churn_operation *operation);
void gb_churn_counters_end(struct gb_churn_counters *counters, uint64_t at_ns);

/* One row of a timeline: the operations that ended in one second. */
struct gb_churn_second {
    uint64_t count;
    uint64_t bytes;
    uint64_t p99_ns;
    /* Maximum latency. */
    uint64_t most_ns;
};

struct gb_churn_timeline {
    struct gb_churn_second seconds[GB_CHURN_SECONDS_MAX];
    struct gb_histogram current; /* latencies for the row `current_row` */
    uint64_t begun_ns;
    uint32_t current_row;
    uint32_t first; /* first row of the interval */
    uint32_t end;   /* row after the interval's last; late operations count in row end - 1 */
};

/* Begins an interval that fills rows [first, end). Requires first < end <= GB_CHURN_SECONDS_MAX. */
void gb_churn_timeline_begin(struct gb_churn_timeline *timeline, uint32_t first, uint32_t end,
                             uint64_t at_ns);
void gb_churn_timeline_add(struct gb_churn_timeline *timeline,
                           const struct gb_churn_operation *operation);
void gb_churn_timeline_end(struct gb_churn_timeline *timeline);

#endif
