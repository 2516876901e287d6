/*
 * The guard: a process between `goblin lock` and its command. It ends the command and all its
 * descendants before the lock can expire, also if `goblin lock` is stopped or killed.
 *
 * It exits when none of them is left: with the command's code, 128 plus its signal, 126 or 127 if
 * it could not be run, or GB_EXIT_FAULT if the guard had to end it. Before that it sends a report.
 */
#ifndef GB_CLI_GUARD_H
#define GB_CLI_GUARD_H

#include <stdint.h>
#include <sys/types.h>

#define GB_GUARD_TERM_DIVISOR 4 /* SIGTERM when this part of the TTL is left */

struct gb_guard {
    pid_t pid;
    int fd;
};

/* The first order starts the command. */
struct gb_guard_order {
    uint64_t token;
    int64_t held_until_ms; /* by gb_guard_now_ms */
    int64_t signal;        /* for the command; 0: none */
};

enum gb_guard_outcome {
    GB_GUARD_NOT_STARTED,
    GB_GUARD_ENDED,   /* the command has ended by itself */
    GB_GUARD_ABORTED, /* the guard has ended it */
};

struct gb_guard_report {
    int64_t outcome;  /* enum gb_guard_outcome */
    int64_t ended_ms; /* GB_GUARD_ENDED: when, by gb_guard_now_ms */
};

/* A clock that goes on while the machine is suspended, as a TTL does. */
int64_t gb_guard_now_ms(void);

/* Returns 0 or a negative errno. Threads: before the first one is started. */
int gb_guard_start(struct gb_guard *guard, char *const *command, int64_t ttl_ms);
/* Never blocks. */
void gb_guard_send(const struct gb_guard *guard, const struct gb_guard_order *order);
/* For a guard that has exited. Closes its descriptor. */
struct gb_guard_report gb_guard_collect(const struct gb_guard *guard);
/* Ends a guard that has had no order. */
void gb_guard_dismiss(const struct gb_guard *guard);

#endif
