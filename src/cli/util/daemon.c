/* Resource limits, dropping root privileges and forking into the background; see daemon.h. */
#include "cli/util/daemon.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <sysexits.h>
#include <unistd.h>

void gb_daemon_maximize_file_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) == 0) {
        limit.rlim_cur = limit.rlim_max;
        (void)setrlimit(RLIMIT_NOFILE, &limit); /* the server adapts to whatever results */
    }
}

int gb_daemon_raise_file_limit(unsigned wanted, unsigned needed)
{
    struct rlimit limit;
    gb_daemon_maximize_file_limit();
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        (void)fprintf(stderr, "failed to getrlimit number of files\n");
        return EX_OSERR;
    }
    const struct rlimit raised = {.rlim_cur = wanted, .rlim_max = wanted};
    if (limit.rlim_cur < wanted && setrlimit(RLIMIT_NOFILE, &raised) != 0 &&
        limit.rlim_cur < needed) {
        (void)fprintf(stderr, "failed to set rlimit for open files. Try starting as root or "
                              "requesting smaller maxconns value.\n");
        return EX_OSERR;
    }
    return GB_DAEMON_CONTINUE;
}

int gb_daemon_allow_core(void)
{
    struct rlimit limit;
    const struct rlimit unlimited = {.rlim_cur = RLIM_INFINITY, .rlim_max = RLIM_INFINITY};
    if (setrlimit(RLIMIT_CORE, &unlimited) == 0) {
        return GB_DAEMON_CONTINUE;
    }
    bool allowed = getrlimit(RLIMIT_CORE, &limit) == 0;
    limit.rlim_cur = limit.rlim_max;
    if (!allowed || setrlimit(RLIMIT_CORE, &limit) != 0 || limit.rlim_cur == 0) {
        (void)fprintf(stderr, "failed to ensure corefile creation\n");
        return EX_OSERR;
    }
    return GB_DAEMON_CONTINUE;
}

/* ---- switching the user --------------------------------------------------------------------- */

int gb_daemon_find_user(struct gb_daemon_user *user, const char *name)
{
    *user = (struct gb_daemon_user){.uid = geteuid(), .gid = getegid()};
    if (getuid() != 0 && geteuid() != 0) {
        return GB_DAEMON_CONTINUE;
    }
    if (name == NULL || name[0] == '\0') {
        (void)fprintf(stderr, "can't run as root without the -u switch\n");
        return EX_USAGE;
    }
    const struct passwd *entry = getpwnam(name);
    if (entry == NULL) {
        (void)fprintf(stderr, "can't find the user %s to switch to\n", name);
        return EX_NOUSER;
    }
    *user =
        (struct gb_daemon_user){.must_switch = true, .uid = entry->pw_uid, .gid = entry->pw_gid};
    return GB_DAEMON_CONTINUE;
}

int gb_daemon_switch_user(const struct gb_daemon_user *user)
{
    if (!user->must_switch) {
        return GB_DAEMON_CONTINUE;
    }
    /* Root in a container may lack the permission to drop groups. Continue then, as memcached
     * does. */
    int err = setgroups(0, NULL) == 0 ? 0 : errno;
    if (err == EPERM) {
        (void)fprintf(stderr, "supplementary groups are kept: %s\n", strerror(err));
    }
    if ((err != 0 && err != EPERM) || setgid(user->gid) != 0 || setuid(user->uid) != 0) {
        (void)fprintf(stderr, "failed to assume identity of user %u: %s\n", (unsigned)user->uid,
                      strerror(errno));
        return EX_OSERR;
    }
    return GB_DAEMON_CONTINUE;
}

/* ---- locking memory ------------------------------------------------------------------------- */

void gb_daemon_lock_memory(void)
{
    const struct rlimit unlimited = {.rlim_cur = RLIM_INFINITY, .rlim_max = RLIM_INFINITY};
    struct rlimit limit = {};
    (void)setrlimit(RLIMIT_MEMLOCK, &unlimited); /* root may; the result is checked below */
    /* With a finite limit, locking would be useless and would make later mappings fail. */
    if (getrlimit(RLIMIT_MEMLOCK, &limit) != 0 || limit.rlim_cur != RLIM_INFINITY) {
        errno = EPERM;
    } else if (mlockall(MCL_CURRENT | MCL_FUTURE | MCL_ONFAULT) == 0) {
        return;
    }
    (void)fprintf(stderr, "warning: -k invalid, mlockall() failed: %s\n", strerror(errno));
}

/* ---- forking into the background ------------------------------------------------------------ */

/* Waits for the byte that gb_daemon_ready writes to the pipe `fd`, and returns 0. End of file means
 * that the child exited before it was ready: returns its exit code if nonzero, else EX_OSERR. */
static int wait_for_child(pid_t child, int fd)
{
    char byte;
    ssize_t n;
    do {
        n = read(fd, &byte, 1);
    } while (n < 0 && errno == EINTR);
    (void)close(fd);
    if (n == 1) {
        return 0;
    }
    int status;
    while (waitpid(child, &status, 0) < 0) {
        if (errno != EINTR) {
            return EX_OSERR;
        }
    }
    return WIFEXITED(status) && WEXITSTATUS(status) != 0 ? WEXITSTATUS(status) : EX_OSERR;
}

int gb_daemon_start(int *ready_fd)
{
    int fds[2];
    if (fflush(NULL) != 0 || pipe2(fds, O_CLOEXEC) != 0) {
        (void)fprintf(stderr, "failed to daemon() in order to daemonize: %s\n", strerror(errno));
        return EX_OSERR;
    }
    pid_t child = fork();
    if (child < 0) {
        (void)fprintf(stderr, "failed to daemon() in order to daemonize: %s\n", strerror(errno));
        (void)close(fds[0]);
        (void)close(fds[1]);
        return EX_OSERR;
    }
    if (child > 0) {
        (void)close(fds[1]);
        return wait_for_child(child, fds[0]);
    }
    (void)close(fds[0]);
    (void)setsid(); /* cannot fail: a new child is never a process group leader */
    *ready_fd = fds[1];
    return GB_DAEMON_CONTINUE;
}

void gb_daemon_ready(int ready_fd, bool silent)
{
    int null = -1;
    if (silent) {
        null = open("/dev/null", O_RDWR | O_CLOEXEC);
    }
    if (null >= 0) {
        (void)dup2(null, STDIN_FILENO);
        (void)dup2(null, STDOUT_FILENO);
        (void)dup2(null, STDERR_FILENO);
        (void)close(null);
    }
    if (write(ready_fd, "", 1) != 1) {
        (void)fprintf(stderr, "the process that started the daemon has exited\n");
    }
    (void)close(ready_fd);
}
