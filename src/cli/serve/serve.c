/*
 * The verb `goblin serve`. Defines its options, converts them to a struct gb_server_options, and
 * runs a standalone server or, with --cluster, a cluster node. The serve_*.c files convert the
 * options for the store, HTTP, the origin and the cluster.
 */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/bits.h"
#include "base/explain.h"
#include "base/macros.h"
#include "cli/access/verbs.h"
#include "cli/serve/blame.h"
#include "cli/serve/serve_cluster.h"
#include "cli/serve/serve_dir.h"
#include "cli/serve/serve_http.h"
#include "cli/serve/serve_origin.h"
#include "cli/serve/serve_store.h"
#include "cli/util/daemon.h"
#include "cli/util/testclock.h"
#include "server/memcache/memcache.h"
#include "server/server.h"

/* The parsed options. The table serve_options describes each field. */
struct serve_settings {
    struct gb_option_list memcache;
    struct gb_option_list memcache_tls;
    const char *memcache_ca_file;
    int memcache_binding;
    struct gb_option_list http;
    struct gb_option_list https;
    struct gb_serve_http_settings http_settings;
    uint64_t value_max_bytes;
    const char *auth_file;
    bool test_clock;
    const char *store;
    struct gb_serve_store_settings storage;
    uint64_t threads;
    uint64_t workers;
    uint64_t uploads;
    uint64_t connections;
    uint64_t network_bytes;
    int64_t idle_ms;
    int64_t request_ms;
    int64_t stall_ms;
    int64_t drain_ms;
    int64_t drain_delay_ms;
    const char *unix_mode;
    const char *port_file;
    const char *pid_file;
    const char *log_file;
    int log_format;
    const char *access_file;
    const char *slow_file;
    int64_t slow_ms;
    bool quiet;
    struct gb_serve_origin_settings origin;
    struct gb_serve_cluster_settings cluster;
};

#define AT(member) offsetof(struct serve_settings, member)

static const struct gb_option serve_options[] = {
    {.name = "memcache",
     .topic = "Listeners",
     .kind = GB_OPTION_LIST,
     .offset = AT(memcache),
     .value = "ADDRESS",
     .help = "serve the memcached protocol at this address"},
    {.name = "memcache-protocol",
     .kind = GB_OPTION_CHOICE,
     .offset = AT(memcache_binding),
     .value = "auto|ascii|binary",
     .help = "the memcached protocols that clients may speak (default: auto, all)"},
    GB_OPTION_ROW(LIST, "http", serve_settings, http, "ADDRESS", "serve HTTP at this address"),
    GB_OPTION_ROW(CHOICE, "http-put-status", serve_settings, http_settings.put_status, "auto|200",
                  "status of a successful PUT (default: auto, 201 if new and 204 if replaced)"),
    GB_OPTION_ROW(LIST, "http-store-header", serve_settings, http_settings.stored_headers, "HEADER",
                  "also store this header of a PUT, and return it with the object"),
    GB_OPTION_ROW(LIST, "admin", serve_settings, http_settings.admin, "ADDRESS",
                  "serve metrics, status, health, listing and purge; a bare port is on 127.0.0.1"),
    {.name = "unix-mode",
     .kind = GB_OPTION_TEXT,
     .offset = AT(unix_mode),
     .value = "OCTAL",
     .help = "permissions of unix sockets (default: 0700)"},
    {.name = "port-file",
     .kind = GB_OPTION_TEXT,
     .offset = AT(port_file),
     .value = "FILE",
     .help = "write one line, PROTOCOL ADDRESS, per listener to FILE"},
    {.name = "store",
     .topic = "Storage",
     .kind = GB_OPTION_TEXT,
     .offset = AT(store),
     .value = "DIR[,DIR]",
     .help = "one directory per drive; created if absent (default: the user's cache directory)"},
    {.name = "store-size",
     .kind = GB_OPTION_SIZE,
     .offset = AT(storage.store_bytes),
     .value = "SIZE",
     .least = 1,
     .help = "disk space; resizes a cache (default: as it is, or 8G up to 1/4 of the free space)"},
    {.name = "store-mode",
     .kind = GB_OPTION_CHOICE,
     .offset = AT(storage.store_mode),
     .value = "cache|store",
     .help = "when full, a cache evicts and a store refuses writes (default: as it is, or cache)"},
    {.name = "no-create",
     .kind = GB_OPTION_FLAG,
     .offset = AT(storage.no_create),
     .help = "fail if there is no store, as when its drive is not mounted"},
    {.name = "segment",
     .kind = GB_OPTION_SIZE,
     .offset = AT(storage.segment_bytes),
     .value = "SIZE",
     .least = GB_MIB,
     .most = GB_GIB,
     .help = "segment size of a new store (default: chosen from the store's size)"},
    {.name = "lanes",
     .kind = GB_OPTION_COUNT,
     .offset = AT(storage.lanes),
     .value = "N",
     .least = 1,
     .most = 16,
     .help = "append streams of a new store (default: chosen from CPUs, drives and memory)"},
    {.name = "durability",
     .kind = GB_OPTION_CHOICE,
     .offset = AT(storage.durability),
     .value = "none|written|synced",
     .help = "acknowledge at once, after the write, or after fdatasync (default: none)"},
    {.name = "flush",
     .kind = GB_OPTION_DURATION,
     .offset = AT(storage.flush_ms),
     .value = "TIME",
     .least = 1,
     .most = 3600000,
     .help = "longest time a write stays buffered with durability none (default: 1s)"},
    {.name = "checkpoint",
     .kind = GB_OPTION_DURATION,
     .offset = AT(storage.checkpoint_ms),
     .value = "TIME",
     .least = 1000,
     .most = UINT64_C(1000) * INT32_MAX,
     .help = "least time between checkpoints of the index (default: 5m)"},
    {.name = "max-downtime",
     .kind = GB_OPTION_DURATION,
     .offset = AT(storage.max_downtime_ms),
     .value = "TIME",
     .help = "start a cache empty if it was down for longer; 0: always (default: no limit)"},
    {.name = "memcache-tls",
     .topic = "TLS",
     .kind = GB_OPTION_LIST,
     .offset = AT(memcache_tls),
     .value = "ADDRESS",
     .help = "serve the memcached protocol over TLS; needs --certificate"},
    {.name = "https",
     .kind = GB_OPTION_LIST,
     .offset = AT(https),
     .value = "ADDRESS",
     .help = "serve HTTPS; needs --certificate"},
    {.name = "certificate",
     .kind = GB_OPTION_LIST,
     .offset = AT(http_settings.certificates),
     .value = "CHAIN:KEY",
     .help = "chain and key files, or one with both; repeat to select by server name (SNI)"},
    {.name = "memcache-client-ca",
     .kind = GB_OPTION_TEXT,
     .offset = AT(memcache_ca_file),
     .value = "FILE",
     .help = "require TLS client certificates from this CA (default: off)"},
    {.name = "auth-file",
     .topic = "Access control",
     .kind = GB_OPTION_TEXT,
     .offset = AT(auth_file),
     .value = "FILE",
     .help = "require memcached clients to log in; one NAME:PASSWORD per line (default: off)"},
    {.name = "http-tokens",
     .kind = GB_OPTION_TEXT,
     .offset = AT(http_settings.tokens_file),
     .value = "FILE",
     .help = "require tokens listed in FILE, as Bearer or Basic (default: open access)"},
    {.name = "http-read-only",
     .kind = GB_OPTION_FLAG,
     .offset = AT(http_settings.read_only),
     .help = "reject PUT and DELETE"},
    {.name = "http-origins",
     .kind = GB_OPTION_TEXT,
     .offset = AT(http_settings.origins),
     .value = "ORIGINS",
     .help = "allowed CORS origins, space-separated, or * (default: none)"},
    {.name = "http-map",
     .kind = GB_OPTION_LIST,
     .offset = AT(http_settings.rules),
     .value = "[HOST]/PATH=KEY",
     .help = "map a host and path prefix to a key prefix (default: /=)"},
    {.name = "max-value",
     .topic = "Limits",
     .kind = GB_OPTION_SIZE,
     .offset = AT(value_max_bytes),
     .value = "SIZE",
     .least = 1,
     .help = "largest value accepted (default: 1G)"},
    {.name = "threads",
     .kind = GB_OPTION_COUNT,
     .offset = AT(threads),
     .value = "N",
     .least = 1,
     .most = 1u << 20,
     .help = "event loops; lowered to fit the limits (default: one per usable CPU)"},
    {.name = "workers",
     .kind = GB_OPTION_COUNT,
     .offset = AT(workers),
     .value = "N",
     .least = 1,
     .most = 1024,
     .help =
         "maximum threads for blocking disk operations (default: 32; fewer below 64M of memory)"},
    {.name = "uploads",
     .kind = GB_OPTION_COUNT,
     .offset = AT(uploads),
     .value = "N",
     .least = 1,
     .most = 4096,
     .help = "uploads written to the store at once (default: 64); up to half (16 at the default "
             "memory) as they arrive, others after spooling"},
    {.name = "connections",
     .kind = GB_OPTION_COUNT,
     .offset = AT(connections),
     .value = "N",
     .least = 1,
     .most = 1000000,
     .help = "maximum connections; others wait, or get HTTP 503 (default: from the limits on open "
             "files and memory)"},
    {.name = "network-memory",
     .kind = GB_OPTION_SIZE,
     .offset = AT(network_bytes),
     .value = "SIZE",
     .least = GB_MIB,
     .help = "memory for connections and their buffers (default: an eighth of --memory)"},
    {.name = "idle-timeout",
     .topic = "Timeouts",
     .kind = GB_OPTION_DURATION,
     .offset = AT(idle_ms),
     .value = "TIME",
     .least = 1,
     .help = "close connections that are idle this long (default: 10m; memcached: never)"},
    {.name = "request-timeout",
     .kind = GB_OPTION_DURATION,
     .offset = AT(request_ms),
     .value = "TIME",
     .least = 1,
     .help = "time allowed to send a request, or each 64K of it (default: 1m)"},
    {.name = "stall-timeout",
     .kind = GB_OPTION_DURATION,
     .offset = AT(stall_ms),
     .value = "TIME",
     .least = 1,
     .help = "time allowed to receive a response, or each 64K of it (default: 1m)"},
    {.name = "drain-timeout",
     .kind = GB_OPTION_DURATION,
     .offset = AT(drain_ms),
     .value = "TIME",
     .least = 1,
     .help = "time allowed for running requests at shutdown (default: 30s)"},
    {.name = "drain-delay",
     .kind = GB_OPTION_DURATION,
     .offset = AT(drain_delay_ms),
     .value = "TIME",
     .most = 86400000,
     .help = "keep serving this long after SIGTERM, while /readyz says 503 (default: 0)"},
    {.name = "proxy",
     .topic = "Caching an origin",
     .kind = GB_OPTION_TEXT,
     .offset = AT(origin.proxy),
     .value = "URL",
     .help = "be a caching reverse proxy for http[s]://HOST[:PORT][/PATH]"},
    GB_OPTION_ROW(TEXT, "origin", serve_settings, origin.url, "URL",
                  "keep the store's own routes, and fetch misses from this URL"),
    GB_OPTION_ROW(TEXT, "s3", serve_settings, origin.s3, "URL",
                  "cache an S3 endpoint, for clients whose keys this server has"),
    GB_OPTION_LIMITED(DURATION, "s3-ttl", serve_settings, origin.s3_ttl_ms, 0, INT64_C(1) << 40,
                      "TIME", "serve an object this long without asking S3 (default: 0)"),
    GB_OPTION_ROW(LIST, "s3-domain", serve_settings, origin.s3_domains, "NAME",
                  "serve buckets as BUCKET.NAME, and refuse unknown host names"),
    GB_OPTION_ROW(FLAG, "preserve-host", serve_settings, origin.preserve_host, NULL,
                  "send the client's Host and X-Forwarded-Proto, and cache each host apart"),
    GB_OPTION_ROW(LIST, "trusted-proxy", serve_settings, origin.trusted_proxies, "CIDR",
                  "keep the X-Forwarded-Proto of a front proxy at these addresses"),
    GB_OPTION_ROW(LIST, "bypass-cookie", serve_settings, origin.bypass_cookies, "NAME",
                  "do not use the cache for requests with this cookie; NAME* matches a prefix"),
    GB_OPTION_ROW(LIST, "bypass-path", serve_settings, origin.path_rules[GB_PATH_RULE_BYPASS],
                  "PREFIX", "do not use the cache for these paths, however they are spelled"),
    GB_OPTION_ROW(LIST, "drop-cookies", serve_settings,
                  origin.path_rules[GB_PATH_RULE_DROP_COOKIES], "PREFIX",
                  "remove Cookie and Set-Cookie on these paths"),
    GB_OPTION_ROW(LIST, "path-ttl", serve_settings, origin.path_rules[GB_PATH_RULE_TTL],
                  "PREFIX=TIME", "replace the origin's lifetime and no-cache on these paths"),
    GB_OPTION_ROW(LIST, "drop-query", serve_settings, origin.path_rules[GB_PATH_RULE_DROP_QUERY],
                  "PARAMETER",
                  "remove this query parameter from requests; a final * matches any rest"),
    GB_OPTION_ROW(FLAG, "ignore-1xx", serve_settings, origin.drop_1xx, NULL,
                  "do not forward interim responses such as 103 Early Hints"),
    GB_OPTION_ROW(TEXT, "origin-moved-from", serve_settings, origin.moved_from, "URL",
                  "the origin's former URL, whose stored responses stay valid"),
    {.name = "origin-timeout",
     .kind = GB_OPTION_DURATION,
     .offset = AT(origin.timeout_ms),
     .value = "TIME",
     .least = 1,
     .help = "give up when the origin is silent this long (default: 30s; S3 writes: 15m)"},
    {.name = "origin-connections",
     .kind = GB_OPTION_COUNT,
     .offset = AT(origin.connections),
     .value = "N",
     .least = 1,
     .most = 65536,
     .help = "maximum connections to the origin; other requests wait (default: as many as memory "
             "allows)"},
    {.name = "origin-object",
     .kind = GB_OPTION_SIZE,
     .offset = AT(origin.object_bytes),
     .value = "SIZE",
     .least = 1,
     .help = "largest response to cache (default: 1G whole, and any size in pages)"},
    GB_OPTION_LIMITED(SIZE, "origin-page", serve_settings, origin.page_bytes, 0, 64 << 20, "SIZE",
                      "page size for ranges and huge objects; 0: no pages (default: 1M)"),
    GB_OPTION_LIMITED(COUNT, "origin-ahead", serve_settings, origin.streams, 1, 64, "N",
                      "maximum parallel streams for one long download (default: 8)"),
    {.name = "origin-redirects",
     .kind = GB_OPTION_COUNT,
     .offset = AT(origin.redirects),
     .value = "N",
     .most = 50,
     .help = "redirects to follow (default: 0, pass them to the client)"},
    GB_OPTION_ROW(TEXT, "origin-ca", serve_settings, origin.ca_file, "FILE",
                  "CA certificates for an HTTPS origin (default: the system's)"),
    {.name = "log-file",
     .topic = "Logging",
     .kind = GB_OPTION_TEXT,
     .offset = AT(log_file),
     .value = "FILE",
     .help = "event log (default: standard error)"},
    {.name = "log-format",
     .kind = GB_OPTION_CHOICE,
     .offset = AT(log_format),
     .value = "text|json",
     .help = "format of all logs (default: text)"},
    {.name = "access-log",
     .kind = GB_OPTION_TEXT,
     .offset = AT(access_file),
     .value = "FILE",
     .help = "log every request; - is standard output (default: off)"},
    {.name = "slow-log",
     .kind = GB_OPTION_TEXT,
     .offset = AT(slow_file),
     .value = "FILE",
     .help = "log of slow requests (default: the event log)"},
    {.name = "slow",
     .kind = GB_OPTION_DURATION,
     .offset = AT(slow_ms),
     .value = "TIME",
     .least = 1,
     .help = "log requests that take longer than this (default: off)"},
    {.name = "quiet",
     .kind = GB_OPTION_FLAG,
     .offset = AT(quiet),
     .help = "do not print connection hints at startup"},
    {.name = "pid-file",
     .topic = "Process",
     .kind = GB_OPTION_TEXT,
     .offset = AT(pid_file),
     .value = "FILE",
     .help = "write the process ID to FILE"},
    {.name = "test-clock",
     .kind = GB_OPTION_FLAG,
     .offset = AT(test_clock),
     .help = "for tests: let memcached's debugtime command move the expiry clock"},
    GB_SERVE_CLUSTER_OPTIONS(serve_settings),
    {0},
};

const struct gb_serve_cluster_settings *gb_serve_cluster_settings_of(const void *serve_settings)
{
    return &((const struct serve_settings *)serve_settings)->cluster;
}

/* Marks the options for which 0 is a valid value as not given. */
static void set_defaults(void *arg)
{
    struct serve_settings *settings = arg;
    settings->storage.store_mode = GB_SERVE_NOT_GIVEN;
    settings->storage.durability = GB_SERVE_NOT_GIVEN;
    settings->origin.page_bytes = GB_SERVE_ORIGIN_NOT_GIVEN;
    settings->storage.max_downtime_ms = GB_SERVE_NOT_GIVEN;
}

/* ---- protocols ----------------------------------------------------------------------------- */

/* The configuration of each protocol. Listeners point to it, so it must outlive the server. */
struct protocols {
    struct gb_memcache *memcache;
    struct gb_serve_http http;
    struct gb_grpc_options grpc;
    _Atomic int64_t offset_ms; /* with --test-clock: how far that clock is ahead of real time */
};

/* Creates out->memcache. Call it after out->http is filled, because TLS uses the same
 * certificates. */
static int make_memcache(struct protocols *out, const struct serve_settings *settings,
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

/* Configures HTTP, memcached and, for a cluster node, gRPC. Also installs the test clock in
 * `server`. The caller calls destroy_protocols afterwards, even on failure. */
static int make_protocols(struct protocols *out, struct gb_server_options *server,
                          const struct serve_settings *settings, struct goblin_error *error)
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
    return result < 0 ? result : make_memcache(out, settings, error);
}

static void destroy_protocols(struct protocols *protocols)
{
    gb_serve_http_free(&protocols->http);
    gb_memcache_destroy(protocols->memcache);
}

/* ---- listeners and the server --------------------------------------------------------------- */

/* The addresses of one listener option, and how to serve them (see struct gb_server_listen). */
struct service {
    const char *option; /* the option's name, for messages */
    const char *protocol;
    const struct gb_option_list *addresses;
    const void *options;
    const char *if_exposed;
    bool tls;
    bool admin;
};

static int add_service(struct gb_server_options *out, const struct service *service,
                       struct goblin_error *error)
{
    const struct gb_protocol *found = gb_protocols_find(service->protocol);
    for (unsigned i = 0; i < service->addresses->count; i++) {
        if (found == NULL) {
            return gb_explain_option(error, "--%s: not supported by this build", service->option);
        }
        if (out->listen_count == GB_SERVER_ADDRESSES_MAX) {
            return gb_explain_option(error, "at most %u addresses", GB_SERVER_ADDRESSES_MAX);
        }
        out->listen[out->listen_count++] = (struct gb_server_listen){
            .protocol = found,
            .options = service->options,
            .address = service->addresses->items[i],
            .exposure_warning = service->if_exposed,
            .tls = service->tls,
            .admin = service->admin,
            /* Memcached connection pools and routers expect idle connections to stay open. */
            .keeps_idle = found == &gb_memcache_protocol,
        };
    }
    return GOBLIN_OK;
}

/* Returns the warning to log if other hosts can reach an HTTP listener, or NULL. */
static const char *http_exposure_warning(const struct serve_settings *settings,
                                         const struct gb_serve_http *http)
{
    return settings->origin.url != NULL && http->open_to_writes && !http->options.read_only
               ? "anyone can replace the origin's files with PUT; use --proxy, --http-read-only or "
                 "--http-tokens"
               : NULL;
}

/* Adds a listener for every address in the settings. If no address is given other than --admin,
 * uses the default addresses; with --s3, only the one for HTTP. */
static int add_services(struct gb_server_options *out, const struct serve_settings *settings,
                        const struct protocols *protocols, struct goblin_error *error)
{
    static const struct gb_option_list default_memcache = {.items = {"127.0.0.1:11211"},
                                                           .count = 1};
    static const struct gb_option_list default_http = {.items = {"127.0.0.1:8080"}, .count = 1};
    bool use_defaults = settings->memcache.count + settings->memcache_tls.count +
                            settings->http.count + settings->https.count +
                            settings->cluster.grpc.count + settings->cluster.grpc_tls.count ==
                        0;
    const struct service services[] = {
        {.option = "memcache",
         .protocol = "memcache",
         .addresses =
             use_defaults && settings->origin.s3 == NULL ? &default_memcache : &settings->memcache,
         .options = protocols->memcache},
        {.option = "memcache-tls",
         .protocol = "memcache",
         .addresses = &settings->memcache_tls,
         .options = protocols->memcache,
         .tls = true},
        {.option = "http",
         .protocol = "http",
         .addresses = use_defaults ? &default_http : &settings->http,
         .options = &protocols->http.options,
         .if_exposed = http_exposure_warning(settings, &protocols->http)},
        {.option = "https",
         .protocol = "http",
         .addresses = &settings->https,
         .options = &protocols->http.options,
         .if_exposed = http_exposure_warning(settings, &protocols->http),
         .tls = true},
        {.option = "grpc",
         .protocol = "grpc",
         .addresses = &settings->cluster.grpc,
         .options = &protocols->grpc},
        {.option = "grpc-tls",
         .protocol = "grpc",
         .addresses = &settings->cluster.grpc_tls,
         .options = &protocols->grpc,
         .tls = true},
        {.option = "admin",
         .protocol = "http",
         .addresses = &protocols->http.admin,
         .options = &protocols->http.options,
         .if_exposed =
             protocols->http.open_to_writes ? "anyone can purge; use --http-tokens" : NULL,
         .admin = true},
    };
    int result = GOBLIN_OK;
    for (size_t i = 0; result >= 0 && i < GB_ARRAY_LEN(services); i++) {
        result = add_service(out, &services[i], error);
    }
    return result;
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
                       const struct serve_settings *settings, const struct protocols *protocols,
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
    result = result < 0 ? result : parse_mode(&out->unix_mode, settings->unix_mode, error);
    return result < 0 ? result : add_services(out, settings, protocols, error);
}

/* Prints `error` with the responsible option and its source. Returns the exit code. */
static enum gb_exit report_error(const struct gb_verb_call *call, int result,
                                 const struct goblin_error *error)
{
    struct goblin_error named = gb_session_field_to_flag(result, error, "--store-size");
    gb_blame_option(serve_options, call->settings, &named);
    gb_config_locate(call->config, &named);
    return gb_print_error(result == GOBLIN_EOPTION ? GB_EXIT_USAGE : GB_EXIT_ERROR, "serve: %s",
                          named.text);
}

/* Runs a server on a local store until shutdown; with --check-config, only validates it. */
static enum gb_exit run_standalone(const struct gb_verb_call *call)
{
    const struct serve_settings *settings = call->settings;
    struct gb_server_options options = {.config_file = call->config->path};
    struct gb_session session;
    struct goblin_error error = {{0}};
    char dir[PATH_MAX] = "";
    int result = settings->store != NULL ? GOBLIN_OK : gb_serve_dir_choose(dir, &error);
    if (result >= 0) {
        result = gb_session_prepare(&session, settings->store != NULL ? settings->store : dir,
                                    call->store, &options.store, &error);
    }
    if (result < 0) {
        return report_error(call, result, &error);
    }
    gb_daemon_maximize_file_limit();
    gb_serve_store_fill(&options, &session, &settings->storage);
    struct protocols protocols = {0};
    result = make_protocols(&protocols, &options, settings, &error);
    if (result >= 0) {
        result = fill_server(&options, call->store, settings, &protocols, &error);
    }
    if (result >= 0) {
        result = gb_server_check(&options, &error);
    }
    if (result >= 0 && call->config->check) {
        result = gb_server_check_files(&options, &error);
        result = result < 0 ? result : gb_server_check_addresses(&options, NULL, &error);
    }
    if (result >= 0 && !call->config->check && settings->store == NULL && options.store.create) {
        result = gb_serve_dir_create(dir, &error);
    }
    if (result >= 0 && !call->config->check) {
        result = gb_server_run(&options, &error);
    }
    destroy_protocols(&protocols);
    gb_session_release(&session);
    return result < 0 ? report_error(call, result, &error) : GB_EXIT_OK;
}

/* ---- a cluster node ------------------------------------------------------------------------- */

/* Returns GOBLIN_EOPTION if an option was given that cannot be used with --cluster. */
static int reject_standalone_options(const struct serve_settings *settings,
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
        {"store-mode", settings->storage.store_mode == GOBLIN_MODE_CACHE, keeps_all},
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
    const struct serve_settings *settings = call->settings;
    struct gb_server_options options = {
        .store = {.io = (enum goblin_io)call->store->io,
                  .caching = (enum goblin_caching)call->store->caching,
                  .residency = (enum goblin_residency)call->store->residency,
                  .index = gb_session_index(call->store),
                  .link_rate_bps = call->store->link_rate_bps,
                  .checkpoint_s = (uint32_t)(settings->storage.checkpoint_ms / 1000)},
        .config_file = call->config->path,
    };
    struct goblin_error error = {{0}};
    struct protocols protocols = {0};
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
        result = gb_serve_cluster_run(cluster, &options, call->config->check, &error);
    }
    if (cluster != NULL) {
        gb_cluster_destroy(cluster);
    }
    destroy_protocols(&protocols);
    return result < 0 ? report_error(call, result, &error) : GB_EXIT_OK;
}

static enum gb_exit run_serve(const struct gb_verb_call *call)
{
    const struct serve_settings *settings = call->settings;
    struct goblin_error error = {{0}};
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
    return settings->cluster.node.dir != NULL ? run_node(call) : run_standalone(call);
}

const struct gb_verb gb_verbs_serve = {
    .name = "serve",
    .operands = "",
    .summary = "Serves a store over the network",
    .details =
        "Without options, serves a cache in a private directory: memcached on 127.0.0.1:11211\n"
        "and HTTP on 127.0.0.1:8080. ADDRESS is HOST:PORT, [IPV6]:PORT, :PORT or /SOCKET.\n"
        "SIGTERM and SIGUSR1 finish running requests and exit. SIGHUP reopens the logs and\n"
        "reloads certificates, tokens, passwords and S3 keys.",
    .options = serve_options,
    .settings_bytes = sizeof(struct serve_settings),
    .set_defaults = set_defaults,
    .operands_max = 0,
    .opens_store = true,
    .configurable = true,
    .run = run_serve,
};
