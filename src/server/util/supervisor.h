/*
 * Notifications to systemd. They do nothing without it, or in a build without libsystemd.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_SUPERVISOR_H
#define GB_SERVER_SUPERVISOR_H

#include <stdbool.h>
#include <stdint.h>

/* Returns false in a build without libsystemd. */
bool gb_supervisor_is_supported(void);
/* Returns whether the process was started by one that expects notifications. */
bool gb_supervisor_is_waiting(void);
/* Sends the lines of sd_notify(3). */
void gb_supervisor_notify(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Returns the watchdog's timeout, or 0 if there is no watchdog. */
uint64_t gb_supervisor_watchdog_us(void);

#endif
