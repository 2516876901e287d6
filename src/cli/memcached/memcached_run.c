/* Does what memcached's command line says: see memcached.h. */
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/publish.h"
#include "cli/access/session.h"
#include "cli/memcached/memcached.h"
#include "cli/memcached/memcached_store.h"
#include "cli/util/daemon.h"
#include "cli/util/diagnostics.h"
#include "cli/util/testclock.h"
#include "server/loop/loop.h"
#include "server/memcache/memcache.h"
#include "server/server.h"
#include "server/sizing.h"

#define FILES_BESIDE 2048u /* for the store, the loops and the logs */
#define DRAIN_MS     1000  /* memcached exits at once, and its init scripts do not wait long */

struct work {
    struct gb_memcached_settings settings;
    struct gb_server_options server;
    struct gb_memcache *memcache;
    struct gb_memcached_store store;
    struct gb_daemon_user user;
    int ready_fd; /* who waits for the daemon; -1: nobody */
    bool wrote_pid;
    _Atomic int64_t clock_offset_ms;
};

static int say_errno(const char *what)
{
    (void)gb_print_error(GB_EXIT_FAULT, "memcached: %s: %s", what, strerror(errno));
    return EX_OSERR;
}

/* ---- files that say where it is ------------------------------------------------------------ */

/* memcached's own way to tell a test which ports it was given. */
static void tell_ports(struct gb_server *server)
{
    const char *name = getenv("MEMCACHED_PORT_FILENAME");
    struct gb_publish out;
    if (name == NULL) {
        return;
    }
    int rc = gb_publish_open(&out, name);
    for (size_t i = 0; rc == 0 && i < gb_server_listener_count(server); i++) {
        const struct gb_listener *listener = gb_server_listener(server, i);
        if (!listener->is_unix) {
            (void)fprintf(out.file, "TCP %s: %s\n", listener->address[0] == '[' ? "INET6" : "INET",
                          strrchr(listener->address, ':') + 1);
        }
    }
    rc = rc < 0 ? rc : gb_publish_close(&out);
    if (rc < 0) {
        (void)gb_print_error(GB_EXIT_OK, "memcached: %s: %s", name, strerror(-rc));
    }
}

/* As with memcached, a pid file that cannot be written is no reason not to serve. */
static void write_pid(struct work *work)
{
    const char *name = work->settings.pid_file;
    FILE *file = name == NULL ? NULL : fopen(name, "we");
    bool good = file != NULL && fprintf(file, "%ld\n", (long)getpid()) > 0;
    good = file != NULL && fclose(file) == 0 && good;
    if (name != NULL && !good) {
        (void)say_errno(name);
    }
    work->wrote_pid = good;
}

/* Leaving -M out does not put at risk what was stored with it. */
static void warn_of_store_mode(const struct work *work, struct gb_server *server)
{
    if (gb_server_loop(server, 0)->context->mode == GOBLIN_MODE_STORE && !work->settings.keep_all) {
        (void)gb_print_error(
            GB_EXIT_OK,
            "memcached: %s is in store mode and evicts nothing, as with -M; goblin resize "
            "--mode cache makes it a cache",
            work->store.dirs[0]);
    }
}

static void become_ready(void *arg, struct gb_server *server)
{
    struct work *work = arg;
    warn_of_store_mode(work, server);
    write_pid(work);
    tell_ports(server);
    if (work->ready_fd >= 0) {
        gb_daemon_ready(work->ready_fd, work->settings.verbose == 0);
        work->ready_fd = -1;
    }
}

/* ---- all together -------------------------------------------------------------------------- */

/* The log shows only errors without -v, and these are meant for whoever starts the server. */
static void say_warning(const char *text)
{
    (void)gb_print_error(GB_EXIT_OK, "memcached: %s", text);
}

static void fill_store(struct work *work)
{
    const struct gb_memcached_settings *settings = &work->settings;
    struct goblin_options *store = &work->server.store;
    store->create = !settings->no_create;
    work->server.no_create_flag = settings->no_create ? "-o no_create" : NULL;
    store->mode = settings->keep_all ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
    store->never_stale = true;
    store->durability = settings->durability;
    store->max_downtime_ms = settings->max_downtime_ms;
    if (settings->test_clock) {
        store->clock = gb_testclock_read;
        store->clock_arg = &work->clock_offset_ms;
    }
}

static void fill_addresses(struct work *work)
{
    const struct gb_memcached_settings *settings = &work->settings;
    for (unsigned i = 0; i < settings->listen_count; i++) {
        work->server.listen[work->server.listen_count++] = (struct gb_server_listen){
            .protocol = &gb_memcache_protocol,
            .options = work->memcache,
            .address = settings->listen[i].address,
            .tls = settings->tls && settings->listen[i].tls != GB_MEMCACHED_TLS_OFF,
        };
    }
}

static void fill_server(struct work *work)
{
    const struct gb_memcached_settings *settings = &work->settings;
    struct gb_server_options *server = &work->server;
    struct gb_host host;
    gb_host_read(&host);
    server->memory_bytes = settings->memory_given
                               ? settings->memory_bytes
                               : gb_sizing_default_memory(&host, settings->memory_bytes);
    server->fit_connections = true;
    server->on_warning = say_warning;
    server->unix_mode = S_IFSOCK | settings->unix_mode; /* so that -a 0 is not the default */
    server->backlog = (int)settings->backlog;
    server->threads = settings->threads;
    server->quiet_start = true;
    server->on_ready = become_ready;
    server->on_ready_arg = work;
    server->limits = (struct gb_limits_options){
        .connections = settings->connections,
        .connections_uncharged = true,
        .excess_waits = !settings->reject_excess,
        .turn_commands = settings->turn_commands,
        .idle_ms = settings->idle_ms,
        .drain_ms = DRAIN_MS,
    };
    server->log.level = settings->verbose == 0   ? GOBLIN_LOG_ERROR
                        : settings->verbose == 1 ? GOBLIN_LOG_WARN
                                                 : GOBLIN_LOG_INFO;
    fill_store(work);
    fill_addresses(work);
}

/* In memcached's order, but that the background begins before memory is locked: a lock does not
 * pass to a child. */
static int become(struct work *work)
{
    const struct gb_memcached_settings *settings = &work->settings;
    int code = settings->core_dumps ? gb_daemon_allow_core() : GB_DAEMON_CONTINUE;
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_daemon_raise_files(settings->connections + FILES_BESIDE,
                                     settings->connections_given ? settings->connections : 0);
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_daemon_find_user(&work->user, settings->user);
    }
    if (code == GB_DAEMON_CONTINUE) {
        gb_memcached_store_prepare(settings, &work->user);
    }
    if (code == GB_DAEMON_CONTINUE && settings->daemon) {
        code = gb_daemon_start(&work->ready_fd);
    }
    if (code == GB_DAEMON_CONTINUE && settings->lock_memory) {
        gb_daemon_lock_memory();
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_daemon_become(&work->user);
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_memcached_store_open(&work->store, settings, &work->server.store);
    }
    return code;
}

static int say_fault(int code, const struct goblin_error *error)
{
    (void)gb_print_error(GB_EXIT_FAULT, "memcached: %s", error->text);
    return code;
}

static int run(struct work *work)
{
    const struct gb_memcached_settings *settings = &work->settings;
    const struct gb_memcache_options memcache = {
        .value_max_bytes = settings->item_bytes,
        .limits_item = true,
        .binding = settings->binding,
        .sasl = settings->sasl,
        .auth_file = settings->auth_file,
        .tls = settings->tls_options,
        .no_flush = settings->no_flush,
        .no_dump = settings->no_dump,
        .no_watch = settings->no_watch,
        .shutdown = settings->shutdown,
        .clock_offset_ms = settings->test_clock ? &work->clock_offset_ms : NULL,
    };
    struct goblin_error error = {{0}};
    if (gb_memcache_create(&work->memcache, &memcache, &error) < 0) {
        return say_fault(settings->tls ? EX_USAGE : EXIT_FAILURE, &error);
    }
    fill_server(work);
    int code = 0;
    if (settings->listen_count > 0 && gb_server_check(&work->server, &error) < 0) {
        code = say_fault(EX_USAGE, &error);
    } else {
        int result = gb_server_run(&work->server, &error);
        error = gb_session_name_flag(result, &error, settings->store_count > 0 ? "ext_path" : "-m");
        code = result < 0 ? say_fault(EX_OSERR, &error) : 0;
    }
    gb_memcache_destroy(work->memcache);
    if (work->wrote_pid && unlink(settings->pid_file) != 0) {
        (void)say_errno(settings->pid_file);
    }
    return code;
}

int gb_memcached_run(int argc, char **argv)
{
    struct work *work = calloc(1, sizeof(*work));
    struct goblin_error error = {{0}};
    if (work == NULL) {
        return say_errno("start");
    }
    work->ready_fd = -1;
    int code = 0;
    if (gb_memcached_parse(&work->settings, argc, argv, say_warning, &error) < 0) {
        code = work->settings.refusal;
        (void)gb_print_error(GB_EXIT_USAGE, "memcached: %s; -h lists the options", error.text);
    } else if (work->settings.help) {
        gb_memcached_help(stdout);
    } else if (work->settings.version || work->settings.license) {
        (void)puts("memcached " GB_MC_VERSION_TEXT);
        (void)fputs(work->settings.license ? "Apache License, Version 2.0\n" : "", stdout);
    } else {
        code = become(work);
        if (code == GB_DAEMON_CONTINUE) {
            code = run(work);
        }
        gb_memcached_store_close(&work->store);
    }
    gb_memcached_free(&work->settings);
    free(work);
    return code;
}
