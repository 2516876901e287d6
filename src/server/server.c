/*
 * Builds a server from its parts (log, store, listeners, workers, backend, origin and loops),
 * drains it, and destroys it.
 */
#include "server/server.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/bits.h"
#include "base/clock.h"
#include "base/explain.h"
#include "base/macros.h"
#include "base/publish.h"
#include "base/units.h"
#include "server/backend/replicated.h"
#include "server/conn/conn.h"
#include "server/loop/buffer_limit.h"
#include "server/loop/history.h"
#include "server/loop/listen.h"
#include "server/loop/loop.h"
#include "server/loop/loop_control.h"
#include "server/loop/work.h"
#include "server/origin/origin_source.h"
#include "server/server_internal.h"
#include "server/txn/local/local.h"
#include "server/txn/sweep.h"

#define DRAIN_STEP_NS 5000000

/* ---- options -------------------------------------------------------------------------------- */

/* Copies the options into the server, fills in defaults and sizes them for this host. */
static void resolve_options(struct gb_server *server, const struct gb_server_options *options)
{
    struct gb_host host;
    gb_host_read(&host);
    gb_sizing_plan(&server->sizing, options, &host);
    server->options = *options;
    struct gb_server_options *set = &server->options;
    set->memory_bytes = server->sizing.memory_bytes;
    set->store.memory_bytes = server->sizing.store_memory_bytes;
    server->advice.options = options;
    gb_memory_advice_attach(&server->advice, &set->store);
    set->log.limits = &server->limits;
    set->threads = server->sizing.loops;
    set->unix_mode = set->unix_mode == 0 ? 0700 : set->unix_mode;
    set->backlog = set->backlog == 0 ? 1024 : set->backlog;
    gb_limits_init(&server->limits, &server->sizing.limits, set->memory_bytes);
}

static void warn_about_sizing(const struct gb_server *server)
{
    for (unsigned i = 0; i < server->sizing.warning_count; i++) {
        const char *text = server->sizing.warnings[i].text;
        if (server->options.on_warning != NULL) {
            server->options.on_warning(text);
        } else {
            const struct gb_log_field field[] = {GB_LOG_TEXT("text", text)};
            gb_log_event(server->log, GOBLIN_LOG_WARN, "sizing", field, 1);
        }
    }
}

int gb_server_check(const struct gb_server_options *options, struct goblin_error *error)
{
    struct gb_server *server = calloc(1, sizeof(*server));
    if (server == NULL) {
        return -ENOMEM;
    }
    resolve_options(server, options);
    int rc = GOBLIN_OK;
    const uint64_t network = server->limits.set.network_bytes;
    char memory[GB_UNITS_TEXT];
    (void)gb_units_format_size_exact(memory, sizeof(memory),
                                     server->options.memory_bytes + options->node_memory_bytes);
    if (server->options.store.memory_bytes == 0 && options->limits.network_bytes != 0) {
        char text[GB_UNITS_TEXT];
        rc = gb_explain_option(error,
                               "--network-memory %s leaves nothing of --memory %s for the store",
                               gb_units_format_size_exact(text, sizeof(text), network), memory);
    } else if (server->options.store.memory_bytes < 8 * GB_MIB) {
        rc = gb_explain_option(
            error,
            "--memory %s leaves less than 8M for the store beside the network's share; raise it",
            memory);
    } else if (server->options.store.memory_bytes > 1024 * GB_GIB) {
        rc = gb_explain_option(error, "--memory %s: a store can use at most 1T", memory);
    } else if (options->listen_count == 0) {
        gb_explain_set(error, "no address to listen on");
        rc = GOBLIN_EOPTION;
    }
    for (size_t i = 0; rc == GOBLIN_OK && i < options->listen_count; i++) {
        rc = gb_listen_check(options->listen[i].address, error);
    }
    if (rc == GOBLIN_OK) {
        rc = gb_origin_check(&options->origin, error);
    }
    if (rc == GOBLIN_OK) {
        rc = goblin_options_check(&server->options.store, error);
    }
    free(server);
    return rc;
}

/* ---- listeners ----------------------------------------------------------------------------- */

void gb_server_complete_admin_address(struct gb_server_listen *listen)
{
    const size_t digits = strspn(listen->address, "0123456789");
    if (digits > 0 && digits <= 5 && listen->address[digits] == '\0') {
        (void)snprintf(listen->own_address, sizeof(listen->own_address), "127.0.0.1:%s",
                       listen->address);
        listen->address = listen->own_address;
    }
}

const char *gb_server_listener_name(const struct gb_listener *listener)
{
    if (listener->sentinel) {
        return listener->tls ? "redis-sentinel-tls" : "redis-sentinel";
    }
    if (listener->tls && listener->protocol->tls_name != NULL) {
        return listener->protocol->tls_name;
    }
    return listener->admin ? "admin" : listener->protocol->name;
}

/* Opens the sockets for one configured address, and adds a listener for each address that it
 * resolves to. Fails if that makes more than GB_LOOP_LISTENERS_MAX. */
static int add_listener(struct gb_server *server, const struct gb_server_listen *listen,
                        struct goblin_error *error)
{
    struct gb_listen_place places[GB_LISTEN_PLACES_MAX];
    const struct gb_listen_options listen_options = {
        .sockets = server->options.threads,
        .backlog = server->options.backlog,
        .unix_mode = server->options.unix_mode,
    };
    int count = gb_listen_open(places, listen->address, &listen_options, error);
    if (count < 0) {
        return count;
    }
    if (server->listener_count + (unsigned)count > GB_LOOP_LISTENERS_MAX) {
        for (int i = 0; i < count; i++) {
            if (places[i].is_unix) {
                gb_listen_remove(places[i].address);
            }
            gb_listen_close(&places[i]);
        }
        return gb_explain_fail(error, -EINVAL,
                               "%s: a server can listen on at most %u resolved addresses",
                               listen->address, GB_LOOP_LISTENERS_MAX);
    }
    for (int i = 0; i < count; i++) {
        unsigned number = server->listener_count++;
        struct gb_listener *listener = &server->listeners[number];
        *listener = (struct gb_listener){
            .protocol = listen->protocol,
            .options = listen->options,
            .number = number,
            .tls = listen->tls,
            .admin = listen->admin,
            .sentinel = listen->sentinel,
            .is_unix = places[i].is_unix,
            .is_confined = listen->exposure.is_confined,
            .anonymous = listen->exposure.anonymous,
            .exposed_as = listen->exposure.is_exposed ? listen->option : nullptr,
            .idle_ms = listen->keeps_idle && server->options.limits.idle_ms == 0
                           ? -1
                           : server->limits.set.idle_ms,
        };
        memcpy(listener->address, places[i].address, sizeof(listener->address));
        server->places[number] = places[i];
        for (unsigned j = 0; j < places[i].fd_count && !places[i].is_unix; j++) {
            gb_listen_limit_buffers(
                places[i].fds[j],
                gb_buffer_limit_first_buffer(&server->limits, server->limits.set.socket_bytes));
        }
    }
    return GOBLIN_OK;
}

static void log_listener(struct gb_server *server, enum goblin_log_level level, const char *event,
                         const struct gb_server_listen *listen, const char *text)
{
    const struct gb_log_field fields[] = {GB_LOG_TEXT("listener", listen->option),
                                          GB_LOG_TEXT("address", listen->address),
                                          GB_LOG_TEXT("text", text)};
    gb_log_always(server->log, level, event, fields, GB_ARRAY_LEN(fields));
}

static int open_listeners(struct gb_server *server, struct goblin_error *error)
{
    const struct gb_server_options *options = &server->options;
    bool has_purpose = options->create_backend != NULL;
    int skipped_rc = GOBLIN_OK;
    for (size_t i = 0; i < options->listen_count; i++) {
        const struct gb_server_listen *listen = &options->listen[i];
        struct goblin_error text;
        const int rc = add_listener(server, listen, error);
        if (rc < 0 && !(rc == -EADDRINUSE && listen->is_optional)) {
            return rc;
        }
        if (rc < 0) {
            log_listener(server, GOBLIN_LOG_WARN, "not_listening", listen, error->text);
            skipped_rc = rc;
            continue;
        }
        has_purpose = has_purpose || !listen->admin;
        if (gb_exposure_describe(listen, &text)) {
            log_listener(server, GOBLIN_LOG_INFO, "restricted", listen, text.text);
        }
    }
    return has_purpose ? GOBLIN_OK : skipped_rc;
}

static void close_listeners(struct gb_server *server)
{
    for (unsigned i = 0; i < server->listener_count; i++) {
        if (server->listeners[i].is_unix) {
            gb_listen_remove(server->listeners[i].address);
        }
        gb_listen_close(&server->places[i]);
    }
    server->listener_count = 0;
}

/* ---- loops --------------------------------------------------------------------------------- */

/* Starts each protocol that has a listener on this loop, once. */
static int start_protocols(struct gb_server *server, struct gb_loop *loop,
                           struct goblin_error *error)
{
    const struct gb_protocol *started[GB_SERVER_ADDRESSES_MAX];
    size_t count = 0;
    for (unsigned i = 0; i < server->listener_count; i++) {
        const struct gb_listener *listener = &server->listeners[i];
        bool known = false;
        for (size_t j = 0; j < count; j++) {
            known = known || started[j] == listener->protocol;
        }
        if (known) {
            continue;
        }
        void *state = NULL;
        int rc = GOBLIN_OK;
        if (listener->protocol->start != NULL) {
            rc = listener->protocol->start(loop, listener->options, &state, error);
        }
        if (rc < 0) {
            return rc;
        }
        gb_loop_serve(loop, listener->protocol, state);
        started[count++] = listener->protocol;
    }
    return GOBLIN_OK;
}

/* Gives the loop its socket of each listener. */
static int assign_listen_sockets(struct gb_server *server, struct gb_loop *loop)
{
    for (unsigned i = 0; i < server->listener_count; i++) {
        struct gb_listen_place *place = &server->places[i];
        if (loop->number >= place->fd_count) {
            continue; /* a unix socket, which only loop 0 serves */
        }
        int fd = place->fds[loop->number];
        place->fds[loop->number] = -1;
        int rc = gb_loop_listen(loop, &server->listeners[i], fd);
        if (rc < 0) {
            return rc;
        }
    }
    return GOBLIN_OK;
}

static int create_loops(struct gb_server *server, struct goblin_error *error)
{
    unsigned count = server->options.threads;
    if (getentropy(server->context.ticket_key, sizeof(server->context.ticket_key)) != 0) {
        return -errno;
    }
    server->context.loops = calloc(count, sizeof(struct gb_loop *));
    if (server->context.loops == NULL) {
        return -ENOMEM;
    }
    server->context.loop_count = count;
    server->context.listeners = server->listeners;
    server->context.listener_count = server->listener_count;
    server->context.dirs = server->options.store.dirs;
    server->context.dir_count = server->options.store.dir_count;
    struct gb_loop_options options = {
        .context = &server->context,
        .store = server->store,
        .backend = server->backend,
        .work = server->work,
        .limits = &server->limits,
        .log = server->log,
        .conns = &gb_conn_hooks,
        .has_send_ring = server->options.store.io != GOBLIN_IO_SYNC,
        .reader = server->sizing.reader,
        .clock = server->options.clock,
        .clock_arg = server->options.clock_arg,
        .wall_clock = server->options.store.clock,
        .wall_clock_arg = server->options.store.clock_arg,
    };
    for (unsigned i = 0; i < count; i++) {
        options.number = i;
        int rc = gb_loop_create(&server->context.loops[i], &options, error);
        if (rc < 0) {
            return rc;
        }
        server->loop_count = i + 1;
        rc = start_protocols(server, server->context.loops[i], error);
        if (rc >= 0) {
            rc = assign_listen_sockets(server, server->context.loops[i]);
        }
        if (rc < 0) {
            return rc;
        }
    }
    return GOBLIN_OK;
}

static int start_loops(struct gb_server *server)
{
    for (unsigned i = 0; i < server->loop_count; i++) {
        int rc = gb_loop_start(server->context.loops[i]);
        if (rc < 0) {
            return rc;
        }
    }
    return GOBLIN_OK;
}

/* ---- the pid file and the port file --------------------------------------------------------- */

/* Writes the port file if `ports` is set, and otherwise the pid file. Does nothing without a
 * name. */
static int write_pid_or_port_file(const char *name, const struct gb_server *server, bool ports,
                                  struct goblin_error *error)
{
    if (name == NULL) {
        return GOBLIN_OK;
    }
    struct gb_publish out;
    int rc = gb_publish_open(&out, name);
    for (unsigned i = 0; rc == 0 && ports && i < server->listener_count; i++) {
        (void)fprintf(out.file, "%s %s\n", gb_server_listener_name(&server->listeners[i]),
                      server->listeners[i].address);
    }
    if (rc == 0 && !ports) {
        (void)fprintf(out.file, "%ld\n", (long)getpid());
    }
    if (rc >= 0) {
        rc = gb_publish_close(&out);
    }
    if (rc < 0) {
        gb_explain_set(error, "%s: %s", name, goblin_strerror(rc));
        return rc;
    }
    return GOBLIN_OK;
}

static void log_listeners(struct gb_server *server)
{
    for (unsigned i = 0; i < server->listener_count; i++) {
        const struct gb_log_field fields[] = {
            GB_LOG_TEXT("protocol", gb_server_listener_name(&server->listeners[i])),
            GB_LOG_TEXT("address", server->listeners[i].address),
        };
        gb_log_event(server->log, GOBLIN_LOG_INFO, "listening", fields, 2);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------ */

static int64_t monotonic_ms(void)
{
    return (int64_t)(gb_clock_ns() / 1000000);
}

static void request_stop(struct gb_server *server)
{
    atomic_store(&server->stop_requested, true);
    if (server->handles_signals) {
        (void)kill(getpid(), SIGTERM); /* blocked in all threads; the main thread waits for it */
    }
}

static void fill_context(struct gb_server *server)
{
    struct gb_context *context = &server->context;
    context->suspects = &server->suspects;
    context->history = gb_history_create();
    context->memory_bytes = server->sizing.memory_bytes;
    context->size_flags = server->options.size_flags.memory != NULL
                              ? server->options.size_flags
                              : (struct gb_size_flags){"--memory", "--store-size"};
    context->write_budget_day_bytes = server->options.store.write_budget_day_bytes;
    context->admit = server->options.store.admit;
    context->backlog = server->options.backlog;
    context->started_ms = monotonic_ms();
    context->server = server;
    context->read_gauges = gb_server_read_gauges;
    context->reload = gb_server_reload;
    context->shut_down = request_stop;
}

static int create_backend(struct gb_server *server, struct goblin_error *error)
{
    const struct gb_server_options *options = &server->options;
    if (options->create_backend != NULL) {
        return options->create_backend(&server->backend, options->create_backend_arg, server->store,
                                       server->log, error);
    }
    const struct gb_backend_local_options backend_options = {
        .store = server->store,
        .work = server->work,
        .log = server->log,
        .spool_dir = options->store.dirs[0],
        .streams = server->limits.set.streams,
        .durability = server->options.store.durability,
    };
    return gb_backend_create_local(&server->backend, &backend_options);
}

/* Returns the backend's cluster operations, or NULL if the server is not a cluster node. */
static const struct gb_replicated_ops *replicated_ops(const struct gb_server *server)
{
    return server->backend != NULL ? server->backend->ops->replicated : NULL;
}

/* The store may have collections from an earlier run, whose tables any protocol can orphan. */
static int start_sweep(struct gb_server *server)
{
    struct gb_loop *loop = server->context.loops[0];
    const bool has_sweep = gb_loop_protocol_state(loop, gb_protocols_find("redis")) != NULL;
    if (has_sweep || server->options.create_backend != NULL) {
        return GOBLIN_OK;
    }
    server->sweep = gb_part_sweep_start_alone(loop, &gb_local_txn_ops);
    return server->sweep != NULL ? GOBLIN_OK : -ENOMEM;
}

/* Opens the listeners first, so that an address in use is reported before a long recovery, and
 * early clients wait in the backlog. A cache with max_downtime_ms opens its store first instead: a
 * router must not see it before its downtime has been checked. */
static int open_store_and_listeners(struct gb_server *server, struct goblin_error *error)
{
    if (server->options.store.max_downtime_ms != 0) {
        int rc = gb_server_open_store(server, error);
        if (rc < 0) {
            return rc;
        }
        return open_listeners(server, error);
    }
    int rc = open_listeners(server, error);
    if (rc < 0) {
        return rc;
    }
    return gb_server_open_store(server, error);
}

/* Creates and starts the parts in dependency order, and stops at the first error. The caller then
 * cleans up with destroy_server. */
static int build_server(struct gb_server *server, struct goblin_error *error)
{
    int rc = gb_log_open(&server->log, &server->options.log, error);
    if (rc >= 0) {
        warn_about_sizing(server);
        rc = open_store_and_listeners(server, error);
    }
    if (rc >= 0) {
        rc = gb_work_create(&server->work, server->limits.set.workers);
    }
    if (rc >= 0) {
        rc = create_backend(server, error);
    }
    if (rc >= 0 && server->options.origin.url != NULL && replicated_ops(server) != NULL) {
        rc = gb_explain_option(error, "a cluster node cannot have an origin");
    }
    if (rc >= 0 && server->options.origin.url != NULL) {
        rc = gb_origin_create(&server->context.origin, &server->options.origin,
                              server->options.threads, error);
    }
    if (rc >= 0 && server->context.origin != NULL) {
        rc = gb_origin_source_init(server->context.origin, server->options.store.dirs,
                                   server->options.store.dir_count, server->log);
    }
    if (rc >= 0) {
        rc = create_loops(server, error);
    }
    if (rc >= 0) {
        rc = start_sweep(server);
    }
    if (rc >= 0) {
        rc = gb_backend_resume(server->context.loops[0], error);
    }
    if (rc >= 0) {
        rc = start_loops(server);
    }
    if (rc >= 0) {
        rc = write_pid_or_port_file(server->options.pid_file, server, false, error);
    }
    if (rc >= 0) {
        rc = write_pid_or_port_file(server->options.port_file, server, true, error);
    }
    return rc;
}

/* Stops and frees a server, which may be only partly built. Returns the result of goblin_close. */
static int destroy_server(struct gb_server *server)
{
    /* Loops post sockets to each other, so all must stop accepting before the first one ends. */
    for (unsigned i = 0; i < server->loop_count; i++) {
        gb_loop_quiesce(server->context.loops[i]);
    }
    if (replicated_ops(server) != NULL) {
        replicated_ops(server)->stop(server->backend);
    }
    for (unsigned i = 0; i < server->loop_count; i++) {
        gb_loop_abort(server->context.loops[i]);
    }
    for (unsigned i = 0; i < server->loop_count; i++) {
        gb_loop_stop(server->context.loops[i]);
    }
    gb_work_destroy(server->work);
    gb_backend_destroy(server->backend);
    for (unsigned i = 0; i < server->loop_count; i++) {
        gb_loop_destroy(server->context.loops[i]);
    }
    free(server->context.loops);
    gb_part_sweep_destroy(server->sweep);
    gb_origin_destroy(server->context.origin);
    close_listeners(server);
    int rc = goblin_close(server->store);
    if (rc < 0 && server->log != NULL) {
        const struct gb_log_field field[] = {GB_LOG_TEXT("error", goblin_strerror(rc))};
        gb_log_event(server->log, GOBLIN_LOG_ERROR, "store not closed cleanly", field, 1);
    }
    if (server->options.pid_file != NULL && server->was_ready) {
        (void)unlink(server->options.pid_file);
    }
    gb_log_close(server->log);
    gb_history_destroy(server->context.history);
    gb_limits_assert_unused(&server->limits);
    free(server);
    return rc;
}

int gb_server_start(struct gb_server **out, const struct gb_server_options *options,
                    struct goblin_error *error)
{
    struct goblin_error unused;
    error = error != NULL ? error : &unused;
    error->text[0] = '\0';
    struct gb_server *server = calloc(1, sizeof(*server));
    if (server == NULL) {
        return -ENOMEM;
    }
    resolve_options(server, options);
    fill_context(server);
    int rc = build_server(server, error);
    if (rc < 0) {
        if (error->text[0] == '\0') {
            gb_explain_set(error, "start: %s", goblin_strerror(rc));
        }
        (void)destroy_server(server);
        return rc;
    }
    atomic_store(&server->context.ready, true);
    server->was_ready = true;
    log_listeners(server);
    *out = server;
    if (server->options.on_ready != NULL) {
        server->options.on_ready(server->options.on_ready_arg, server);
    }
    return GOBLIN_OK;
}

void gb_server_drain(struct gb_server *server)
{
    if (atomic_exchange(&server->draining, true)) {
        return;
    }
    atomic_store(&server->context.ready, false);
    server->drain_until_ms = monotonic_ms() + server->limits.set.drain_ms;
    gb_log_event(server->log, GOBLIN_LOG_INFO, "draining", NULL, 0);
    if (replicated_ops(server) != NULL) {
        replicated_ops(server)->drain(server->backend);
    }
    for (unsigned i = 0; i < server->loop_count; i++) {
        gb_loop_drain(server->context.loops[i]);
    }
}

bool gb_server_drained(const struct gb_server *server)
{
    return atomic_load_explicit(&server->limits.connections, memory_order_relaxed) == 0 ||
           monotonic_ms() >= server->drain_until_ms;
}

int gb_server_stop(struct gb_server *server)
{
    gb_server_drain(server);
    while (!server->skip_drain_wait && !gb_server_drained(server)) {
        (void)nanosleep(&(struct timespec){.tv_nsec = DRAIN_STEP_NS}, NULL);
    }
    gb_log_event(server->log, GOBLIN_LOG_INFO, "stopping", NULL, 0);
    return destroy_server(server);
}

void gb_server_reload(struct gb_server *server)
{
    gb_log_reopen(server->log);
    if (replicated_ops(server) != NULL) {
        replicated_ops(server)->reload(server->backend);
    }
    for (unsigned i = 0; i < server->loop_count; i++) {
        gb_loop_reload(server->context.loops[i]);
    }
    gb_log_event(server->log, GOBLIN_LOG_INFO, "reloaded", NULL, 0);
}

/* ---- a running server ---------------------------------------------------------------------- */

bool gb_server_ready(const struct gb_server *server)
{
    return atomic_load(&server->context.ready);
}

unsigned gb_server_loop_count(const struct gb_server *server)
{
    return server->context.loop_count;
}

struct gb_loop *gb_server_loop(struct gb_server *server, unsigned number)
{
    GB_ASSERT(number < server->context.loop_count);
    return server->context.loops[number];
}

size_t gb_server_listener_count(const struct gb_server *server)
{
    return server->listener_count;
}

const struct gb_listener *gb_server_listener(const struct gb_server *server, size_t number)
{
    GB_ASSERT(number < server->listener_count);
    return &server->listeners[number];
}

void gb_server_sum_metrics(struct gb_server *server, struct gb_metrics_snapshot *snapshot)
{
    gb_context_sum_metrics(&server->context, snapshot);
}

void gb_server_read_gauges(struct gb_server *server, struct gb_server_gauges *gauges)
{
    struct gb_limits *limits = &server->limits;
    const struct gb_work_counts work = gb_work_counts(server->work);
    unsigned streams = 0;
    unsigned waiting = 0;
    gb_backend_count_streams(server->backend, &streams, &waiting);
    *gauges = (struct gb_server_gauges){
        .connections = atomic_load_explicit(&limits->connections, memory_order_relaxed),
        .connections_limit = limits->set.connections,
        .network_bytes = atomic_load_explicit(&limits->used_bytes, memory_order_relaxed),
        .network_budget_bytes = gb_limits_budget(limits),
        .memory_limit_bytes = server->context.memory_bytes + server->options.node_memory_bytes,
        .waiting = atomic_load_explicit(&limits->waiters, memory_order_relaxed),
        .streams = streams,
        .streams_waiting = waiting,
        .workers = work.threads,
        .workers_idle = work.idle,
        .jobs_waiting = work.waiting,
        .slot_generation = server->backend->slots != NULL ? server->backend->slots->generation : 0,
        .loops = server->context.loop_count,
        .accepting = !atomic_load(&server->draining) && gb_limits_accepting(limits),
        .draining = atomic_load(&server->draining) || atomic_load(&server->context.leaving),
    };
    gb_origin_count(server->context.origin, &gauges->origin_transfers, &gauges->origin_waiting);
}

bool gb_server_stop_requested(const struct gb_server *server)
{
    return atomic_load(&server->stop_requested);
}
