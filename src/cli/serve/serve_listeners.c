/*
 * Builds the listeners of `goblin serve`: see serve_listeners.h.
 *
 * Each option that takes addresses is a *service*. Its credential depends on the protocol:
 * memcached and Redis use the passwords of --auth-file, HTTP and gRPC each use a file of tokens,
 * and some TLS listeners can require client certificates. The admin listener uses HTTP's tokens.
 */
#include "cli/serve/serve_listeners.h"

#include <stdio.h>
#include <string.h>

#include "base/explain.h"
#include "base/macros.h"
#include "cli/serve/serve_defaults.h"
#include "cli/util/diagnostics.h"
#include "server/util/tokens.h"

struct service {
    const char *option;
    const char *protocol;
    const struct gb_option_list *addresses;
    struct gb_exposure exposure;
    bool tls;
    bool admin;
    bool sentinel;
};

/* The exposure of each kind of listener. */
struct credentials {
    struct gb_exposure password;
    struct gb_exposure memcache_tls;
    struct gb_exposure sentinel;
    struct gb_exposure http;
    struct gb_exposure admin;
    struct gb_exposure grpc;
    struct gb_exposure grpc_tls;
};

/* The addresses of a server that was given none. */
static const struct gb_option_list default_memcache = {.items = {"127.0.0.1:11211"}, .count = 1};
static const struct gb_option_list default_http = {.items = {"127.0.0.1:8080"}, .count = 1};

/* ---- credentials ---------------------------------------------------------------------------- */

/* Describes a listener with the token file at `path`, which may be nullptr. */
static int read_tokens(struct gb_exposure *out, const char *path, const char *option,
                       struct goblin_error *error)
{
    struct gb_tokens *tokens = nullptr;
    const int result = gb_tokens_load(&tokens, path, error);
    *out = (struct gb_exposure){.access = GB_KEYS_FOR_ANYONE, .protection = option};
    if (tokens == nullptr) {
        return result;
    }
    if (gb_tokens_check(tokens, gb_http_text_of(nullptr), GB_ROLE_WRITE) == GB_TOKENS_ALLOWED) {
        out->protection = "a token file in which anonymous may only read";
    } else {
        out->access = GB_KEYS_WITH_TOKEN;
    }
    gb_tokens_free(tokens);
    return GOBLIN_OK;
}

static int find_credentials(struct credentials *out, const struct gb_serve_settings *settings,
                            struct goblin_error *error)
{
    constexpr struct gb_exposure required = {.access = GB_KEYS_WITH_LOGIN};
    constexpr struct gb_exposure no_keys = {.access = GB_KEYS_NOT_REACHED};
    const struct gb_exposure no_password = {.access = GB_KEYS_FOR_ANYONE,
                                            .protection = "--auth-file FILE"};
    int result =
        read_tokens(&out->admin, settings->http_settings.tokens_file, "--http-tokens FILE", error);
    if (result >= 0) {
        result = read_tokens(&out->grpc, settings->cluster.grpc_tokens_file, "--grpc-tokens FILE",
                             error);
    }
    const bool is_proxy = settings->origin.proxy != nullptr || settings->origin.s3 != nullptr;
    out->password = settings->auth_file != nullptr ? required : no_password;
    out->memcache_tls = settings->memcache_ca_file != nullptr ? required : out->password;
    out->sentinel = no_keys;
    out->http = is_proxy ? no_keys : out->admin;
    out->grpc_tls = settings->cluster.grpc_ca_file != nullptr ? required : out->grpc;
    return result;
}

/* ---- services ------------------------------------------------------------------------------- */

/* Marks the services that the values of --open name, each of which may be a list with commas. */
static int mark_open(struct service *services, size_t count, const struct gb_option_list *open,
                     struct goblin_error *error)
{
    for (unsigned i = 0; i < open->count; i++) {
        const char *name = open->items[i];
        do {
            const size_t len = strcspn(name, ",");
            struct service *found = services;
            while (found < services + count &&
                   (strlen(found->option) != len || memcmp(found->option, name, len) != 0)) {
                found++;
            }
            if (found == services + count) {
                return gb_explain_option(error,
                                         "--open %.100s: expected the name of a listener's option, "
                                         "such as redis, memcache, http, https, grpc or admin",
                                         open->items[i]);
            }
            found->exposure.is_open = true;
            name += len;
        } while (*name++ != '\0');
    }
    return GOBLIN_OK;
}

static int add_service(struct gb_server_options *out, const struct service *service,
                       struct goblin_error *error)
{
    const struct gb_option_list *addresses = service->addresses;
    const struct gb_protocol *protocol = gb_protocols_find(service->protocol);
    const bool is_default = addresses->source == GB_SOURCE_DEFAULT;
    for (unsigned i = 0; i < addresses->count; i++) {
        if (protocol == nullptr) {
            return gb_explain_option(error, "--%s: not supported by this build", service->option);
        }
        if (out->listen_count == GB_SERVER_ADDRESSES_MAX) {
            return gb_explain_option(error, "at most %u addresses", GB_SERVER_ADDRESSES_MAX);
        }
        struct gb_server_listen *listen = &out->listen[out->listen_count++];
        *listen = (struct gb_server_listen){
            .protocol = protocol,
            .address = addresses->items[i],
            .option = service->option,
            .exposure = service->exposure,
            .tls = service->tls,
            .admin = service->admin,
            .sentinel = service->sentinel,
            /* Connection pools and routers expect idle connections to stay open. */
            .keeps_idle = strcmp(service->protocol, "memcache") == 0 ||
                          strcmp(service->protocol, "redis") == 0,
            .is_optional =
                is_default && addresses != &default_memcache && addresses != &default_http,
        };
        listen->exposure.is_default = is_default;
        if (service->admin) {
            gb_server_complete_admin_address(listen);
        }
    }
    return GOBLIN_OK;
}

static bool has_client_address(const struct gb_serve_settings *settings)
{
    return settings->memcache.count + settings->memcache_tls.count + settings->redis.count +
               settings->redis_tls.count + settings->http.count + settings->https.count +
               settings->cluster.grpc.count + settings->cluster.grpc_tls.count >
           0;
}

/* Returns whether the default memcached listener would get around HTTP's tokens. Unlike HTTP, its
 * protocol has nothing to serve without keys, so it is left out. */
static bool bypasses_tokens(const struct service *memcache, const struct credentials *credentials)
{
    return memcache->exposure.access == GB_KEYS_FOR_ANYONE && !memcache->exposure.is_open &&
           credentials->admin.access == GB_KEYS_WITH_TOKEN;
}

int gb_serve_listeners_fill(struct gb_server_options *out, const struct gb_serve_settings *settings,
                            struct goblin_error *error)
{
    struct credentials by = {};
    int result = find_credentials(&by, settings, error);
    enum { MEMCACHE = 0, HTTP = 6 };
    struct service services[] = {
        [MEMCACHE] = {"memcache", "memcache", &settings->memcache, by.password, .tls = false},
        {"memcache-tls", "memcache", &settings->memcache_tls, by.memcache_tls, .tls = true},
        {"redis", "redis", &settings->redis, by.password, .tls = false},
        {"redis-tls", "redis", &settings->redis_tls, by.password, .tls = true},
        {"redis-sentinel", "redis", &settings->redis_sentinel, by.sentinel, .sentinel = true},
        {"redis-sentinel-tls", "redis", &settings->redis_sentinel_tls, by.sentinel, .tls = true,
         .sentinel = true},
        [HTTP] = {"http", "http", &settings->http, by.http, .tls = false},
        {"https", "http", &settings->https, by.http, .tls = true},
        {"grpc", "grpc", &settings->cluster.grpc, by.grpc, .tls = false},
        {"grpc-tls", "grpc", &settings->cluster.grpc_tls, by.grpc_tls, .tls = true},
        {"admin", "http", &settings->http_settings.admin, by.admin, .admin = true},
    };
    if (result >= 0) {
        result = mark_open(services, GB_ARRAY_LEN(services), &settings->open, error);
    }
    if (result >= 0 && !has_client_address(settings)) {
        if (!gb_serve_defaults_exclude_http()) {
            services[HTTP].addresses = &default_http;
        }
        if (settings->origin.s3 == nullptr && bypasses_tokens(&services[MEMCACHE], &by)) {
            (void)gb_print_error(
                GB_EXIT_OK, "the default memcached listener is off, because HTTP asks for "
                            "tokens; protect it with --auth-file FILE, or give --open memcache");
        } else if (settings->origin.s3 == nullptr) {
            services[MEMCACHE].addresses = &default_memcache;
        }
    }
    for (size_t i = 0; result >= 0 && i < GB_ARRAY_LEN(services); i++) {
        result = add_service(out, &services[i], error);
    }
    if (result < 0) {
        return result;
    }
    return gb_exposure_apply(out->listen, out->listen_count, error);
}
