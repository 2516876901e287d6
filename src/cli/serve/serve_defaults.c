/* The defaults of a container image: see serve_defaults.h. */
#include "cli/serve/serve_defaults.h"

#include <stdlib.h>

#include "cli/config/config.h"
#include "cli/util/diagnostics.h"

/* An image's variable cannot be removed, so the option's own variable cancels it even if that is
 * empty. Returns whether the default was used. */
static bool add_listener(struct gb_option_list *list, const char *variable, const char *fallback)
{
    const char *address = gb_config_variable(fallback);
    if (address == NULL || list->count > 0 || getenv(variable) != NULL) {
        return false;
    }
    list->items[list->count++] = address;
    return true;
}

bool gb_serve_defaults_exclude_http(void)
{
    return gb_config_variable("GOBLIN_DEFAULT_HTTP") != NULL && getenv("GOBLIN_HTTP") != NULL;
}

void gb_serve_defaults_apply(struct gb_serve_settings *settings)
{
    (void)add_listener(&settings->http_settings.admin, "GOBLIN_ADMIN", "GOBLIN_DEFAULT_ADMIN");
    if (settings->cluster.node.dir != NULL) {
        return;
    }
    if (settings->store == NULL) {
        settings->store = gb_config_variable("GOBLIN_DEFAULT_STORE");
    }
    if (add_listener(&settings->http, "GOBLIN_HTTP", "GOBLIN_DEFAULT_HTTP") &&
        settings->auth_file != NULL && settings->http_settings.tokens_file == NULL &&
        settings->origin.proxy == NULL && settings->origin.s3 == NULL) {
        (void)gb_print_error(GB_EXIT_OK,
                             "warning: HTTP is on by default, at %s, and needs no password of "
                             "--auth-file; set GOBLIN_HTTP= to turn it off, or use --http-tokens",
                             settings->http.items[0]);
    }
}
