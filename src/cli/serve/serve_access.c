/* The anonymous access of each listener: see serve_access.h. */
#include "cli/serve/serve_access.h"

#include "cli/util/diagnostics.h"
#include "server/conn/passwords.h"
#include "server/util/tokens.h"

/* Without a file, anyone can write. A line `read anonymous` is the operator's choice. */
static int find_token_level(enum gb_anonymous_level *out, const char *path,
                            struct goblin_error *error)
{
    const struct gb_http_text none = gb_http_text_of(NULL);
    struct gb_tokens *tokens = NULL;
    int result = gb_tokens_load(&tokens, path, error);
    if (tokens == NULL || gb_tokens_check(tokens, none, GB_ROLE_WRITE) == GB_TOKENS_ALLOWED) {
        *out = GB_ANONYMOUS_WRITE;
    } else if (gb_tokens_check(tokens, none, GB_ROLE_READ) == GB_TOKENS_ALLOWED) {
        *out = GB_ANONYMOUS_PUBLIC_READ;
    } else {
        *out = GB_ANONYMOUS_DENIED;
    }
    gb_tokens_free(tokens);
    return result;
}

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

int gb_serve_access_find(struct gb_serve_access *out, const struct gb_serve_settings *settings,
                         struct goblin_error *error)
{
    static const struct gb_anonymous_access refused = {.level = GB_ANONYMOUS_DENIED};
    static const struct gb_anonymous_access no_password = {
        GB_ANONYMOUS_WRITE, "anyone can read, write and flush; use --auth-file"};
    out->redis = settings->auth_file != NULL ? refused : no_password;
    out->memcache = out->redis;
    out->memcache_tls = settings->memcache_ca_file != NULL ? refused : out->memcache;
    out->admin.warning = "anyone can list keys and purge; use --http-tokens";
    out->grpc.warning = "anyone can read, write and delete every key; use --grpc-tokens";
    int result = find_token_level(&out->admin.level, settings->http_settings.tokens_file, error);
    if (result >= 0) {
        result = find_token_level(&out->grpc.level, settings->cluster.grpc_tokens_file, error);
    }
    out->http = find_http_access(settings, out->admin.level);
    out->grpc_tls = settings->cluster.grpc_ca_file != NULL ? refused : out->grpc;
    return result;
}

int gb_serve_access_report(const struct gb_server_options *server,
                           const struct gb_serve_settings *settings, bool only_check,
                           struct goblin_error *error)
{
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
