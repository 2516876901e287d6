/*
 * Paces operations at a fixed rate: operation n is due n / per_s seconds after the start. The
 * schedule does not slip after a delay. Overdue operations are issued as fast as possible, as they
 * would be under a real load.
 *
 * Threads: a pace belongs to one thread.
 */
#ifndef GB_BENCH_PACE_H
#define GB_BENCH_PACE_H

#include <stdint.h>

struct gb_bench_pace {
    uint64_t started_ns;
    uint64_t per_s; /* operations per second; 0: unlimited, all are due at once */
    uint64_t taken; /* the number of operations issued so far; the caller increments it */
};

/* Returns the time at which the next operation is due, or `started_ns` if the rate is unlimited. */
uint64_t gb_pace_due_ns(const struct gb_bench_pace *pace);

/* Sleeps until the next operation is due, but not beyond `end_ns`. Returns the time from which to
 * measure the operation's latency: its due time if it is overdue, and the current time after a
 * sleep or if the rate is unlimited. */
uint64_t gb_pace_wait(const struct gb_bench_pace *pace, uint64_t end_ns);

#endif
