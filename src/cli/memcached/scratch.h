/*
 * A temporary directory that is removed when its process ends.
 *
 * A small child process waits for its parent to end, for any reason, and then removes the
 * directory. If both are killed at once, or the power fails, the same user's next gb_scratch_sweep
 * of the parent directory removes it. A directory in use is always locked with flock, so an
 * unlocked directory is known to be abandoned.
 *
 * Threads: call gb_scratch_open before any other thread starts.
 */
#ifndef GB_CLI_SCRATCH_H
#define GB_CLI_SCRATCH_H

#include <limits.h>
#include <sys/types.h>

/* All zero when closed. */
struct gb_scratch {
    char path[PATH_MAX];
    int lock_fd;
    int alive_fd; /* the write end of a pipe; the child waits for it to close */
    pid_t child;
};

/* Removes the abandoned temporary directories in `parent`. Ignores errors. */
void gb_scratch_sweep(const char *parent);

/* Creates a private directory in `parent`, and forks the child. Returns 0 or a negative errno. */
int gb_scratch_open(struct gb_scratch *scratch, const char *parent);

/* Removes the directory, if it is open. Returns 0 or a negative errno. */
int gb_scratch_close(struct gb_scratch *scratch);

#endif
