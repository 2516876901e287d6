/*
 * The main function of `goblin memcached` (see memcached.h). It parses the command line, sets up
 * the process, converts the settings to server options and runs the server.
 */
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/publish.h"
#include "base/units.h"
#include "cli/access/session.h"
#include "cli/memcached/memcached.h"
#include "cli/memcached/memcached_store.h"
#include "cli/util/daemon.h"
#include "cli/util/diagnostics.h"
#include "cli/util/testclock.h"
#include "server/conn/passwords.h"
#include "server/http/http.h"
#include "server/loop/listen.h"
#include "server/loop/loop.h"
#include "server/memcache/memcache.h"
#include "server/server.h"
#include "server/sizing.h"

#define EXTRA_FILES 2048u /* descriptors for the store, the loops and the logs */
#define DRAIN_MS    1000  /* short: memcached exits at once, so init scripts do not wait long */

/* The state of the program. */
struct program {
    struct gb_memcached_settings settings;
    struct gb_server_options server;
    struct gb_memcache *memcache;
    struct gb_http_options admin;
    struct gb_memcached_store store;
    struct gb_daemon_user user;
    int ready_fd; /* with -d: notifies the waiting parent; -1: no parent waits */
    bool was_ready;
    bool wrote_pid;
    _Atomic int64_t clock_offset_ms; /* with --test-clock: how far that clock is ahead */
};

static int print_errno(const char *what)
{
    (void)gb_print_error(GB_EXIT_ERROR, "memcached: %s: %s", what, strerror(errno));
    return EX_OSERR;
}

/* ---- when the server is ready --------------------------------------------------------------- */

/* Writes the TCP ports to the file $MEMCACHED_PORT_FILENAME, if that is set. This is how memcached
 * reports its ports to tests. */
static void write_port_file(struct gb_server *server)
{
    const char *name = getenv("MEMCACHED_PORT_FILENAME");
    struct gb_publish out;
    if (name == NULL) {
        return;
    }
    int rc = gb_publish_open(&out, name);
    for (size_t i = 0; rc == 0 && i < gb_server_listener_count(server); i++) {
        const struct gb_listener *listener = gb_server_listener(server, i);
        if (!listener->is_unix && !listener->admin) {
            (void)fprintf(out.file, "TCP %s: %s\n", listener->address[0] == '[' ? "INET6" : "INET",
                          strrchr(listener->address, ':') + 1);
        }
    }
    if (rc >= 0) {
        rc = gb_publish_close(&out);
    }
    if (rc < 0) {
        (void)gb_print_error(GB_EXIT_OK, "memcached: %s: %s", name, strerror(-rc));
    }
}

/* Writes the pid file of -P, if given. As in memcached, a failure does not stop the server. */
static void write_pid(struct program *program)
{
    const char *name = program->settings.pid_file;
    FILE *file = NULL;
    if (name != NULL) {
        file = fopen(name, "we");
    }
    bool good = file != NULL && fprintf(file, "%ld\n", (long)getpid()) > 0;
    good = file != NULL && fclose(file) == 0 && good;
    if (name != NULL && !good) {
        (void)print_errno(name);
    }
    program->wrote_pid = good;
}

/* Warns if the store is in store mode although -M was not given. The store keeps its mode, so that
 * omitting -M cannot cause the eviction of objects that were stored with it. */
static void warn_of_store_mode(const struct program *program, struct gb_server *server)
{
    if (gb_server_loop(server, 0)->context->mode == GOBLIN_MODE_STORE &&
        !program->settings.no_evict) {
        (void)gb_print_error(
            GB_EXIT_OK,
            "memcached: %s is in store mode and evicts nothing, as with -M; goblin resize "
            "--mode cache makes it a cache",
            program->store.dirs[0]);
    }
}

static void warn_of_passwords(const struct gb_memcached_settings *settings)
{
    struct goblin_error error = {};
    if (settings->auth_file != NULL) {
        (void)gb_passwords_check_file(settings->auth_file, &error);
    }
    if (error.text[0] != '\0') {
        (void)gb_print_error(GB_EXIT_OK, "memcached: warning: %s", error.text);
    }
}

static void on_server_ready(void *arg, struct gb_server *server)
{
    struct program *program = arg;
    program->was_ready = true;
    warn_of_store_mode(program, server);
    warn_of_passwords(&program->settings);
    write_pid(program);
    write_port_file(server);
    if (program->ready_fd >= 0) {
        gb_daemon_ready(program->ready_fd, program->settings.verbose == 0);
        program->ready_fd = -1;
    }
}

/* ---- setup and running ---------------------------------------------------------------------- */

/* Prints a warning directly. Without -v the log shows only errors, but the person who starts the
 * server should see these warnings. */
static void print_warning(const char *text)
{
    (void)gb_print_error(GB_EXIT_OK, "memcached: %s", text);
}

/* Returns whether the cache starts empty, as memcached's does. Its clients count on that when a
 * delete finds no server. A store that another command has created keeps its objects. */
static bool starts_empty(const struct gb_memcached_settings *settings,
                         const struct goblin_options *store)
{
    return !settings->no_evict && settings->memory_file == nullptr &&
           settings->max_downtime_ms == 0 && gb_creator_read(store) == GB_CREATOR_MEMCACHED &&
           gb_server_store_mode(store) == GOBLIN_MODE_CACHE;
}

static void fill_store(struct program *program)
{
    const struct gb_memcached_settings *settings = &program->settings;
    struct goblin_options *store = &program->server.store;
    store->create = !settings->no_create;
    program->server.no_create_flag = settings->no_create ? "-o no_create" : NULL;
    store->mode = settings->no_evict ? GOBLIN_MODE_STORE : GOBLIN_MODE_CACHE;
    store->never_stale = true;
    store->durability = settings->durability;
    store->index = settings->index;
    store->max_downtime_ms = starts_empty(settings, store) ? -1 : settings->max_downtime_ms;
    program->server.creator = GB_CREATOR_MEMCACHED;
    if (settings->test_clock) {
        store->clock = gb_testclock_read;
        store->clock_arg = &program->clock_offset_ms;
    }
}

/* Adds the memcached listeners, which are open, as memcached's are. */
static void fill_addresses(struct program *program)
{
    const struct gb_memcached_settings *settings = &program->settings;
    for (unsigned i = 0; i < settings->listen_count; i++) {
        bool tls = settings->tls && settings->listen[i].tls != GB_MEMCACHED_TLS_OFF;
        bool has_login = settings->auth_file != NULL ||
                         (tls && settings->tls_options.clients == GB_TLS_CLIENTS_REQUIRED);
        program->server.listen[program->server.listen_count++] = (struct gb_server_listen){
            .protocol = &gb_memcache_protocol,
            .options = program->memcache,
            .address = settings->listen[i].address,
            .option = "memcache",
            .exposure = {.access = has_login ? GB_KEYS_WITH_LOGIN : GB_KEYS_FOR_ANYONE,
                         .is_open = true},
            .tls = tls,
        };
    }
}

/* Adds the admin listener. It has no login, so it must not offer a way around a restriction of the
 * memcached listeners. */
static void fill_admin(struct program *program)
{
    const struct gb_memcached_settings *settings = &program->settings;
    program->admin.monitoring_only =
        settings->no_dump || settings->no_flush || settings->auth_file != NULL ||
        (settings->unix_path != NULL && gb_listen_unix_path(settings->admin) == NULL) ||
        settings->tls_options.clients == GB_TLS_CLIENTS_REQUIRED;
    struct gb_server_listen *listen = &program->server.listen[program->server.listen_count++];
    *listen = (struct gb_server_listen){
        .protocol = &gb_http_protocol,
        .options = &program->admin,
        .address = settings->admin,
        .option = "admin",
        .exposure = {.access =
                         program->admin.monitoring_only ? GB_KEYS_NOT_REACHED : GB_KEYS_FOR_ANYONE,
                     .protection = "-X",
                     .is_open = settings->open != nullptr},
        .admin = true,
    };
    gb_server_complete_admin_address(listen);
}

/* Returns the words with which advice names the store's size. */
static const char *name_disk_option(const struct gb_memcached_settings *settings)
{
    if (settings->store_count == 0) {
        return "the size that -o ext_path=DIR:SIZE would set";
    }
    return settings->store_count == 1 ? "the size in ext_path"
                                      : "the smallest ext_path times the number of drives";
}

static enum goblin_log_level log_level_of(unsigned verbose)
{
    if (verbose == 0) {
        return GOBLIN_LOG_ERROR;
    }
    return verbose == 1 ? GOBLIN_LOG_WARN : GOBLIN_LOG_INFO;
}

static void fill_server(struct program *program)
{
    const struct gb_memcached_settings *settings = &program->settings;
    struct gb_server_options *server = &program->server;
    struct gb_host host;
    gb_host_read(&host);
    server->memory_bytes = settings->memory_given
                               ? settings->memory_bytes
                               : gb_sizing_default_memory(&host, settings->memory_bytes);
    server->fit_connections =
        settings->connections_given ? GB_SERVER_FIT_FILES : GB_SERVER_FIT_HOST;
    server->on_warning = print_warning;
    /* S_IFSOCK keeps the mode nonzero for -a 0, because 0 selects the default. */
    server->unix_mode = S_IFSOCK | settings->unix_mode;
    server->backlog = (int)settings->backlog;
    server->threads = settings->threads;
    server->quiet_start = true;
    server->on_ready = on_server_ready;
    server->on_ready_arg = program;
    server->limits = (struct gb_limits_options){
        .connections = settings->connections,
        .connections_guaranteed = true,
        .excess_waits = !settings->reject_excess,
        .turn_commands = settings->iteration_commands,
        .idle_ms = settings->idle_ms,
        .drain_ms = DRAIN_MS,
    };
    server->log.level = log_level_of(settings->verbose);
    server->size_flags = (struct gb_size_flags){"-m", name_disk_option(settings)};
    fill_store(program);
    fill_addresses(program);
    if (settings->admin != NULL) {
        fill_admin(program);
    }
}

/* Sets up the process: limits, background, locked memory, user and the store's directories. The
 * order is the same as in memcached, except that the fork precedes locking memory, because a child
 * does not inherit memory locks. Returns GB_DAEMON_CONTINUE or an exit code. */
static int set_up_process(struct program *program)
{
    const struct gb_memcached_settings *settings = &program->settings;
    int code = GB_DAEMON_CONTINUE;
    if (settings->core_dumps) {
        code = gb_daemon_allow_core();
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_daemon_raise_file_limit(settings->connections + EXTRA_FILES,
                                          settings->connections_given ? settings->connections : 0);
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_daemon_find_user(&program->user, settings->user);
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_memcached_store_check_drives(settings);
    }
    if (code == GB_DAEMON_CONTINUE) {
        gb_memcached_store_prepare(settings, &program->user);
    }
    if (code == GB_DAEMON_CONTINUE && settings->daemon) {
        code = gb_daemon_start(&program->ready_fd);
    }
    if (code == GB_DAEMON_CONTINUE && settings->lock_memory) {
        gb_daemon_lock_memory();
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_daemon_switch_user(&program->user);
    }
    if (code == GB_DAEMON_CONTINUE) {
        code = gb_memcached_store_open(&program->store, settings, &program->server.store);
    }
    return code;
}

static int report_error(int code, const struct goblin_error *error)
{
    (void)gb_print_error(GB_EXIT_ERROR, "memcached: %s", error->text);
    return code;
}

/* Restates an error of the start with the options and units of memcached's command line. */
static void restate_error(const struct program *program, int result, struct goblin_error *error)
{
    static const char memory_flag[] = "--memory ";
    const struct goblin_options *store = &program->server.store;
    char text[GB_UNITS_TEXT];
    struct goblin_error size_flag;
    gb_explain_set(&size_flag, "%s", program->settings.store_count > 0 ? "ext_path" : "-m");
    if (store->dir_count > 1) {
        gb_explain_set(
            &size_flag, "ext_path: %zu drives of %s make", store->dir_count,
            gb_units_format_size_exact(text, sizeof(text), store->size_bytes / store->dir_count));
    }
    *error = gb_session_field_to_flag(result, error, size_flag.text);
    if (gb_has_prefix(error->text, memory_flag)) {
        const char *value = error->text + strlen(memory_flag);
        gb_explain_set(error, "-m %u%s", (unsigned)(program->server.memory_bytes / GB_MIB),
                       value + strcspn(value, " :"));
    }
    gb_explain_replace(error, "(--degraded)", "(goblin serve --degraded)");
    gb_explain_replace(error, "(--index packed)", "(-o index=packed)");
}

static void warn_of_exposed(const struct gb_server_options *server)
{
    for (size_t i = 0; i < server->listen_count; i++) {
        if (server->listen[i].exposure.is_exposed && !server->listen[i].admin) {
            (void)gb_print_error(
                GB_EXIT_OK,
                "memcached: %s: anyone can read, write and flush; use -Y, or -l 127.0.0.1",
                server->listen[i].address);
        }
    }
}

/* Runs the server until it shuts down, then removes the pid file. Returns the exit code. */
static int run_server(struct program *program)
{
    const struct gb_memcached_settings *settings = &program->settings;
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
        .clock_offset_ms = settings->test_clock ? &program->clock_offset_ms : NULL,
    };
    struct goblin_error error = {};
    if (gb_memcache_create(&program->memcache, &memcache, &error) < 0) {
        return report_error(settings->tls ? EX_USAGE : EXIT_FAILURE, &error);
    }
    fill_server(program);
    int code = 0;
    if ((settings->listen_count > 0 && gb_server_check(&program->server, &error) < 0) ||
        gb_exposure_apply(program->server.listen, program->server.listen_count, &error) < 0) {
        code = report_error(EX_USAGE, &error);
    } else {
        warn_of_exposed(&program->server);
        int result = gb_server_run(&program->server, &error);
        bool refused = result == GOBLIN_EOPTION || result == -ENOSPC || result == -ENOMEM ||
                       result == GOBLIN_ENOTSTORE || result == GOBLIN_EDRIVE;
        if (refused && !program->was_ready &&
            gb_memcached_store_keep_size(settings, &program->server.store)) {
            result = gb_server_run(&program->server, &error);
        }
        restate_error(program, result, &error);
        if (result < 0) {
            code = report_error(EX_OSERR, &error);
        } else {
            code = 0;
        }
    }
    gb_memcache_destroy(program->memcache);
    if (program->wrote_pid && unlink(settings->pid_file) != 0) {
        (void)print_errno(settings->pid_file);
    }
    return code;
}

int gb_memcached_run(int argc, char **argv)
{
    struct program *program = calloc(1, sizeof(*program));
    struct goblin_error error = {};
    if (program == NULL) {
        return print_errno("start");
    }
    program->ready_fd = -1;
    int code = 0;
    if (gb_memcached_parse(&program->settings, argc, argv, print_warning, &error) < 0) {
        code = program->settings.exit_code;
        (void)gb_print_error(GB_EXIT_USAGE, "memcached: %s; -h lists the options", error.text);
    } else if (program->settings.help) {
        gb_memcached_help(stdout);
    } else if (program->settings.version || program->settings.license) {
        (void)puts("memcached " GB_MC_VERSION_TEXT);
        (void)fputs(program->settings.license ? "Apache License, Version 2.0\n" : "", stdout);
    } else {
        code = set_up_process(program);
        if (code == GB_DAEMON_CONTINUE) {
            code = run_server(program);
        }
        gb_memcached_store_close(&program->store);
    }
    gb_memcached_free(&program->settings);
    free(program);
    return code;
}
