/*
 * The guard of a command: see guard.h.
 *
 * The command stays in the caller's process group, so that it can use the terminal.
 */
#include "cli/coordination/guard.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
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
#define KILL_DIVISOR 10   /* SIGKILL when this part of the TTL is left */
#define LEFTOVER_MS  2000 /* from SIGTERM to SIGKILL, for what the command leaves running */

enum { EXIT_NOT_RUNNABLE = 126, EXIT_NOT_FOUND = 127, EXIT_SIGNALLED = 128 };

enum phase {
    PHASE_RUNNING,
    PHASE_TIDYING,  /* the command has ended; what it left running has had SIGTERM */
    PHASE_ABORTING, /* the lock is running out; all have had SIGTERM */
};

struct duty {
    int orders_fd; /* -1: `goblin lock` is gone */
    int children_fd;
    int64_t ttl_ms;
    int64_t held_until_ms;
    int64_t kill_at_ms; /* at the latest, however long the lock is held */
    int64_t ended_ms;   /* when the command did */
    pid_t command;      /* 0: it has ended */
    enum phase phase;
    int code;
};

int64_t gb_guard_now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_BOOTTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int execute(char *const *command, uint64_t token, pid_t guard, const sigset_t *mask)
{
    char text[24];
    (void)snprintf(text, sizeof(text), "%" PRIu64, token);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 || getppid() != guard ||
        setenv("GOBLIN_FENCING_TOKEN", text, 1) < 0) {
        return (int)gb_print_error(GB_EXIT_FAULT, "lock: %s: could not be started", command[0]);
    }
    (void)signal(SIGPIPE, SIG_DFL);
    (void)sigprocmask(SIG_SETMASK, mask, NULL);
    (void)execvp(command[0], command);
    int fault = errno;
    (void)gb_print_error(GB_EXIT_FAULT, "lock: %s: %s", command[0], strerror(fault));
    return fault == ENOENT ? EXIT_NOT_FOUND : EXIT_NOT_RUNNABLE;
}

static void take_orders(struct duty *duty)
{
    struct gb_guard_order order;
    while (duty->orders_fd >= 0) {
        ssize_t len = recv(duty->orders_fd, &order, sizeof(order), MSG_DONTWAIT);
        if (len < 0 && errno == EAGAIN) {
            return;
        }
        if (len != (ssize_t)sizeof(order)) {
            duty->orders_fd = -1;
            duty->held_until_ms = 0;
            return;
        }
        duty->held_until_ms = order.held_until_ms;
        if (order.signal != 0 && duty->command != 0) {
            (void)kill(duty->command, (int)order.signal);
        }
    }
}

/* Returns whether any child is left. */
static bool reap(struct duty *duty)
{
    struct signalfd_siginfo info;
    while (read(duty->children_fd, &info, sizeof(info)) > 0) {
    }
    for (;;) {
        int status = 0;
        pid_t pid = waitpid(-1, &status, WNOHANG);
        if (pid <= 0) {
            return pid == 0;
        }
        if (pid == duty->command) {
            duty->command = 0;
            duty->ended_ms = gb_guard_now_ms();
            duty->code =
                WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNALLED + WTERMSIG(status);
        }
    }
}

static void enforce(struct duty *duty)
{
    int64_t now_ms = gb_guard_now_ms();
    int64_t left_ms = duty->held_until_ms - now_ms;
    if (duty->phase == PHASE_RUNNING && duty->command == 0) {
        duty->phase = PHASE_TIDYING;
        duty->kill_at_ms = now_ms + LEFTOVER_MS;
        gb_descendants_signal(SIGTERM);
    } else if (duty->phase == PHASE_RUNNING && left_ms <= duty->ttl_ms / GB_GUARD_TERM_DIVISOR) {
        duty->phase = PHASE_ABORTING;
        duty->kill_at_ms = duty->held_until_ms - duty->ttl_ms / KILL_DIVISOR;
        gb_descendants_signal(now_ms < duty->kill_at_ms ? SIGTERM : SIGKILL);
    } else if (now_ms >= duty->kill_at_ms || left_ms <= duty->ttl_ms / KILL_DIVISOR) {
        gb_descendants_signal(SIGKILL);
    }
}

static int supervise(struct duty *duty)
{
    while (reap(duty)) {
        take_orders(duty);
        enforce(duty);
        struct pollfd fds[] = {{.fd = duty->orders_fd, .events = POLLIN},
                               {.fd = duty->children_fd, .events = POLLIN}};
        (void)poll(fds, 2, TICK_MS);
    }
    const struct gb_guard_report report = {
        .outcome = duty->phase == PHASE_ABORTING ? GB_GUARD_ABORTED : GB_GUARD_ENDED,
        .ended_ms = duty->ended_ms,
    };
    (void)send(duty->orders_fd, &report, sizeof(report), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (report.outcome == GB_GUARD_ENDED) {
        return duty->code;
    }
    /* Only now, because a write to standard error can block. */
    if (duty->orders_fd < 0) {
        return (int)gb_print_error(GB_EXIT_FAULT,
                                   "lock: the command was ended: goblin lock was killed");
    }
    return GB_EXIT_FAULT; /* `goblin lock` knows why */
}

static int run(int orders_fd, char *const *command, int64_t ttl_ms)
{
    struct goblin_error error;
    struct gb_guard_order first;
    sigset_t signals;
    sigset_t before;
    (void)sigfillset(&signals);
    (void)sigprocmask(SIG_SETMASK, &signals, &before);
    if (recv(orders_fd, &first, sizeof(first), 0) != (ssize_t)sizeof(first)) {
        return GB_EXIT_OK;
    }
    if (gb_descendants_adopt(&error) < 0) {
        return (int)gb_print_error(GB_EXIT_FAULT, "lock: %s", error.text);
    }
    if (first.held_until_ms - gb_guard_now_ms() <= ttl_ms / GB_GUARD_TERM_DIVISOR) {
        return (int)gb_print_error(GB_EXIT_FAULT,
                                   "lock: too little of --ttl is left to run the command");
    }
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGCHLD);
    struct duty duty = {.orders_fd = orders_fd,
                        .children_fd = signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC),
                        .ttl_ms = ttl_ms,
                        .held_until_ms = first.held_until_ms,
                        .kill_at_ms = INT64_MAX};
    pid_t self = getpid();
    duty.command = duty.children_fd < 0 ? -1 : fork();
    if (duty.command < 0) {
        return (int)gb_print_error(GB_EXIT_FAULT, "lock: %s: %s", command[0], strerror(errno));
    }
    return duty.command == 0 ? execute(command, first.token, self, &before) : supervise(&duty);
}

int gb_guard_start(struct gb_guard *guard, char *const *command, int64_t ttl_ms)
{
    int fds[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) < 0) {
        return -errno;
    }
    (void)signal(SIGCHLD, SIG_DFL); /* ignored, it would discard exit codes */
    *guard = (struct gb_guard){.pid = fork(), .fd = fds[0]};
    int result = guard->pid < 0 ? -errno : 0;
    if (guard->pid <= 0) {
        (void)close(fds[0]);
    }
    if (guard->pid == 0) {
        _exit(run(fds[1], command, ttl_ms));
    }
    (void)close(fds[1]);
    return result;
}

void gb_guard_send(const struct gb_guard *guard, const struct gb_guard_order *order)
{
    (void)send(guard->fd, order, sizeof(*order), MSG_DONTWAIT | MSG_NOSIGNAL);
}

struct gb_guard_report gb_guard_collect(const struct gb_guard *guard)
{
    struct gb_guard_report report = {.outcome = GB_GUARD_NOT_STARTED};
    /* Orders that the guard has left unread give one ECONNRESET, ahead of the report. */
    while (recv(guard->fd, &report, sizeof(report), MSG_DONTWAIT) < 0 && errno == ECONNRESET) {
    }
    (void)close(guard->fd);
    return report;
}

void gb_guard_dismiss(const struct gb_guard *guard)
{
    (void)close(guard->fd);
    (void)waitpid(guard->pid, NULL, 0);
}
