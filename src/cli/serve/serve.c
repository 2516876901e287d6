/*
 * The verb `goblin serve`. Converts its options to a struct gb_server_options, and
 * runs a standalone server or, with --cluster, a cluster node. The serve_*.c files convert the
 * options for the store, HTTP, Redis, the origin and the cluster.
 */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "cli/access/verbs.h"
#include "cli/serve/blame.h"
#include "cli/serve/serve_access.h"
#include "cli/serve/serve_defaults.h"
#include "cli/serve/serve_dir.h"
#include "cli/serve/serve_listeners.h"
#include "cli/serve/serve_options.h"
#include "cli/serve/serve_redis.h"
#include "cli/util/daemon.h"
#include "cli/util/testclock.h"
#include "server/memcache/memcache.h"
#include "server/server.h"

/* Marks the options for which 0 is a valid value as not given. */
static void set_defaults(void *arg)
{
    struct gb_serve_settings *settings = arg;
    settings->storage.store_mode = GB_SERVE_NOT_GIVEN;
    settings->storage.durability = GB_SERVE_NOT_GIVEN;
    settings->origin.page_bytes = GB_SERVE_ORIGIN_NOT_GIVEN;
    settings->origin.response_spool_bytes = GB_SERVE_ORIGIN_NOT_GIVEN;
    settings->origin.request_spool_bytes = GB_SERVE_ORIGIN_NOT_GIVEN;
    settings->storage.max_downtime_ms = GB_SERVE_NOT_GIVEN;
}

/* ---- protocols ----------------------------------------------------------------------------- */

/* The configuration of each protocol. Listeners point to it, so it must outlive the server. */
struct protocols {
    struct gb_memcache *memcache;
    struct gb_redis *redis; /* NULL: it has no listener */
    struct gb_serve_http http;
    struct gb_grpc_options grpc;
    _Atomic int64_t offset_ms; /* with --test-clock: how far that clock is ahead of real time */
};

/* Creates out->memcache. Call it after out->http is filled, because TLS uses the same
 * certificates. */
static int make_memcache(struct protocols *out, const struct gb_serve_settings *settings,
                         struct goblin_error *error)
{
    struct gb_memcache_options options = {
        .value_max_bytes = settings->value_max_bytes,
        .binding = (enum gb_memcache_binding)settings->memcache_binding,
        .auth_file = settings->auth_file,
        .clock_offset_ms = settings->test_clock ? &out->offset_ms : NULL,
    };
    if (settings->memcache_tls.count > 0) {
        if (out->http.options.certificate_count == 0) {
            return gb_explain_option(error, "--memcache-tls needs a --certificate CHAIN:KEY");
        }
        options.tls = (struct gb_tls_options){
            .certificates = out->http.options.certificates,
            .certificate_count = out->http.options.certificate_count,
            .clients =
                settings->memcache_ca_file != NULL ? GB_TLS_CLIENTS_REQUIRED : GB_TLS_CLIENTS_ANY,
            .ca_file = settings->memcache_ca_file,
        };
    } else if (settings->memcache_ca_file != NULL) {
        return gb_explain_option(error, "--memcache-client-ca needs a --memcache-tls ADDRESS");
    }
    return gb_memcache_create(&out->memcache, &options, error);
}

/* Configures HTTP, memcached, Redis and, for a cluster node, gRPC. Also installs the test clock in
 * `server`. The caller calls destroy_protocols afterwards, even on failure. */
static int make_protocols(struct protocols *out, struct gb_server_options *server,
                          const struct gb_serve_settings *settings, struct goblin_error *error)
{
    if (settings->test_clock) {
        server->store.clock = gb_testclock_read;
        server->store.clock_arg = &out->offset_ms;
    }
    int result =
        gb_serve_http_fill(&out->http, &settings->http_settings, settings->https.count > 0, error);
    out->http.options.value_bytes = settings->value_max_bytes;
    if (result >= 0 && settings->cluster.node.dir != NULL) {
        result =
            gb_serve_cluster_fill_grpc(&out->grpc, &settings->cluster, &out->http.options, error);
    }
    if (result >= 0) {
        result = gb_serve_redis_create(&out->redis, settings, &out->http.options, error);
    }
    if (result < 0) {
        return result;
    }
    return make_memcache(out, settings, error);
}

static void destroy_protocols(struct protocols *protocols)
{
    gb_serve_http_free(&protocols->http);
    gb_memcache_destroy(protocols->memcache);
    gb_redis_destroy(protocols->redis);
}

/* ---- listeners and the server --------------------------------------------------------------- */

static const void *options_of(const struct protocols *protocols, const struct gb_protocol *protocol)
{
    if (protocol == &gb_memcache_protocol) {
        return protocols->memcache;
    }
    if (protocol == &gb_redis_protocol) {
        return protocols->redis;
    }
    if (protocol == &gb_http_protocol) {
        return &protocols->http.options;
    }
    return &protocols->grpc;
}

static int parse_mode(unsigned *out, const char *text, struct goblin_error *error)
{
    char *end = NULL;
    unsigned long mode = text == NULL ? 0700 : strtoul(text, &end, 8);
    if (text != NULL && (text[0] < '0' || text[0] > '7' || *end != '\0' || mode > 0777)) {
        return gb_explain_option(error, "--unix-mode %s: expected octal permissions such as 0770",
                                 text);
    }
    *out = (unsigned)mode;
    return GOBLIN_OK;
}

/* Sets the server options, other than store options, for a standalone server or a node. */
static int fill_server(struct gb_server_options *out, const struct gb_session_settings *store,
                       const struct gb_serve_settings *settings, const struct protocols *protocols,
                       struct goblin_error *error)
{
    out->memory_bytes = store->memory_bytes;
    out->port_file = settings->port_file;
    out->pid_file = settings->pid_file;
    out->threads = (unsigned)settings->threads;
    out->drain_delay_ms = settings->drain_delay_ms;
    out->quiet_start = settings->quiet;
    out->limits = (struct gb_limits_options){
        .network_bytes = settings->network_bytes,
        .connections = (unsigned)settings->connections,
        .excess_waits = settings->connections != 0,
        .streams = (unsigned)settings->uploads,
        .workers = (unsigned)settings->workers,
        .idle_ms = settings->idle_ms,
        .request_ms = settings->request_ms,
        .stall_ms = settings->stall_ms,
        .drain_ms = settings->drain_ms,
    };
    out->log = (struct gb_log_options){
        .file = settings->log_file,
        .access_file = settings->access_file,
        .slow_file = settings->slow_file,
        .slow_ms = settings->slow_ms,
        .format = (enum gb_log_format)settings->log_format,
        .level = (enum goblin_log_level)store->log,
    };
    if (settings->origin.s3 != NULL &&
        settings->memcache.count + settings->memcache_tls.count > 0) {
        return gb_explain_option(error, "--memcache and --memcache-tls cannot be used with --s3: "
                                        "their clients could read every cached object");
    }
    int result =
        gb_serve_origin_fill(&out->origin, &settings->origin, &settings->http_settings, error);
    if (result >= 0) {
        result = parse_mode(&out->unix_mode, settings->unix_mode, error);
    }
    if (result >= 0) {
        result = gb_serve_listeners_fill(out, settings, error);
    }
    for (size_t i = 0; i < out->listen_count; i++) {
        out->listen[i].options = options_of(protocols, out->listen[i].protocol);
    }
    return result;
}

/* Prints `error` with the responsible option and its source. Returns the exit code. */
static enum gb_exit report_error(const struct gb_verb_call *call, int result,
                                 const struct goblin_error *error)
{
    struct goblin_error named = gb_session_field_to_flag(result, error, "--store-size");
    gb_blame_option(gb_serve_options, call->settings, &named);
    gb_config_locate(call->config, &named);
    return gb_print_error(result == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "serve: %s",
                          named.text);
}

/* Completes a message that ends in a `goblin resize` command, or that needs one because the store's
 * own mode does not accept an option. */
static void add_store_to_advice(struct goblin_error *error, const char *store, bool names_mode)
{
    if (!names_mode && strstr(error->text, "only for a cache") != nullptr) {
        const struct goblin_error before = *error;
        gb_explain_set(error, "%.400s: run goblin resize --mode cache", before.text);
    }
    const char *advice = strstr(error->text, "goblin resize --");
    if (advice != NULL && strpbrk(advice, ";,") == NULL && strchr(store, '\'') == NULL) {
        const struct goblin_error before = *error;
        gb_explain_set(error, "%s '%s'", before.text, store);
    }
}

/* Checks, for --check-config, that a standalone server could start. */
static int check_start(const struct gb_server_options *options, struct goblin_error *error)
{
    int result = gb_server_check_files(options, error);
    if (result >= 0) {
        result = gb_server_check_addresses(options, NULL, error);
    }
    if (result >= 0) {
        result = gb_server_check_protocols(options, error);
    }
    return result;
}

/* Runs a server on a local store until shutdown; with --check-config, only validates it. */
static enum gb_exit run_standalone(const struct gb_verb_call *call)
{
    const struct gb_serve_settings *settings = call->settings;
    struct gb_server_options options = {.config_file = call->config->path};
    struct gb_session session;
    struct goblin_error error = {};
    char dir[PATH_MAX] = "";
    int result = GOBLIN_OK;
    if (settings->store == NULL) {
        result = gb_serve_dir_choose(dir, &error);
    }
    if (result >= 0) {
        result = gb_session_prepare(&session, settings->store != NULL ? settings->store : dir,
                                    call->store, &options.store, &error);
    }
    if (result < 0) {
        return report_error(call, result, &error);
    }
    gb_daemon_maximize_file_limit();
    gb_serve_store_fill(&options, &session, &settings->storage);
    struct protocols protocols = {};
    result = gb_serve_store_check_drives(&options.store, &error);
    if (result >= 0) {
        result = make_protocols(&protocols, &options, settings, &error);
    }
    if (result >= 0) {
        result = fill_server(&options, call->store, settings, &protocols, &error);
    }
    if (result >= 0) {
        gb_serve_store_choose_mode(&options, protocols.redis != nullptr,
                                   settings->redis_slots != nullptr);
        result = gb_server_check(&options, &error);
    }
    if (result >= 0) {
        result = gb_serve_access_report(&options, settings, call->config->check, &error);
    }
    if (result >= 0 && call->config->check) {
        result = check_start(&options, &error);
    }
    if (result >= 0 && !call->config->check && settings->store == NULL && options.store.create) {
        result = gb_serve_dir_create(dir, &error);
    }
    if (result >= 0 && !call->config->check) {
        result = gb_server_run(&options, &error);
    }
    if (result == GOBLIN_EOPTION) {
        add_store_to_advice(&error, settings->store != NULL ? settings->store : dir,
                            options.requested_mode != nullptr);
    }
    destroy_protocols(&protocols);
    gb_session_release(&session);
    if (result < 0) {
        return report_error(call, result, &error);
    }
    return GB_EXIT_OK;
}

/* ---- a cluster node ------------------------------------------------------------------------- */

/* Returns GOBLIN_EOPTION if an option was given that cannot be used with --cluster. */
static int reject_standalone_options(const struct gb_serve_settings *settings,
                                     const struct gb_session_settings *store,
                                     struct goblin_error *error)
{
    static const char own_stores[] = "a node uses the stores that goblin cluster init created";
    static const char keeps_all[] = "a node keeps every object";
    static const char synced[] = "every write is synced on a majority";
    const struct {
        const char *name;
        bool given;
        const char *why;
    } options[] = {
        {"store", settings->store != NULL, own_stores},
        {"store-size", settings->storage.store_bytes != 0, own_stores},
        {"segment", settings->storage.segment_bytes != 0, own_stores},
        {"lanes", settings->storage.lanes != 0, own_stores},
        {"heads-dir", store->heads_dir != NULL, own_stores},
        {"store-mode",
         settings->storage.store_mode != GB_SERVE_NOT_GIVEN &&
             settings->storage.store_mode != GOBLIN_MODE_STORE,
         keeps_all},
        {"admit", store->admit != 0, keeps_all},
        {"write-budget", store->write_budget_day_bytes != 0, keeps_all},
        {"max-downtime", settings->storage.max_downtime_ms != GB_SERVE_NOT_GIVEN, keeps_all},
        {"degraded", store->degraded, keeps_all},
        {"durability",
         settings->storage.durability != GB_SERVE_NOT_GIVEN &&
             settings->storage.durability + 1 != GOBLIN_DURABILITY_SYNCED,
         synced},
        {"flush", settings->storage.flush_ms != 0, synced},
        {"origin", settings->origin.url != NULL, "a cluster is not a cache"},
        {"proxy", settings->origin.proxy != NULL, "a cluster is not a cache"},
        {"s3", settings->origin.s3 != NULL, "a cluster is not a cache"},
        {"redis-slots", settings->redis_slots != NULL, "a cluster is not a cache"},
        {"test-clock", settings->test_clock, "the leader keeps a cluster's time"},
    };
    for (size_t i = 0; i < GB_ARRAY_LEN(options); i++) {
        if (options[i].given) {
            return gb_explain_option(error, "--%s cannot be used with --cluster: %s",
                                     options[i].name, options[i].why);
        }
    }
    return GOBLIN_OK;
}

/* Runs a cluster node until shutdown; with --check-config, only validates it. */
static enum gb_exit run_node(const struct gb_verb_call *call)
{
    const struct gb_serve_settings *settings = call->settings;
    struct gb_server_options options = {
        .store = {.io = (enum goblin_io)call->store->io,
                  .caching = (enum goblin_caching)call->store->caching,
                  .residency = (enum goblin_residency)call->store->residency,
                  .index = gb_session_index(call->store),
                  .link_rate_bps = call->store->link_rate_bps,
                  .checkpoint_s = (uint32_t)(settings->storage.checkpoint_ms / 1000)},
        .config_file = call->config->path,
    };
    struct goblin_error error = {};
    struct protocols protocols = {};
    struct gb_cluster *cluster = NULL;
    gb_daemon_maximize_file_limit();
    int result = reject_standalone_options(settings, call->store, &error);
    if (result >= 0) {
        result = make_protocols(&protocols, &options, settings, &error);
    }
    if (result >= 0) {
        result = fill_server(&options, call->store, settings, &protocols, &error);
    }
    if (result >= 0) {
        result = gb_serve_cluster_attach(&cluster, &settings->cluster, &options, &error);
    }
    if (result >= 0) {
        result = gb_server_check(&options, &error);
    }
    if (result >= 0) {
        result = gb_serve_access_report(&options, settings, call->config->check, &error);
    }
    if (result >= 0) {
        result = gb_serve_cluster_run(cluster, &options, call->config->check, &error);
    }
    if (cluster != NULL) {
        gb_cluster_destroy(cluster);
    }
    destroy_protocols(&protocols);
    if (result < 0) {
        return report_error(call, result, &error);
    }
    return GB_EXIT_OK;
}

static enum gb_exit run_serve(const struct gb_verb_call *call)
{
    const struct gb_serve_settings *settings = call->settings;
    struct goblin_error error = {};
    const char *port = settings->port_file;
    /* A file name that consists of digits was probably meant as a port number. */
    if (port != NULL && port[0] != '\0' && port[strspn(port, "0123456789")] == '\0') {
        (void)gb_print_error(
            GB_EXIT_OK,
            "warning: --port-file %s names a file; to choose a port, use --http or "
            "--memcache HOST:%s",
            port, port);
    }
    int result = gb_serve_cluster_check(&settings->cluster, &error);
    if (result < 0) {
        return report_error(call, result, &error);
    }
    struct gb_serve_settings completed = *settings;
    struct gb_verb_call with_defaults = *call;
    gb_serve_defaults_apply(&completed);
    with_defaults.settings = &completed;
    if (settings->cluster.node.dir != NULL) {
        return run_node(&with_defaults);
    }
    return run_standalone(&with_defaults);
}

static const char *const common_options[] = {"memory", "store",     "store-size", "store-mode",
                                             "redis",  "memcache",  "http",       "proxy",
                                             "admin",  "auth-file", "open",       NULL};

const struct gb_verb gb_verbs_serve = {
    .name = "serve",
    .operands = "",
    .summary = "Serves a store over the network",
    .details =
        "Examples:\n"
        "    goblin serve --store /srv/cache --store-size 100G --memory 1G --redis 127.0.0.1:6379\n"
        "    goblin serve --store /srv/mirror --store-size 50G --http :3142 --proxy "
        "http://deb.debian.org\n"
        "    goblin serve --config /etc/goblin/serve.ini --check-config\n\n"
        "Without options, serves a cache in a private directory: memcached on 127.0.0.1:11211\n"
        "and HTTP on 127.0.0.1:8080. ADDRESS is HOST:PORT, [IPV6]:PORT, :PORT or /SOCKET.\n"
        "SIGTERM and SIGUSR1 finish running requests and exit. SIGHUP reopens the logs and\n"
        "reloads certificates, tokens, passwords, S3 keys and the slot map.",
    .options = gb_serve_options,
    .common = common_options,
    .settings_bytes = sizeof(struct gb_serve_settings),
    .set_defaults = set_defaults,
    .operands_max = 0,
    .opens_store = true,
    .configurable = true,
    .run = run_serve,
};
