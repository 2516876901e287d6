/*
 * The guard process of `goblin lock` (see guard.h).
 *
 * Problem: the command must not outlive the lock, but `goblin lock`, which renews the lock, can be
 * stopped or killed at any time.
 *
 * Method: `goblin lock` repeatedly sends the time until which the lock is held. The guard signals
 * all its descendants as that deadline approaches: SIGTERM when a quarter of the TTL is left, and
 * SIGKILL when a tenth is left. A closed socket counts as an expired lock.
 *
 * Invariants: only an update can extend the deadline. The guard blocks all signals, and exits only
 * when it has no children left. The command stays in the caller's process group, so that it can use
 * the terminal.
 */
#include "cli/coordination/guard.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "cli/coordination/descendants.h"
#include "cli/util/diagnostics.h"

#define TICK_MS      25
#define KILL_DIVISOR 10   /* SIGKILL is sent when 1/10 of the TTL is left */
#define LEFTOVER_MS  2000 /* from SIGTERM to SIGKILL, for processes that outlive the command */

enum { EXIT_NOT_RUNNABLE = 126, EXIT_NOT_FOUND = 127, EXIT_SIGNALLED = 128 };

enum guard_phase {
    PHASE_RUNNING,
    PHASE_CLEANUP,  /* the command has ended; its remaining processes were sent SIGTERM */
    PHASE_ABORTING, /* the lock is about to expire; all processes were signalled */
};

/* The state of the guard process. */
struct guard_state {
    int updates_fd;  /* the socket to `goblin lock`; -1: that process has ended */
    int children_fd; /* a signalfd for SIGCHLD */
    int64_t ttl_ms;
    int64_t held_until_ms;
    int64_t kill_at_ms; /* send SIGKILL at this time, even if the lock is held for longer */
    int64_t ended_ms;   /* when the command ended */
    pid_t command;      /* 0: the command has ended */
    enum guard_phase phase;
    int code; /* the command's exit code, or 128 plus its signal */
};

int64_t gb_guard_now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* Executes the command in the guard's child, with the signal mask `mask`. The child is killed if
 * the guard dies. Returns only on failure, with an exit code. */
static int exec_command(char *const *command, uint64_t token, pid_t guard, const sigset_t *mask)
{
    char text[24];
    (void)snprintf(text, sizeof(text), "%" PRIu64, token);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != guard ||
        setenv("GOBLIN_FENCING_TOKEN", text, 1) < 0) {
        return (int)gb_print_error(GB_EXIT_ERROR, "lock: %s: could not be started", command[0]);
    }
    (void)signal(SIGPIPE, SIG_DFL);
    (void)sigprocmask(SIG_SETMASK, mask, NULL);
    (void)execvp(command[0], command);
    int saved_errno = errno;
    (void)gb_print_error(GB_EXIT_ERROR, "lock: %s: %s", command[0], strerror(saved_errno));
    return saved_errno == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_RUNNABLE;
}

/* Applies all pending updates, without blocking. If `goblin lock` has ended, treats the lock as
 * expired. */
static void receive_updates(struct guard_state *state)
{
    struct gb_guard_update update;
    while (state->updates_fd >= 0) {
        ssize_t len = recv(state->updates_fd, &update, sizeof(update), MSG_DONTWAIT);
        if (len < 0 && errno == EAGAIN) {
            return;
        }
        if (len != (ssize_t)sizeof(update)) {
            state->updates_fd = -1;
            state->held_until_ms = 0;
            return;
        }
        state->held_until_ms = update.held_until_ms;
        if (update.signal != 0 && state->command != 0) {
            (void)kill(state->command, (int)update.signal);
        }
    }
}

/* Reaps the children that have exited, and records the command's result. Returns whether any child
 * is left. */
static bool reap_children(struct guard_state *state)
{
    struct signalfd_siginfo info;
    while (read(state->children_fd, &info, sizeof(info)) > 0) {
    }
    for (;;) {
        int status = 0;
        pid_t pid = waitpid(-1, &status, WNOHANG);
        if (pid <= 0) {
            return pid == 0;
        }
        if (pid == state->command) {
            state->command = 0;
            state->ended_ms = gb_guard_now_ms();
            state->code =
                WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNALLED + WTERMSIG(status);
        }
    }
}

/* Advances the phase, and signals the descendants if the command has ended or the lock is about to
 * expire. Once SIGKILL is due it is sent at every call, to catch new processes. */
static void enforce_deadline(struct guard_state *state)
{
    int64_t now_ms = gb_guard_now_ms();
    int64_t left_ms = state->held_until_ms - now_ms;
    if (state->phase == PHASE_RUNNING && state->command == 0) {
        state->phase = PHASE_CLEANUP;
        state->kill_at_ms = now_ms + LEFTOVER_MS;
        gb_descendants_signal(SIGTERM);
    } else if (state->phase == PHASE_RUNNING && left_ms <= state->ttl_ms / GB_GUARD_TERM_DIVISOR) {
        state->phase = PHASE_ABORTING;
        state->kill_at_ms = state->held_until_ms - state->ttl_ms / KILL_DIVISOR;
        gb_descendants_signal(now_ms < state->kill_at_ms ? SIGTERM : SIGKILL);
    } else if (now_ms >= state->kill_at_ms || left_ms <= state->ttl_ms / KILL_DIVISOR) {
        gb_descendants_signal(SIGKILL);
    }
}

/* Enforces the deadline until no child is left, then sends the report. Returns the guard's exit
 * code. */
static int supervise(struct guard_state *state)
{
    while (reap_children(state)) {
        receive_updates(state);
        enforce_deadline(state);
        struct pollfd fds[] = {{.fd = state->updates_fd, .events = POLLIN},
                               {.fd = state->children_fd, .events = POLLIN}};
        (void)poll(fds, 2, TICK_MS);
    }
    const struct gb_guard_report report = {
        .outcome = state->phase == PHASE_ABORTING ? GB_GUARD_ABORTED : GB_GUARD_ENDED,
        .ended_ms = state->ended_ms,
    };
    (void)send(state->updates_fd, &report, sizeof(report), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (report.outcome == GB_GUARD_ENDED) {
        return state->code;
    }
    /* Print only after the processes have ended, because a write to standard error can block. */
    if (state->updates_fd < 0) {
        return (int)gb_print_error(GB_EXIT_ERROR,
                                   "lock: the command was ended: goblin lock was killed");
    }
    return GB_EXIT_ERROR; /* `goblin lock` prints the reason */
}

/* Runs the guard: waits for the first update, forks the command and supervises it. Returns the exit
 * code, in the guard and also in a child that failed to execute the command. */
static int run_guard(int updates_fd, char *const *command, int64_t ttl_ms)
{
    struct goblin_error error;
    struct gb_guard_update first;
    sigset_t signals;
    sigset_t before;
    (void)sigfillset(&signals);
    (void)sigprocmask(SIG_SETMASK, &signals, &before);
    /* The socket closes without an update if `goblin lock` does not acquire the lock. */
    if (recv(updates_fd, &first, sizeof(first), 0) != (ssize_t)sizeof(first)) {
        return GB_EXIT_OK;
    }
    if (gb_descendants_adopt(&error) < 0) {
        return (int)gb_print_error(GB_EXIT_ERROR, "lock: %s", error.text);
    }
    if (first.held_until_ms - gb_guard_now_ms() <= ttl_ms / GB_GUARD_TERM_DIVISOR) {
        return (int)gb_print_error(GB_EXIT_ERROR,
                                   "lock: too little of --ttl is left to run the command");
    }
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGCHLD);
    struct guard_state state = {.updates_fd = updates_fd,
                                .children_fd = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC),
                                .ttl_ms = ttl_ms,
                                .held_until_ms = first.held_until_ms,
                                .kill_at_ms = INT64_MAX};
    pid_t self = getpid();
    if (state.children_fd < 0) {
        state.command = -1;
    } else {
        state.command = fork();
    }
    if (state.command < 0) {
        return (int)gb_print_error(GB_EXIT_ERROR, "lock: %s: %s", command[0], strerror(errno));
    }
    if (state.command == 0) {
        return exec_command(command, first.token, self, &before);
    }
    return supervise(&state);
}

int gb_guard_start(struct gb_guard *guard, char *const *command, int64_t ttl_ms)
{
    int fds[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) < 0) {
        return -errno;
    }
    (void)signal(SIGCHLD, SIG_DFL); /* an ignored SIGCHLD would discard exit codes */
    *guard = (struct gb_guard){.pid = fork(), .fd = fds[0]};
    int result = guard->pid < 0 ? -errno : 0;
    if (guard->pid <= 0) {
        (void)close(fds[0]);
    }
    if (guard->pid == 0) {
        _exit(run_guard(fds[1], command, ttl_ms));
    }
    (void)close(fds[1]);
    return result;
}

void gb_guard_send(const struct gb_guard *guard, const struct gb_guard_update *update)
{
    (void)send(guard->fd, update, sizeof(*update), MSG_DONTWAIT | MSG_NOSIGNAL);
}

struct gb_guard_report gb_guard_read_report(const struct gb_guard *guard)
{
    struct gb_guard_report report = {.outcome = GB_GUARD_NOT_STARTED};
    /* If the guard left updates unread, recv fails once with ECONNRESET before it returns the
     * report. */
    while (recv(guard->fd, &report, sizeof(report), MSG_DONTWAIT) < 0 && errno == ECONNRESET) {
    }
    (void)close(guard->fd);
    return report;
}

void gb_guard_cancel(const struct gb_guard *guard)
{
    (void)close(guard->fd);
    (void)waitpid(guard->pid, NULL, 0);
}
