/*
 * Applies the defaults that a container image sets for `goblin serve` in the environment:
 * GOBLIN_DEFAULT_STORE, GOBLIN_DEFAULT_HTTP and GOBLIN_DEFAULT_ADMIN, for --store, --http and
 * --admin. Each is used only if the user has not set the option in any other way. A node of a
 * cluster gets only the admin listener. serve_defaults.h describes the calls.
 */
#include "cli/serve/serve_defaults.h"

#include <stdlib.h>

#include "cli/config/config.h"

/* Adds the address in the environment variable `default_variable` to an empty list of listeners.
 * A user cannot remove an image's variable, so `option_variable`
 * cancels the default even if it is empty: `GOBLIN_HTTP=` turns off GOBLIN_DEFAULT_HTTP. */
static void add_listener(struct gb_option_list *list, const char *option_variable,
                         const char *default_variable)
{
    const char *address = gb_config_variable(default_variable);
    if (address != NULL && list->count == 0 && getenv(option_variable) == NULL) {
        *list =
            (struct gb_option_list){.items = {address}, .count = 1, .source = GB_SOURCE_DEFAULT};
    }
}

/* Returns whether the user has cancelled the default HTTP listener of the image. */
bool gb_serve_defaults_exclude_http(void)
{
    return gb_config_variable("GOBLIN_DEFAULT_HTTP") != NULL && getenv("GOBLIN_HTTP") != NULL;
}

void gb_serve_defaults_apply(struct gb_serve_settings *settings)
{
    add_listener(&settings->http_settings.admin, "GOBLIN_ADMIN", "GOBLIN_DEFAULT_ADMIN");
    if (settings->cluster.node.dir != NULL) {
        return;
    }
    if (settings->store == NULL) {
        settings->store = gb_config_variable("GOBLIN_DEFAULT_STORE");
    }
    add_listener(&settings->http, "GOBLIN_HTTP", "GOBLIN_DEFAULT_HTTP");
}
