/*
 * Keeps the library off descriptors 0 to 2. A process may have closed them and still print to
 * stderr, which must not end up in a store. Moving a descriptor after opening it would leave a
 * window for other threads, so free numbers are occupied while a descriptor is created, by
 * placeholders that fail reads and writes as a closed descriptor does.
 *
 * Every call that creates a descriptor stands between the two calls below. Threads: any.
 */
#ifndef GB_BASE_LOW_FDS_H
#define GB_BASE_LOW_FDS_H

#include <stdbool.h>
#include <sys/types.h>

/* The result goes to gb_low_fds_release, which preserves errno. */
bool gb_low_fds_acquire(void);
void gb_low_fds_release(bool acquired);

/* open(2) and eventfd(2) between the two. */
int gb_low_fds_open(const char *path, int flags, mode_t mode);
int gb_low_fds_eventfd(unsigned count, int flags);

#endif
