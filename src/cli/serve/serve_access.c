/* Checks the files of passwords and tokens that `goblin serve` was given. See serve_access.h. */
#include "cli/serve/serve_access.h"

#include <string.h>

#include "cli/util/diagnostics.h"
#include "server/conn/passwords.h"
#include "server/util/tokens.h"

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
    return GOBLIN_OK;
}
