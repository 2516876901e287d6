/*
 * Notifications to the *supervisor*, the service manager (systemd) that has started the server. The
 * server uses them to report its state, to ask for more time, and to feed the watchdog. They do
 * nothing without a supervisor, or in a build without libsystemd.
 *
 * Threads: any.
 */
#ifndef GB_SERVER_SUPERVISOR_H
#define GB_SERVER_SUPERVISOR_H

#include <stdint.h>

/* Returns false in a build without libsystemd. */
bool gb_supervisor_is_supported(void);
/* Returns whether the process was started by a supervisor that expects notifications. */
bool gb_supervisor_is_waiting(void);
/* Sends a notification in the format of sd_notify(3), such as "READY=1". It is cut off at 127
 * bytes. */
[[gnu::format(printf, 1, 2)]] void gb_supervisor_notify(const char *format, ...);
/* Returns the watchdog's timeout, or 0 if there is no watchdog. */
uint64_t gb_supervisor_watchdog_us(void);

#endif
