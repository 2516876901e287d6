/*
 * The offline bound: an estimate of the least device time in which a schedule can be served from a
 * given amount of RAM. The study's report compares Goblin's residency policy with it.
 *
 * Problem: given the whole schedule in advance, choose the objects that are fully resident from
 * start to end so that the remaining reads take the least device time.
 *
 * Method: every object keeps a minimum head in RAM (`floor_bytes`, or the whole object if it is
 * smaller). The rest of the budget makes objects fully resident, in order of device time saved per
 * byte. A measured cost curve gives the time to read a tail. The resulting choice is called a plan.
 *
 * Invariants: a plan never changes during the schedule, and an object has either its minimum head
 * or all its bytes in RAM. The knapsack is filled greedily, so the result is not a proven optimum,
 * but about the best that a static choice can achieve.
 */
#ifndef GB_BENCH_BOUND_H
#define GB_BENCH_BOUND_H

#include <stddef.h>
#include <stdint.h>

#include "bench/workload/corpus.h"

/* The measured time to read a tail of `bytes` bytes from the device. */
struct gb_cost_point {
    uint64_t bytes;
    double us;
};

/* Read time as a function of size. It has at least one point, in ascending order of bytes. */
struct gb_cost_curve {
    const struct gb_cost_point *points;
    size_t count;
};

/* Returns the microseconds needed to read a tail of `bytes` bytes: 0 for 0 bytes, and the first
 * point's time for sizes up to that point. It interpolates linearly between points, and
 * extrapolates from the last two. */
double gb_bound_cost_us(const struct gb_cost_curve *curve, uint64_t bytes);

struct gb_bound_options {
    const struct gb_corpus *corpus;
    const struct gb_schedule *schedule;
    uint64_t plan_first; /* first of the requests that the plan is optimized for */
    uint64_t plan_count; /* number of those requests; 0: all from plan_first on */
    uint64_t budget_bytes;
    uint64_t floor_bytes; /* minimum head: resident bytes of an object that is not fully resident */
    /* Header, key and index entry of each object; charged to the budget. */
    uint64_t object_overhead_bytes;
    const struct gb_cost_curve *curve;
};

/* A plan: the set of fully resident ("whole") objects, and the head size of all others. */
struct gb_bound {
    const struct gb_corpus *corpus; /* borrowed */
    const struct gb_cost_curve *curve;
    /* Minimum head: as requested, or smaller if the heads alone would exceed the budget. */
    uint64_t floor_bytes;
    uint64_t resident_bytes; /* total RAM that the plan uses, including the overhead */
    uint64_t whole_objects;
    uint8_t *is_whole; /* [corpus->count]; 1 if the object is fully resident */
};

struct gb_bound_cost {
    double device_us;
    uint64_t requests;
    uint64_t disk_requests; /* requests that needed the device */
    uint64_t bytes;         /* bytes returned */
    uint64_t disk_bytes;    /* the part of `bytes` that was read from the device */
};

/*
 * Computes the plan. options->corpus and options->curve must outlive it.
 *
 * Owns: gb_bound_fini frees bound->is_whole. Errors: -ENOMEM.
 */
[[nodiscard]] int gb_bound_init(struct gb_bound *bound, const struct gb_bound_options *options);
void gb_bound_fini(struct gb_bound *bound);

/* Makes the plan of the study's fixed policy, in which every object keeps a head of `head_bytes`
 * and no more. There is no budget; resident_bytes reports the memory needed. Errors: -ENOMEM. */
[[nodiscard]] int gb_bound_init_fixed(struct gb_bound *bound, const struct gb_corpus *corpus,
                                      uint64_t head_bytes, const struct gb_cost_curve *curve);

/* Computes the cost of requests [first, first + count) under the plan. A `count` of 0 means all
 * requests from `first` on. */
void gb_bound_evaluate(const struct gb_bound *bound, const struct gb_schedule *schedule,
                       uint64_t first, uint64_t count, struct gb_bound_cost *out);

#endif
