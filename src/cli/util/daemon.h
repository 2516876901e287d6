/*
 * The steps that turn the process into a service: setting resource limits, switching to another
 * user, and forking into the background.
 *
 * Threads: call these functions before any other thread starts.
 *
 * Errors: printed on standard error, in memcached's wording where memcached has a message.
 */
#ifndef GB_CLI_DAEMON_H
#define GB_CLI_DAEMON_H

#include <stddef.h>
#include <sys/types.h>

/* Success, from the functions that otherwise return an exit code (sysexits.h). */
#define GB_DAEMON_CONTINUE (-1)

/* Raises the soft limit on open files to the hard limit. */
void gb_daemon_maximize_file_limit(void);

/* Raises the soft limit on open files to the hard limit. If that is below `wanted`, tries to raise
 * both limits to `wanted`, which needs privileges. Returns GB_DAEMON_CONTINUE, or EX_OSERR if the
 * limit stays below `needed`. */
int gb_daemon_raise_file_limit(unsigned wanted, unsigned needed);

/* Raises the size limit of core dumps as far as permitted. Returns GB_DAEMON_CONTINUE, or EX_OSERR
 * if core dumps remain disabled. */
int gb_daemon_allow_core(void);

struct gb_daemon_user {
    bool must_switch; /* false: the process is not root and keeps its user */
    uid_t uid;
    gid_t gid;
};

/* Looks up the user that the process will run as. A root process needs a `name`; any other process
 * ignores it. Returns GB_DAEMON_CONTINUE, EX_USAGE (root without a name) or EX_NOUSER. */
int gb_daemon_find_user(struct gb_daemon_user *user, const char *name);

/* Switches to `user` permanently. Returns GB_DAEMON_CONTINUE or EX_OSERR. */
int gb_daemon_switch_user(const struct gb_daemon_user *user);

/* Locks each page in RAM once it is touched, including those of later threads and buffers. Call
 * this after gb_daemon_start, whose fork would drop the locks, and before gb_daemon_switch_user,
 * which keeps them. If the limit on locked memory is too low, prints a warning and locks
 * nothing. */
void gb_daemon_lock_memory(void);

/* Forks the daemon. The child returns GB_DAEMON_CONTINUE and later passes *ready_fd to
 * gb_daemon_ready. The parent waits: it returns 0 once the child is ready, the child's exit code if
 * the child failed first, or EX_OSERR. */
int gb_daemon_start(int *ready_fd);

/* Signals the waiting parent that the daemon is ready, so that the parent exits. With `silent`,
 * first redirects standard input, output and error to /dev/null. */
void gb_daemon_ready(int ready_fd, bool silent);

#endif
