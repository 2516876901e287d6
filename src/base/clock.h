/* Reads the system's clocks. */
#ifndef GB_BASE_CLOCK_H
#define GB_BASE_CLOCK_H

#include <stdint.h>
#include <time.h>

/* Returns CLOCK_MONOTONIC in nanoseconds. */
static inline int64_t gb_now_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000000 + now.tv_nsec;
}

/* Like gb_now_ns, but unsigned. Use it only where a later time is never subtracted from an earlier
 * one. */
static inline uint64_t gb_clock_ns(void)
{
    return (uint64_t)gb_now_ns();
}

static inline int64_t gb_clock_read_ms(clockid_t clock)
{
    struct timespec now;
    (void)clock_gettime(clock, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Returns the wall-clock time in milliseconds since 1970. This clock can be set back. */
static inline int64_t gb_wall_ms(void)
{
    return gb_clock_read_ms(CLOCK_REALTIME);
}

#endif
