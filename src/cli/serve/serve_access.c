/*
 * Works out the *anonymous access* of each listening address of `goblin serve`: what a client
 * without credentials can do there. The server uses the result to warn its operator about open
 * listeners; nothing here enforces access. This file also warns about credential files that have no
 * effect.
 *
 * The result depends on the protocol. memcached and Redis use the passwords of --auth-file, HTTP
 * and gRPC each use a file of tokens, and some TLS listeners can require client certificates. The
 * admin listener uses the tokens of HTTP. A result has a *level*, and a warning with the remedy:
 * - DENIED: the client can do nothing.
 * - PUBLIC and PUBLIC_READ: it can only read content that is meant to be public.
 * - READ and WRITE: it can read, or also write, and the operator may not intend that.
 * - UNKNOWN: the token file could not be read.
 *
 * serve_access.h describes the two entry points.
 */
#include "cli/serve/serve_access.h"

#include <string.h>

#include "base/macros.h"
#include "cli/util/diagnostics.h"
#include "server/conn/passwords.h"
#include "server/util/tokens.h"

/* The anonymous access for each kind of listener. `by_password` is for Redis, and for memcached
 * without TLS. */
struct access_by_listener {
    struct gb_anonymous_access memcache_tls;
    struct gb_anonymous_access by_password;
    struct gb_anonymous_access sentinel;
    struct gb_anonymous_access http;
    struct gb_anonymous_access grpc;
    struct gb_anonymous_access grpc_tls;
    struct gb_anonymous_access admin;
};

/* Sets *out to the access that the token file at `path` gives to a client without a token. Without
 * a file, anyone can write. A line `read anonymous` shows that the operator wants public reads. */
static int find_token_level(enum gb_anonymous_level *out, const char *path,
                            struct goblin_error *error)
{
    const struct gb_http_text none = gb_http_text_of(NULL);
    struct gb_tokens *tokens = NULL;
    int result = gb_tokens_load(&tokens, path, error);
    if (result < 0) {
        *out = GB_ANONYMOUS_UNKNOWN;
    } else if (tokens == NULL ||
               gb_tokens_check(tokens, none, GB_ROLE_WRITE) == GB_TOKENS_ALLOWED) {
        *out = GB_ANONYMOUS_WRITE;
    } else if (gb_tokens_check(tokens, none, GB_ROLE_READ) == GB_TOKENS_ALLOWED) {
        *out = GB_ANONYMOUS_PUBLIC_READ;
    } else {
        *out = GB_ANONYMOUS_DENIED;
    }
    gb_tokens_free(tokens);
    return result;
}

/* Returns the access through an HTTP listener, given the level that the token file allows. With
 * --proxy or --s3, the *origin*, the server whose responses are cached, decides who gets what. */
static struct gb_anonymous_access find_http_access(const struct gb_serve_settings *settings,
                                                   enum gb_anonymous_level by_tokens)
{
    if (settings->origin.proxy != NULL || settings->origin.s3 != NULL) {
        return (struct gb_anonymous_access){.level = GB_ANONYMOUS_PUBLIC}; /* the origin decides */
    }
    if (by_tokens == GB_ANONYMOUS_WRITE && settings->http_settings.read_only) {
        return (struct gb_anonymous_access){GB_ANONYMOUS_READ,
                                            "anyone can read every object; use --http-tokens"};
    }
    return (struct gb_anonymous_access){
        by_tokens, settings->origin.url != NULL
                       ? "anyone can replace the origin's files with PUT; use --proxy, "
                         "--http-read-only or --http-tokens"
                       : "anyone can read, write and delete every object; use --http-tokens"};
}

/* Fills in all of `out`, even if a token file cannot be read. Returns the error of that file. */
static int find_all(struct access_by_listener *out, const struct gb_serve_settings *settings,
                    struct goblin_error *error)
{
    static const struct gb_anonymous_access refused = {.level = GB_ANONYMOUS_DENIED};
    static const struct gb_anonymous_access no_password = {
        GB_ANONYMOUS_WRITE, "anyone can read, write and flush; use --auth-file"};
    static const struct gb_anonymous_access open_sentinel = {
        GB_ANONYMOUS_WRITE,
        "anyone can list the nodes, and is sent to their Redis ports; use --auth-file"};
    out->by_password = settings->auth_file != NULL ? refused : no_password;
    out->sentinel = settings->auth_file != NULL ? refused : open_sentinel;
    out->memcache_tls = settings->memcache_ca_file != NULL ? refused : out->by_password;
    out->admin.warning = "anyone can list keys and purge; use --http-tokens";
    out->grpc.warning = "anyone can read, write and delete every key; use --grpc-tokens";
    const int grpc = find_token_level(&out->grpc.level, settings->cluster.grpc_tokens_file, error);
    const int http =
        find_token_level(&out->admin.level, settings->http_settings.tokens_file, error);
    out->http = find_http_access(settings, out->admin.level);
    out->grpc_tls = settings->cluster.grpc_ca_file != NULL ? refused : out->grpc;
    return http < 0 ? http : grpc;
}

/* `option` is the name of the option that created the listener, such as "https" or "grpc-tls". */
static struct gb_anonymous_access access_of(const struct access_by_listener *all,
                                            const char *option)
{
    if (gb_has_prefix(option, "http")) {
        return all->http;
    }
    if (strcmp(option, "admin") == 0) {
        return all->admin;
    }
    if (gb_has_prefix(option, "grpc")) {
        return strcmp(option, "grpc") == 0 ? all->grpc : all->grpc_tls;
    }
    if (gb_has_prefix(option, "redis-sentinel")) {
        return all->sentinel;
    }
    return strcmp(option, "memcache-tls") == 0 ? all->memcache_tls : all->by_password;
}

int gb_serve_access_find(const void *settings, struct gb_server_listen *listen, size_t count,
                         struct goblin_error *error)
{
    struct access_by_listener all;
    const int result = find_all(&all, settings, error);
    for (size_t i = 0; i < count; i++) {
        listen[i].access = access_of(&all, listen[i].option);
    }
    return result;
}

static bool serves(const struct gb_server_options *server, const char *protocol)
{
    for (size_t i = 0; i < server->listen_count; i++) {
        if (strcmp(server->listen[i].protocol->name, protocol) == 0) {
            return true;
        }
    }
    return false;
}

/* Warns if a token file protects no listener, or has no token. The file is read more than once, so
 * a pipe appears empty too; that is why the warning asks for a regular file. */
static void check_tokens(const char *option, const char *path, bool has_listener)
{
    struct gb_tokens *tokens = NULL;
    if (path != NULL && !has_listener) {
        (void)gb_print_error(GB_EXIT_OK, "warning: --%s protects no listener of this server",
                             option);
    }
    if (gb_tokens_load(&tokens, path, &(struct goblin_error){}) >= 0 && tokens != NULL &&
        gb_tokens_are_empty(tokens)) {
        (void)gb_print_error(GB_EXIT_OK,
                             "warning: --%s %s has no token, so every client is refused; it must "
                             "be a regular file with lines ROLE TOKEN",
                             option, path);
    }
    gb_tokens_free(tokens);
}

/* `only_check` is true for --check-config, which starts no server. It then fails for a bad password
 * file, and prints the warnings about open listeners that a starting server would log. */
int gb_serve_access_report(const struct gb_server_options *server,
                           const struct gb_serve_settings *settings, bool only_check,
                           struct goblin_error *error)
{
    check_tokens("http-tokens", settings->http_settings.tokens_file, serves(server, "http"));
    check_tokens("grpc-tokens", settings->cluster.grpc_tokens_file, serves(server, "grpc"));
    if (settings->auth_file != NULL && !serves(server, "memcache") && !serves(server, "redis")) {
        (void)gb_print_error(GB_EXIT_OK,
                             "warning: --auth-file protects no listener of this server; "
                             "HTTP needs --http-tokens");
    }
    if (settings->auth_file != NULL) {
        int result = gb_passwords_check_file(settings->auth_file, error);
        if (result < 0 && only_check) {
            return result;
        }
        if (error->text[0] != '\0') {
            (void)gb_print_error(GB_EXIT_OK, "warning: %s", error->text);
            error->text[0] = '\0';
        }
    }
    for (size_t i = 0; only_check && i < server->listen_count; i++) {
        const struct gb_server_listen *listen = &server->listen[i];
        if (gb_exposure_applies(server->listen, server->listen_count, i)) {
            (void)gb_print_error(GB_EXIT_OK, "warning: --%s %s: %s", listen->option,
                                 listen->address, listen->access.warning);
        }
    }
    return GOBLIN_OK;
}
