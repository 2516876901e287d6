/*
 * The life of a process: signals, systemd, the words at the start.
 *
 * Signals are blocked in every thread and taken by the main one, which does nothing else but ask
 * the loops, for the watchdog, whether they still turn. A node's disk must answer as well.
 */
#include <errno.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include <systemd/sd-daemon.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/units.h"
#include <goblin/stats.h>

#include "base/explain.h"
#include "server/backend/replicated.h"
#include "server/server_internal.h"
#include "server/util/patience.h"

#define WAIT_MOST_MS  1000
#define MANY          1024u /* connections, whose memory is worth giving back */
#define DRAIN_STEP_MS 5

/* A loop's sign of life. */
struct pulse {
    struct gb_post post;
    _Atomic bool came;
};

struct process {
    struct gb_server *server;
    sigset_t signals;
    struct pulse *pulses;           /* one per loop */
    int64_t wait_ms;                /* between two looks */
    struct timespec config_changed; /* of options.config_file, at the start */
    bool watched;
    unsigned peak; /* of connections, since memory was given back to the system */
};

/* ---- words --------------------------------------------------------------------------------- */

static void print_example(const struct gb_listener *listener)
{
    const char *colon = strrchr(listener->address, ':');
    for (const char *at = listener->protocol->example; *at != '\0';) {
        if (strncmp(at, "ADDRESS", 7) == 0) {
            (void)fputs(listener->address, stdout);
            at += 7;
        } else if (strncmp(at, "HOST", 4) == 0) {
            size_t len = colon == NULL ? 0 : (size_t)(colon - listener->address);
            bool bracketed = listener->address[0] == '[';
            (void)printf("%.*s", (int)(bracketed ? len - 2 : len),
                         listener->address + (bracketed ? 1 : 0));
            at += 4;
        } else if (strncmp(at, "PORT", 4) == 0) {
            (void)fputs(colon == NULL ? "" : colon + 1, stdout);
            at += 4;
        } else {
            (void)fputc(*at++, stdout);
        }
    }
}

static void print_start(struct gb_server *server)
{
    const struct gb_server_options *options = &server->options;
    struct goblin_stats stats;
    char memory[GB_UNITS_TEXT];
    char disk[GB_UNITS_TEXT];
    goblin_stats(server->store, &stats);
    (void)printf("goblin " GOBLIN_VERSION ": %s, %s of disk, %s of memory, %u loop%s\n",
                 options->store.dirs[0], gb_units_format_size(disk, sizeof(disk), stats.disk_bytes),
                 gb_units_format_size(memory, sizeof(memory), options->memory_bytes),
                 server->loop_count, server->loop_count == 1 ? "" : "s");
    for (unsigned i = 0; i < server->listener_count; i++) {
        const struct gb_listener *listener = &server->listeners[i];
        (void)printf("  %-9s %s%s\n", gb_server_listener_name(listener), listener->address,
                     listener->tls ? " (TLS)" : "");
        if (!listener->admin && listener->protocol->example != NULL && !listener->is_unix &&
            !listener->tls) {
            (void)fputs("            ", stdout);
            print_example(listener);
            (void)fputc('\n', stdout);
        }
    }
    if (fflush(stdout) != 0 && errno == EBADF) {
        clearerr(stdout); /* a server started without standard output has not failed */
    }
}

/* ---- watchdog ------------------------------------------------------------------------------ */

static void beat(struct gb_post *post)
{
    struct pulse *pulse = (struct pulse *)(void *)post;
    atomic_store(&pulse->came, true);
}

static bool is_stalled(struct gb_backend *backend)
{
    struct gb_kv_status status = {.stalled = 0};
    if (gb_backend_is_replicated(backend)) {
        backend->ops->replicated->status(backend, &status);
    }
    return status.stalled != 0;
}

static void ask_pulse(struct process *process)
{
    bool all = !is_stalled(process->server->backend);
    for (unsigned i = 0; i < process->server->loop_count; i++) {
        all = all && atomic_load(&process->pulses[i].came);
    }
    if (!all) {
        return; /* who has been asked and does not answer is not asked again */
    }
    (void)sd_notify(0, "WATCHDOG=1");
    for (unsigned i = 0; i < process->server->loop_count; i++) {
        atomic_store(&process->pulses[i].came, false);
        process->pulses[i].post.run = beat;
        gb_loop_post(process->server->context.loops[i], &process->pulses[i].post);
    }
}

static int prepare_watchdog(struct process *process)
{
    uint64_t interval_us = 0;
    process->wait_ms = WAIT_MOST_MS;
    process->watched = sd_watchdog_enabled(0, &interval_us) > 0;
    process->pulses = calloc(process->server->loop_count, sizeof(struct pulse));
    if (process->pulses == NULL) {
        return -ENOMEM;
    }
    for (unsigned i = 0; i < process->server->loop_count; i++) {
        atomic_init(&process->pulses[i].came, true);
    }
    if (process->watched) {
        process->wait_ms = (int64_t)gb_max(1, gb_min(WAIT_MOST_MS, interval_us / 1000 / 3));
    }
    return GOBLIN_OK;
}

/* ---- signals ------------------------------------------------------------------------------- */

/* The next signal, or 0 after wait_ms. */
static int next_signal(const struct process *process, int64_t wait_ms)
{
    const struct timespec timeout = {
        .tv_sec = wait_ms / 1000,
        .tv_nsec = wait_ms % 1000 * 1000000,
    };
    int signal = sigtimedwait(&process->signals, NULL, &timeout);
    return signal > 0 ? signal : 0;
}

static bool asks_to_end(int signal)
{
    return signal == SIGTERM || signal == SIGINT || signal == SIGUSR1;
}

/* When the file last changed; zero if there is none. */
static struct timespec change_time(const char *path)
{
    struct stat status;
    return path != NULL && stat(path, &status) == 0 ? status.st_ctim : (struct timespec){0};
}

/* Whoever edits the options and reloads must not believe that they apply. */
static void warn_of_new_options(const struct process *process)
{
    const char *path = process->server->options.config_file;
    const struct timespec changed = change_time(path);
    if (changed.tv_sec != process->config_changed.tv_sec ||
        changed.tv_nsec != process->config_changed.tv_nsec) {
        const struct gb_log_field field[] = {GB_LOG_TEXT("file", path)};
        gb_log_always(process->server->log, GOBLIN_LOG_WARN,
                      "the configuration file has changed; restart the server to apply it", field,
                      1);
    }
}

static void reload(const struct process *process)
{
    struct gb_server *server = process->server;
    (void)sd_notifyf(0, "RELOADING=1\nMONOTONIC_USEC=%llu",
                     (unsigned long long)(gb_clock_ns() / 1000));
    gb_server_reload(server);
    warn_of_new_options(process);
    (void)sd_notify(0, "READY=1");
}

/* The C library keeps what many connections have taken, in case they come again. */
static void give_memory_back(struct process *process)
{
    unsigned now = atomic_load_explicit(&process->server->limits.connections, memory_order_relaxed);
    if (now > process->peak) {
        process->peak = now;
    }
    if (process->peak >= MANY && now < process->peak / 4) {
        (void)malloc_trim(0);
        process->peak = now;
    }
}

static void wait_for_the_end(struct process *process)
{
    for (;;) {
        int signal = next_signal(process, process->wait_ms);
        if (asks_to_end(signal) || gb_server_end_asked(process->server)) {
            return;
        }
        if (signal == SIGHUP) {
            reload(process);
        }
        if (process->watched) {
            ask_pulse(process);
        }
        give_memory_back(process);
    }
}

/* Keeps serving while /readyz says 503, so that a balancer can take the server out first. */
static void delay(struct process *process)
{
    struct gb_server *server = process->server;
    int64_t left_ms = server->options.drain_delay_ms;
    uint64_t until_ms = gb_clock_ns() / 1000000 + (uint64_t)left_ms;
    const struct gb_log_field field[] = {GB_LOG_NUMBER("delay_ms", (uint64_t)left_ms)};
    atomic_store(&server->context.ready, false);
    atomic_store(&server->context.leaving, true);
    gb_log_event(server->log, GOBLIN_LOG_INFO, "leaving", field, 1);
    (void)sd_notifyf(0, "EXTEND_TIMEOUT_USEC=%lld",
                     (long long)(left_ms + server->limits.set.drain_ms) * 1000);
    for (; left_ms > 0; left_ms = (int64_t)(until_ms - gb_clock_ns() / 1000000)) {
        int signal = next_signal(process, left_ms < process->wait_ms ? left_ms : process->wait_ms);
        if (asks_to_end(signal)) {
            return;
        }
        if (signal == SIGHUP) {
            gb_server_reload(server);
        }
        if (process->watched) {
            ask_pulse(process);
        }
    }
}

static void drain(struct process *process)
{
    (void)sd_notify(0, "STOPPING=1");
    if (process->server->options.drain_delay_ms > 0) {
        delay(process);
    }
    gb_server_drain(process->server);
    while (!gb_server_drained(process->server)) {
        int signal = next_signal(process, DRAIN_STEP_MS);
        if (asks_to_end(signal)) {
            break; /* asked a second time */
        }
    }
    process->server->hurry = true;
}

int gb_server_run(const struct gb_server_options *options, struct goblin_error *error)
{
    struct process process = {.config_changed = change_time(options->config_file)};
    sigset_t before;
    (void)sigemptyset(&process.signals);
    (void)sigaddset(&process.signals, SIGTERM);
    (void)sigaddset(&process.signals, SIGINT);
    (void)sigaddset(&process.signals, SIGUSR1);
    (void)sigaddset(&process.signals, SIGHUP);
    (void)pthread_sigmask(SIG_BLOCK, &process.signals, &before);
    struct gb_patience patience;
    gb_patience_begin(&patience);
    int rc = gb_server_start(&process.server, options, error);
    gb_patience_end(&patience);
    if (rc < 0) {
        goto unblock;
    }
    process.server->runs = true;
    rc = prepare_watchdog(&process);
    if (rc < 0) {
        gb_explain_set(error, "start: %s", goblin_strerror(rc));
    } else {
        if (!options->quiet_start) {
            print_start(process.server);
        }
        (void)sd_notify(0, "READY=1");
        wait_for_the_end(&process);
        drain(&process);
    }
    gb_patience_begin(&patience);
    int closed = gb_server_stop(process.server);
    gb_patience_end(&patience);
    if (rc >= 0 && closed < 0) {
        rc = closed;
        gb_explain_set(error, "close: %s", goblin_strerror(rc));
    }
    free(process.pulses);
unblock:
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc;
}
