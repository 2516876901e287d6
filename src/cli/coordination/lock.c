/*
 * `goblin lock`: runs a command while holding a lock in the cluster.
 *
 * This process acquires the lock, which a thread of the client library then renews. The command
 * runs under a guard process (guard.h). This process sends the guard the lock's current deadline
 * and any signals to forward, and releases the lock when the guard exits.
 */
#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/macros.h"
#include "cli/access/verbs.h"
#include "cli/coordination/connect.h"
#include "cli/coordination/guard.h"
#include "cli/coordination/process_one.h"

#define UNWATCHED_PAUSE_NS 200000000

#define TTL_MAX_MS   (24 * 3600 * 1000)
#define WAIT_FOREVER (-1)
#define TICK_MS      50 /* the interval between updates to the guard */
#define NOTICE_MS    50 /* time for a connected holder to learn that its lock was broken */

struct lock_settings {
    struct gb_connect_settings connect; /* must be first, for GB_CONNECT_OPTIONS */
    int64_t ttl_ms;
    int64_t wait_ms;
};

static const struct gb_option lock_options[] = {
    GB_OPTION_LIMITED(DURATION, "ttl", lock_settings, ttl_ms, 1000, TTL_MAX_MS, "TIME",
                      "how long the lock outlives a dead holder (default: 20s)"),
    GB_OPTION_ROW(DURATION, "wait", lock_settings, wait_ms, "TIME",
                  "give up after TIME; 0 tries once (default: no limit)"),
    GB_CONNECT_OPTIONS,
    {},
};

static void set_defaults(void *arg)
{
    struct lock_settings *settings = arg;
    settings->ttl_ms = 20000;
    settings->wait_ms = WAIT_FOREVER;
}

/* ---- waiting ------------------------------------------------------------------------------- */

/* Stores the key's latest state for await_change. */
static void on_event(void *arg, const struct goblin_client_event *event)
{
    int *state = arg;
    *state = event->status == GOBLIN_OK ? GOBLIN_EXISTS : event->status;
}

/* Waits until the key's state differs from `state`, and returns the new state: GOBLIN_EXISTS,
 * GOBLIN_MISS or an error. At `until_ms` it returns `state` itself, unless the cluster is not
 * responding. Each call uses a new watch, because an older watch would not report a holder that
 * acquired and released the lock during a failover. */
static int await_change(struct goblin_client *client, struct goblin_slice key, int state,
                        int64_t until_ms)
{
    struct goblin_client_watch *watch = NULL;
    int latest = state;
    int result = goblin_client_watch(&watch, client, &key, 1, on_event, &latest);
    int64_t left_ms = until_ms - gb_guard_now_ms();
    struct gb_connect_outage outage = {.since_ms = 0};
    while (result >= 0 && latest == state && left_ms > 0) {
        gb_connect_report_outage(&outage, watch, "lock");
        (void)goblin_client_poll(client, (int)gb_min((uint64_t)left_ms, 1000));
        left_ms = until_ms - gb_guard_now_ms();
    }
    /* Without a connection, a lock that was taken may be free by now. If the watch may only have
     * had too little time, report the key as missing, so that one more attempt decides. */
    if (result >= 0 && state == GOBLIN_EXISTS && latest == state &&
        !goblin_client_watch_is_connected(watch)) {
        latest = outage.reported ? GOBLIN_CLIENT_EUNAVAILABLE : GOBLIN_MISS;
    }
    goblin_client_unwatch(watch);
    /* A node that admits no more watches still takes writes, so try again after a pause. */
    if (latest == -ENOSPC) {
        (void)nanosleep(&(struct timespec){.tv_nsec = UNWATCHED_PAUSE_NS}, NULL);
        latest = GOBLIN_MISS;
    }
    return result < 0 ? result : latest;
}

/* Returns whether an attempt to lock that failed with `status` may succeed later. */
static bool should_retry(int status)
{
    return status == GOBLIN_EXISTS || status == GOBLIN_CLIENT_EUNAVAILABLE ||
           status == GOBLIN_CLIENT_EUNKNOWN;
}

/* Acquires the lock, retrying until --wait has passed since `start_ms`. Prints any error, and
 * returns the exit code. */
static enum gb_exit acquire_lock(struct goblin_client_lock **lock, struct goblin_client *client,
                                 struct goblin_slice key, const struct lock_settings *settings,
                                 int64_t start_ms)
{
    int64_t until_ms = settings->wait_ms == WAIT_FOREVER || settings->wait_ms > INT64_MAX - start_ms
                           ? INT64_MAX
                           : start_ms + settings->wait_ms;
    uint32_t ttl_s = (uint32_t)(settings->ttl_ms / 1000);
    int result = goblin_client_lock(lock, client, key, ttl_s, 0);
    while (should_retry(result) && gb_guard_now_ms() < until_ms) {
        /* Try again at any change of state, even to GOBLIN_EXISTS: after an attempt that got no
         * response, an existing key may be this client's own lock. */
        int state = await_change(client, key, result, until_ms);
        if (state != result) {
            if (state < 0) {
                result = state;
            } else {
                result = goblin_client_lock(lock, client, key, ttl_s, 0);
            }
        }
    }
    if (result == GOBLIN_EXISTS) {
        char text[GB_TEXT_KEY];
        return gb_print_error(GB_EXIT_MISS, "lock: '%s' is taken, and --wait has run out",
                              gb_text_format_key(text, key, false));
    }
    if (result < 0) {
        return gb_connect_print_error(client, "lock", result);
    }
    return GB_EXIT_OK;
}

/* ---- holding ------------------------------------------------------------------------------- */

/* The observations of hold_lock, up to the guard's exit. */
struct hold_result {
    int status;            /* the guard's status from waitpid */
    int terminal_signal;   /* the last signal from a terminal key (Ctrl-C, Ctrl-\), or 0 */
    int64_t held_at_ms;    /* when the lock was last seen to be held */
    int64_t held_until_ms; /* the lock's deadline as of held_at_ms */
    struct gb_guard_report report;
};

/* Waits up to `wait_ms`, less than a second, for a signal. Returns the signal to forward to the
 * command, or 0. Signals from terminal keys are only recorded, because the terminal sends them to
 * the command too. */
static int await_signal(const sigset_t *signals, long wait_ms, struct hold_result *hold)
{
    siginfo_t info;
    int number = sigtimedwait(signals, &info, &(struct timespec){.tv_nsec = wait_ms * 1000000L});
    if (number < 0 || number == SIGCHLD) {
        return 0;
    }
    if ((number == SIGINT || number == SIGQUIT) && info.si_code == SI_KERNEL) {
        hold->terminal_signal = number;
        return 0;
    }
    return number;
}

/* Returns whether the guard has exited, and if so sets *status. Also reaps the orphans that this
 * process inherits when it runs as process 1. */
static bool guard_has_exited(const struct gb_guard *guard, int *status)
{
    pid_t pid = 0;
    do {
        pid = waitpid(-1, status, WNOHANG);
    } while (pid > 0 && pid != guard->pid);
    return pid != 0;
}

/* Sends the guard an update every TICK_MS, and after each signal, until the guard exits. */
static struct hold_result hold_lock(struct goblin_client_lock *lock, const struct gb_guard *guard)
{
    static const int awaited[] = {SIGCHLD, SIGHUP,  SIGINT,  SIGQUIT,
                                  SIGTERM, SIGUSR1, SIGUSR2, SIGALRM};
    struct gb_guard_update update = {.token = goblin_client_lock_token(lock)};
    sigset_t signals;
    struct hold_result hold = {.status = 0};
    (void)sigemptyset(&signals);
    for (size_t i = 0; i < GB_ARRAY_LEN(awaited); i++) {
        (void)sigaddset(&signals, awaited[i]);
    }
    (void)pthread_sigmask(SIG_BLOCK, &signals, NULL);
    while (!guard_has_exited(guard, &hold.status)) {
        /* Read the clock before the remaining time, so that a pause between the two cannot extend
         * the deadline. */
        int64_t now_ms = gb_guard_now_ms();
        update.held_until_ms = now_ms + (int64_t)goblin_client_lock_left_ms(lock);
        if (update.held_until_ms > now_ms) {
            hold.held_at_ms = now_ms;
            hold.held_until_ms = update.held_until_ms;
        }
        gb_guard_send(guard, &update);
        update.signal = await_signal(&signals, TICK_MS, &hold);
    }
    /* A Ctrl-C that ended the command is still pending if the guard was faster. */
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGINT);
    (void)await_signal(&signals, 0, &hold);
    hold.report = gb_guard_read_report(guard);
    return hold;
}

/* ---- releasing ----------------------------------------------------------------------------- */

/* Returns whether the command is known to have ended while the lock was held. Used if the lock
 * could not be released. `missing` means that its key is known to be gone or to belong to another
 * holder. */
static bool ended_under_lock(const struct hold_result *hold, bool missing)
{
    int64_t ended_ms = hold->report.ended_ms;
    /* A key that is missing before it could expire was deleted or replaced. The command must then
     * have ended at least NOTICE_MS before the lock was last seen to be held. */
    bool broken = missing && gb_guard_now_ms() < hold->held_until_ms;
    return broken ? ended_ms + NOTICE_MS <= hold->held_at_ms : ended_ms < hold->held_until_ms;
}

/* Releases the lock and returns the exit code. That is the command's `code`, except that success
 * becomes GB_EXIT_ERROR if the lock may have been lost while the command ran. */
static enum gb_exit release_lock(struct goblin_client_lock *lock, const struct hold_result *hold,
                                 enum gb_exit code)
{
    /* Evaluate this before the unlock as well: the unlock may block until after the deadline, when
     * a broken lock looks like an expired one. */
    bool missing = goblin_client_lock_status(lock, NULL) == GOBLIN_MISS;
    bool under_lock = ended_under_lock(hold, missing);
    int result = goblin_client_unlock(lock);
    if (result == GOBLIN_OK) {
        return code;
    }
    missing = missing || result == GOBLIN_MISS;
    if (!under_lock || !ended_under_lock(hold, missing)) {
        return gb_print_error(code == GB_EXIT_OK ? GB_EXIT_ERROR : code,
                              "lock: the lock was lost before it was released");
    }
    if (missing) {
        return gb_print_error(code, "warning: the lock was lost after the command had ended");
    }
    return gb_print_error(code, "warning: the lock stays until it expires: %s",
                          goblin_client_strerror(result));
}

static void print_abort_reason(struct goblin_client_lock *lock)
{
    struct goblin_error cause;
    int status = goblin_client_lock_status(lock, &cause);
    const char *remedy = status == -EACCES ? "; the token of --token-file is no longer valid" : "";
    (void)gb_print_error(GB_EXIT_ERROR, "lock: the command was ended: %s%s%s",
                         status < 0 ? "the lock could not be renewed: " : "",
                         status == GOBLIN_OK ? "the lock could not be renewed in time" : cause.text,
                         remedy);
}

/* Terminates this process with SIGINT. After Ctrl-C, a shell aborts its script only if the program
 * was killed by the signal. */
static void die_of_interrupt(void)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGINT);
    (void)signal(SIGINT, SIG_DFL);
    (void)pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    (void)raise(SIGINT);
}

/* Runs the command under the acquired lock, releases the lock, and returns the exit code. Exits
 * without releasing the lock if the guard was killed or renewals are failing. */
static enum gb_exit run_locked(struct goblin_client_lock *lock, const struct gb_guard *guard,
                               int64_t ttl_ms)
{
    const struct hold_result hold = hold_lock(lock, guard);
    if (!WIFEXITED(hold.status)) {
        /* The command died with the guard, but its children may still be running. Do not release
         * the lock; let it expire. */
        _exit((int)gb_print_error(GB_EXIT_ERROR, "lock: the command's guard process was killed"));
    }
    enum gb_exit code = (enum gb_exit)WEXITSTATUS(hold.status);
    if (hold.report.outcome == GB_GUARD_ABORTED) {
        print_abort_reason(lock);
    }
    if (hold.report.outcome != GB_GUARD_ENDED &&
        (int64_t)goblin_client_lock_left_ms(lock) <= ttl_ms / GB_GUARD_TERM_DIVISOR) {
        _exit((int)code); /* renewals are failing, so a release would only time out */
    }
    code = release_lock(lock, &hold, code);
    if (hold.terminal_signal == SIGINT && (int)code == 128 + SIGINT) {
        die_of_interrupt();
    }
    return code;
}

static enum gb_exit run_lock(const struct gb_verb_call *call)
{
    const struct lock_settings *settings = call->settings;
    unsigned char storage[GOBLIN_KEY_MAX];
    struct goblin_slice key;
    struct goblin_error error;
    if (gb_text_parse_key(call->operands[0], false, storage, &key, &error) < 0) {
        return gb_print_error(GB_EXIT_USAGE, "lock: %s", error.text);
    }
    if (settings->ttl_ms % 1000 != 0) {
        return gb_print_error(GB_EXIT_USAGE, "lock: --ttl must be a whole number of seconds");
    }
    gb_process_one_prepare();
    /* Fork the guard now, before the client starts any thread. */
    struct gb_guard guard;
    int result = gb_guard_start(&guard, call->operands + 1, settings->ttl_ms);
    if (result < 0) {
        return gb_print_error(GB_EXIT_ERROR, "lock: cannot start a process: %s", strerror(-result));
    }
    /* Limit each attempt, so that a renewal can move from an unresponsive node to another before
     * the guard terminates the command. */
    uint32_t attempt_ms = (uint32_t)gb_min(2000, gb_max(500, (uint64_t)settings->ttl_ms / 6));
    struct goblin_client *client = NULL;
    struct goblin_client_lock *lock = NULL;
    int64_t start_ms = gb_guard_now_ms();
    enum gb_exit code =
        gb_connect_open(&client, "lock", &settings->connect, attempt_ms, settings->wait_ms);
    if (code == GB_EXIT_OK) {
        code = acquire_lock(&lock, client, key, settings, start_ms);
    }
    /* The lock has its own connection, and outlives the client. */
    goblin_client_close(client);
    if (code != GB_EXIT_OK) {
        gb_guard_cancel(&guard);
        return code;
    }
    return run_locked(lock, &guard, settings->ttl_ms);
}

const struct gb_verb gb_verbs_lock = {
    .name = "lock",
    .operands = "--server ADDRESS NAME -- COMMAND...",
    .summary = "Runs a command while it holds a lock in a cluster",
    .details = "Options go before the --. The command gets GOBLIN_FENCING_TOKEN, which rises from\n"
               "holder to holder. Signals and the exit code are passed on. If the lock is broken\n"
               "or cannot be renewed, the command and its children are ended, and the exit code\n"
               "is 3. It is 1 if --wait runs out.",
    .options = lock_options,
    .settings_bytes = sizeof(struct lock_settings),
    .set_defaults = set_defaults,
    .operands_min = 2,
    .operands_max = -1,
    .run = run_lock,
};
