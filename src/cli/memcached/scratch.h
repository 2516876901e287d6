/*
 * A temporary directory that does not outlive its process.
 *
 * A small child process waits for its parent to end, however that happens, and then removes the
 * directory. If both are killed at once, or the power fails, the next gb_scratch_sweep of the same
 * user in the same place removes it: a directory in use is locked, so an unlocked one is abandoned.
 *
 * Threads: open before the first thread is started.
 */
#ifndef GB_CLI_SCRATCH_H
#define GB_CLI_SCRATCH_H

#include <limits.h>
#include <sys/types.h>

/* All zero when closed. */
struct gb_scratch {
    char path[PATH_MAX];
    int lock_fd;
    int alive_fd; /* the child reads from the other end until this one closes */
    pid_t child;
};

/* Removes the abandoned directories in `parent`, as far as it can. */
void gb_scratch_sweep(const char *parent);

/* Makes a private directory in `parent`. Returns 0 or a negative errno. */
int gb_scratch_open(struct gb_scratch *scratch, const char *parent);

/* Removes the directory, if it is open. Returns 0 or a negative errno. */
int gb_scratch_close(struct gb_scratch *scratch);

#endif
