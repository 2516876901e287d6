/*
 * Runs helper programs such as gnuplot and fio. Servers need more preparation than posix_spawn
 * offers, and are started by net_server.h instead.
 */
#ifndef GB_BENCH_PROCESS_H
#define GB_BENCH_PROCESS_H

#include <sys/types.h>

enum { GB_PROCESS_DEV_NULL = -1 };

struct gb_process {
    char *const *arguments; /* NULL-terminated */
    const char *program;    /* NULL: arguments[0]; a name without a slash is searched in PATH */
    const char *dir;        /* the working directory; NULL: that of the caller */
    const char *variable;   /* "NAME=value" to add to the environment; NULL: none */
    /* The standard streams. Each is a descriptor, GB_PROCESS_DEV_NULL, or 0 to inherit it. */
    int in;
    int out;
    int err;
};

/* Starts the program. Returns 0 or a negative errno, which is -ENOENT if it is not installed. */
int gb_process_start(const struct gb_process *process, pid_t *pid);

/* Waits for a child to end. Returns 0 if it succeeded, 1 if it failed or was killed, or a negative
 * errno. */
int gb_process_wait(pid_t pid);

/* Starts the program and waits for it. Returns as those two functions do. */
int gb_process_run(const struct gb_process *process);

#endif
