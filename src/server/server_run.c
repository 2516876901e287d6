/*
 * Runs the server as a process: signals, systemd notifications and the start-up message.
 *
 * Signals are blocked in every thread, and the main thread waits for them. Between signals it
 * serves systemd's watchdog, which it notifies only while every loop responds and, on a cluster
 * node, the disk is not stalled.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>

#include "base/bits.h"
#include "base/clock.h"
#include "base/macros.h"
#include "base/mapping.h"
#include "base/modes.h"
#include "base/units.h"
#include <goblin/stats.h>

#include "base/explain.h"
#include "server/backend/replicated.h"
#include "server/http/http.h"
#include "server/loop/history.h"
#include "server/server_internal.h"
#include "server/util/extend_timeout.h"
#include "server/util/supervisor.h"

#define WAIT_MAX_MS      1000
#define MANY_CONNECTIONS 1024u /* from this peak on, freed memory is worth returning */
#define DRAIN_STEP_MS    5

/* A post that a loop runs to show that it is responsive. */
struct heartbeat {
    struct gb_post post;
    _Atomic bool responded;
};

struct process {
    struct gb_server *server;
    sigset_t signals;
    struct heartbeat *heartbeats;   /* one per loop */
    int64_t wait_ms;                /* longest wait for a signal between periodic checks */
    struct timespec config_changed; /* ctime of options.config_file at the start */
    /* systemd's watchdog is enabled. */
    bool watchdog_enabled;
    unsigned peak; /* most connections since memory was last returned to the system */
};

/* ---- the start-up message ------------------------------------------------------------------- */

/* A proxy forwards the upload of HTTP's own example. */
static const char *choose_example(const struct gb_server *server,
                                  const struct gb_listener *listener)
{
    const bool is_proxy = server->options.origin.proxy && listener->protocol == &gb_http_protocol;
    return is_proxy ? "curl -I http://ADDRESS/PATH" : listener->protocol->example;
}

/* Prints an example command, with ADDRESS, HOST and PORT replaced. */
static void print_example(const struct gb_listener *listener, const char *example)
{
    const char *colon = strrchr(listener->address, ':');
    for (const char *at = example; *at != '\0';) {
        if (gb_has_prefix(at, "ADDRESS")) {
            (void)fputs(listener->address, stdout);
            at += 7;
        } else if (gb_has_prefix(at, "HOST")) {
            size_t len = colon == NULL ? 0 : (size_t)(colon - listener->address);
            bool bracketed = listener->address[0] == '[';
            (void)printf("%.*s", (int)(bracketed ? len - 2 : len),
                         listener->address + (bracketed ? 1 : 0));
            at += 4;
        } else if (gb_has_prefix(at, "PORT")) {
            (void)fputs(colon == NULL ? "" : colon + 1, stdout);
            at += 4;
        } else {
            (void)fputc(*at++, stdout);
        }
    }
}

static void print_guarantees(const struct gb_server *server)
{
    static const char *const when_full[] = {
        [GOBLIN_MODE_CACHE] = "evicts any key",
        [GOBLIN_MODE_STORE] = "refuses writes",
        [GOBLIN_MODE_VOLATILE] = "evicts only keys with a TTL",
    };
    const char *durability = "none: writes survive a kill, but recent ones not a power loss";
    if (gb_backend_is_replicated(server->backend)) {
        durability = "synced: writes are on the drives of a majority";
    } else if (server->options.store.durability == GOBLIN_DURABILITY_SYNCED) {
        durability = "synced: writes survive a power loss";
    } else if (server->options.store.durability == GOBLIN_DURABILITY_WRITTEN) {
        durability = "written: writes survive a kill, but recent ones not a power loss";
    }
    const enum goblin_mode mode = server->context.mode;
    (void)printf("  mode %s: when full, %s\n  durability %s\n", gb_modes_name(mode),
                 when_full[mode], durability);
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
    print_guarantees(server);
    for (unsigned i = 0; i < server->listener_count; i++) {
        const struct gb_listener *listener = &server->listeners[i];
        (void)printf("  %-9s %s%s\n", gb_server_listener_name(listener), listener->address,
                     listener->tls ? " (TLS)" : "");
        if (!listener->admin && !listener->sentinel && listener->protocol->example != NULL &&
            !listener->is_unix && !listener->tls) {
            (void)fputs("            ", stdout);
            print_example(listener, choose_example(server, listener));
            (void)fputc('\n', stdout);
        }
    }
    if (fflush(stdout) != 0 && errno == EBADF) {
        clearerr(stdout); /* running without standard output is not an error */
    }
}

/* ---- watchdog ------------------------------------------------------------------------------ */

static void on_heartbeat(struct gb_post *post)
{
    struct heartbeat *heartbeat = (struct heartbeat *)(void *)post;
    atomic_store(&heartbeat->responded, true);
}

static bool is_stalled(struct gb_backend *backend)
{
    struct gb_kv_status status = {.stalled = 0};
    if (gb_backend_is_replicated(backend)) {
        backend->ops->replicated->status(backend, &status);
    }
    return status.stalled != 0;
}

/* Notifies systemd's watchdog if every loop has run its last heartbeat and the disk is not stalled,
 * and then posts new heartbeats. */
static void feed_watchdog(struct process *process)
{
    bool healthy = !is_stalled(process->server->backend);
    for (unsigned i = 0; i < process->server->loop_count; i++) {
        healthy = healthy && atomic_load(&process->heartbeats[i].responded);
    }
    if (!healthy) {
        return; /* a heartbeat that is still queued must not be posted again */
    }
    gb_supervisor_notify("WATCHDOG=1");
    for (unsigned i = 0; i < process->server->loop_count; i++) {
        atomic_store(&process->heartbeats[i].responded, false);
        process->heartbeats[i].post.run = on_heartbeat;
        gb_loop_post(process->server->context.loops[i], &process->heartbeats[i].post);
    }
}

static int prepare_watchdog(struct process *process)
{
    const uint64_t interval_us = gb_supervisor_watchdog_us();
    if (gb_supervisor_is_waiting() && !gb_supervisor_is_supported()) {
        gb_log_always(process->server->log, GOBLIN_LOG_ERROR,
                      "this build has no libsystemd and cannot notify systemd: set Type=exec and "
                      "WatchdogSec=0 in the unit, or install libsystemd and build again",
                      NULL, 0);
    }
    process->wait_ms = WAIT_MAX_MS;
    process->watchdog_enabled = interval_us > 0;
    process->heartbeats = calloc(process->server->loop_count, sizeof(struct heartbeat));
    if (process->heartbeats == NULL) {
        return -ENOMEM;
    }
    for (unsigned i = 0; i < process->server->loop_count; i++) {
        atomic_init(&process->heartbeats[i].responded, true);
    }
    if (process->watchdog_enabled) {
        process->wait_ms = (int64_t)gb_max(1, gb_min(WAIT_MAX_MS, interval_us / 1000 / 3));
    }
    return GOBLIN_OK;
}

/* ---- signals ------------------------------------------------------------------------------- */

/* Returns the next signal, or 0 if none arrives within wait_ms. */
static int next_signal(const struct process *process, int64_t wait_ms)
{
    const struct timespec timeout = {
        .tv_sec = wait_ms / 1000,
        .tv_nsec = wait_ms % 1000 * 1000000,
    };
    int signal = sigtimedwait(&process->signals, NULL, &timeout);
    return signal > 0 ? signal : 0;
}

static bool is_stop_signal(int signal)
{
    return signal == SIGTERM || signal == SIGINT || signal == SIGUSR1;
}

/* Returns the time of the file's last change, or zero if there is no file. */
static struct timespec change_time(const char *path)
{
    struct stat status;
    return path != NULL && stat(path, &status) == 0 ? status.st_ctim : (struct timespec){};
}

/* Warns if the configuration file has changed, because a reload does not apply new options. */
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

static void reload_server(const struct process *process)
{
    struct gb_server *server = process->server;
    gb_supervisor_notify("RELOADING=1\nMONOTONIC_USEC=%llu",
                         (unsigned long long)(gb_clock_ns() / 1000));
    gb_server_reload(server);
    warn_of_new_options(process);
    gb_supervisor_notify("READY=1");
}

/* Returns free memory to the system once the connections have fallen to a quarter of a high peak.
 * The C library would otherwise keep it for reuse. */
static void maybe_trim_memory(struct process *process)
{
    unsigned now = atomic_load_explicit(&process->server->limits.connections, memory_order_relaxed);
    if (now > process->peak) {
        process->peak = now;
    }
    if (process->peak >= MANY_CONNECTIONS && now < process->peak / 4) {
        gb_mapping_trim_heaps();
        process->peak = now;
    }
}

/* Handles reloads and periodic checks until a signal or a client requests a shutdown. */
static void serve_until_stop(struct process *process)
{
    const struct gb_context *context = &process->server->context;
    for (;;) {
        if (context->history != NULL) {
            gb_history_update(context->history, context);
        }
        int signal = next_signal(process, process->wait_ms);
        if (is_stop_signal(signal) || gb_server_stop_requested(process->server)) {
            return;
        }
        if (signal == SIGHUP) {
            reload_server(process);
        }
        if (process->watchdog_enabled) {
            feed_watchdog(process);
        }
        maybe_trim_memory(process);
    }
}

/* Keeps serving for drain_delay_ms while /readyz returns 503, so that a load balancer can remove
 * the server first. Another stop signal ends the delay. */
static void delay_drain(struct process *process)
{
    struct gb_server *server = process->server;
    int64_t left_ms = server->options.drain_delay_ms;
    uint64_t until_ms = gb_clock_ns() / 1000000 + (uint64_t)left_ms;
    const struct gb_log_field field[] = {GB_LOG_NUMBER("delay_ms", (uint64_t)left_ms)};
    atomic_store(&server->context.ready, false);
    atomic_store(&server->context.leaving, true);
    gb_log_event(server->log, GOBLIN_LOG_INFO, "leaving", field, 1);
    gb_supervisor_notify("EXTEND_TIMEOUT_USEC=%lld",
                         (long long)(left_ms + server->limits.set.drain_ms) * 1000);
    for (; left_ms > 0; left_ms = (int64_t)(until_ms - gb_clock_ns() / 1000000)) {
        int signal = next_signal(process, left_ms < process->wait_ms ? left_ms : process->wait_ms);
        if (is_stop_signal(signal)) {
            return;
        }
        if (signal == SIGHUP) {
            gb_server_reload(server);
        }
        if (process->watchdog_enabled) {
            feed_watchdog(process);
        }
    }
}

static void drain_server(struct process *process)
{
    gb_supervisor_notify("STOPPING=1");
    if (process->server->options.drain_delay_ms > 0) {
        delay_drain(process);
    }
    gb_server_drain(process->server);
    while (!gb_server_drained(process->server)) {
        int signal = next_signal(process, DRAIN_STEP_MS);
        if (is_stop_signal(signal)) {
            break; /* another signal ends the wait */
        }
    }
    process->server->skip_drain_wait = true;
}

int gb_server_run(const struct gb_server_options *options, struct goblin_error *error)
{
    struct process process = {.config_changed = change_time(options->config_file)};
    sigset_t before;
    gb_mapping_restrict_process();
    (void)sigemptyset(&process.signals);
    (void)sigaddset(&process.signals, SIGTERM);
    (void)sigaddset(&process.signals, SIGINT);
    (void)sigaddset(&process.signals, SIGUSR1);
    (void)sigaddset(&process.signals, SIGHUP);
    (void)pthread_sigmask(SIG_BLOCK, &process.signals, &before);
    /* Opening or closing a large store takes long, so keep extending systemd's timeout
     * meanwhile. */
    struct gb_extend_timeout extension;
    gb_extend_timeout_begin(&extension);
    int rc = gb_server_start(&process.server, options, error);
    gb_extend_timeout_end(&extension);
    if (rc < 0) {
        (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
        return rc;
    }
    process.server->handles_signals = true;
    rc = prepare_watchdog(&process);
    if (rc < 0) {
        gb_explain_set(error, "start: %s", goblin_strerror(rc));
    } else {
        if (!options->quiet_start) {
            print_start(process.server);
        }
        gb_supervisor_notify("READY=1");
        serve_until_stop(&process);
        drain_server(&process);
    }
    gb_extend_timeout_begin(&extension);
    int closed = gb_server_stop(process.server);
    gb_extend_timeout_end(&extension);
    if (rc >= 0 && closed < 0) {
        rc = closed;
        gb_explain_set(error, "close: %s", goblin_strerror(rc));
    }
    free(process.heartbeats);
    return rc;
}
