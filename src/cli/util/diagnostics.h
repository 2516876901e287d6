/*
 * Error messages and exit codes of the goblin program.
 *
 * Each message is one line on standard error that starts with "goblin: ". It names the path or
 * option concerned and, where they exist, the limit and the remedy.
 */
#ifndef GB_CLI_DIAGNOSTICS_H
#define GB_CLI_DIAGNOSTICS_H

#include <goblin/error.h>

enum gb_exit {
    GB_EXIT_OK = 0,
    GB_EXIT_MISS = 1, /* no such object, a failed condition, or damage found */
    GB_EXIT_USAGE = 2,
    GB_EXIT_ERROR = 3,
    GB_EXIT_DAMAGED = 4, /* a value was read and does not match its checksum */
};

/* Prints the message and returns `code`, so that the caller can return both in one statement.
 * Warnings pass GB_EXIT_OK. Threads: any. */
[[gnu::format(printf, 2, 3)]] enum gb_exit gb_print_error(enum gb_exit code, const char *format,
                                                          ...);

#endif
