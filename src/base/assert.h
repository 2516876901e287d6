/*
 * Assertions, for programmer errors only. Bad input from a disk, the network or a user, and a lack
 * of memory, return an error instead.
 *
 * GB_ASSERT is checked in every build. GB_DEV_ASSERT is compiled in every build but evaluated only
 * with the CMake option GOBLIN_DEV_ASSERTS, which the presets for tests and simulators set. Use it
 * on hot paths and for checks that take more than a few comparisons.
 */
#ifndef GB_BASE_ASSERT_H
#define GB_BASE_ASSERT_H

#include <pthread.h>

#ifndef GB_DEV_ASSERTS
#define GB_DEV_ASSERTS 0
#endif

[[noreturn]] void gb_assert_failed(const char *expression, const char *file, int line);

/* Returns whether some thread holds the mutex, which must not be recursive. POSIX offers no way to
 * find the owner. */
bool gb_assert_is_locked(const pthread_mutex_t *mutex);

#define GB_ASSERT(expression)                                                                      \
    ((expression) ? (void)0 : gb_assert_failed(#expression, __FILE__, __LINE__))

#define GB_DEV_ASSERT(expression)                                                                  \
    (!GB_DEV_ASSERTS || (expression) ? (void)0 : gb_assert_failed(#expression, __FILE__, __LINE__))

#define GB_ASSERT_LOCKED(mutex) GB_DEV_ASSERT(gb_assert_is_locked(mutex))

#endif
