/*
 * Works out, from the options of `goblin serve`, the *anonymous access* of each listening address:
 * what a client without credentials can do there. The server uses the result to warn its operator
 * about listeners that are open to anyone (server/exposure.h). These functions enforce nothing.
 */
#ifndef GB_CLI_SERVE_ACCESS_H
#define GB_CLI_SERVE_ACCESS_H

#include "cli/serve/serve_options.h"
#include "server/server.h"

/* Sets the `access` of each listener, according to the option that created the listener. `settings`
 * is a struct gb_serve_settings. Reads the token files, so the server calls it again at each
 * reload.
 * Errors: those of gb_tokens_load. */
int gb_serve_access_find(const void *settings, struct gb_server_listen *listen, size_t count,
                         struct goblin_error *error);

/* Prints warnings about credential files that protect no listener or are empty. `only_check` is
 * true for --check-config. A password file without users is then an error. Otherwise it is a
 * warning, because users may be added while the server runs. With `only_check`, also prints the
 * warnings about exposed listeners that a starting server would log. */
int gb_serve_access_report(const struct gb_server_options *server,
                           const struct gb_serve_settings *settings, bool only_check,
                           struct goblin_error *error);

#endif
