/*
 * The guard is a child process of `goblin lock` that runs the user's command. It terminates the
 * command and all its descendants before the lock can expire, even if `goblin lock` is stopped or
 * killed.
 *
 * The guard exits when none of these processes is left, after sending a struct gb_guard_report. Its
 * exit code is one of:
 * - the command's exit code, or 128 plus the signal that killed the command
 * - 126 or 127, if the command could not be run
 * - GB_EXIT_ERROR, if the guard had to terminate the command
 */
#ifndef GB_CLI_GUARD_H
#define GB_CLI_GUARD_H

#include <stdint.h>
#include <sys/types.h>

#define GB_GUARD_TERM_DIVISOR 4 /* SIGTERM is sent when 1/4 of the TTL is left */

struct gb_guard {
    pid_t pid;
    int fd; /* a socket to the guard, for updates and the report */
};

/* A message from `goblin lock` to the guard. The first update starts the command. */
struct gb_guard_update {
    uint64_t token;        /* the lock's fencing token, passed to the command in its environment */
    int64_t held_until_ms; /* the lock is held at least until then (gb_guard_now_ms) */
    int64_t signal;        /* a signal to forward to the command; 0: none */
};

enum gb_guard_outcome {
    GB_GUARD_NOT_STARTED,
    GB_GUARD_ENDED,   /* the guard did not have to terminate the command */
    GB_GUARD_ABORTED, /* the guard terminated the command */
};

struct gb_guard_report {
    int64_t outcome;  /* enum gb_guard_outcome */
    int64_t ended_ms; /* with GB_GUARD_ENDED: when the command ended (gb_guard_now_ms) */
};

/* Returns the time on a clock that, like a TTL, keeps running while the machine is suspended. */
int64_t gb_guard_now_ms(void);

/* Forks the guard, which then waits for its first update. Returns 0 or a negative errno.
 * Threads: call it before any other thread starts. */
int gb_guard_start(struct gb_guard *guard, char *const *command, int64_t ttl_ms);
/* Sends an update. Never blocks; an update that cannot be sent at once is dropped. */
void gb_guard_send(const struct gb_guard *guard, const struct gb_guard_update *update);
/* Returns the report of a guard that has exited, and closes the socket. Without a report, the
 * outcome is GB_GUARD_NOT_STARTED. */
struct gb_guard_report gb_guard_read_report(const struct gb_guard *guard);
/* Makes a guard that has received no update exit without running the command, and waits for it. */
void gb_guard_cancel(const struct gb_guard *guard);

#endif
