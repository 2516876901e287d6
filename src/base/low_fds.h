/*
 * Keeps the library from using descriptors 0 to 2. A process may have closed them and still print
 * to stderr, and that output must not end up in a store's file.
 *
 * Moving a descriptor after opening it would leave a window in which another thread could write to
 * it. Instead, any free numbers from 0 to 2 are occupied by placeholders while a descriptor is
 * created. Reads and writes on a placeholder fail as on a closed descriptor.
 *
 * Every call that creates a descriptor must be made between gb_low_fds_acquire and
 * gb_low_fds_release.
 *
 * Threads: any.
 */
#ifndef GB_BASE_LOW_FDS_H
#define GB_BASE_LOW_FDS_H

#include <sys/types.h>

/* Occupy and free the closed standard descriptors. Pass the result of the first function to the
 * second, which preserves errno. */
bool gb_low_fds_acquire(void);
void gb_low_fds_release(bool acquired);

/* Call open(2) and eventfd(2) between gb_low_fds_acquire and gb_low_fds_release. */
int gb_low_fds_open(const char *path, int flags, mode_t mode);
int gb_low_fds_eventfd(unsigned count, int flags);

#endif
