/*
 * A clock for tests: the time of day plus an adjustable offset, so that a test can make objects
 * expire without waiting.
 */
#ifndef GB_CLI_TESTCLOCK_H
#define GB_CLI_TESTCLOCK_H

#include <stdint.h>

/* Returns the time in milliseconds, for goblin_options.clock. `arg` points to an _Atomic int64_t
 * with the offset in milliseconds. Threads: any. */
int64_t gb_testclock_read(void *arg);

#endif
