/*
 * Reports a failed assertion and aborts. A broken invariant is the only reason for which Goblin
 * ends the process.
 */
#include "base/assert.h"

#include <stdio.h>
#include <stdlib.h>

void gb_assert_failed(const char *expression, const char *file, int line)
{
    (void)fprintf(stderr, "goblin: assertion failed: %s (%s:%d)\n", expression, file, line);
    abort();
}

bool gb_assert_is_locked(const pthread_mutex_t *mutex)
{
    pthread_mutex_t *tried = (pthread_mutex_t *)mutex; /* the lock state is restored below */
    if (pthread_mutex_trylock(tried) != 0) {
        return true;
    }
    (void)pthread_mutex_unlock(tried);
    return false;
}
