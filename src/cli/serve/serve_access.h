/* Derives the anonymous access of each listener from the options of `serve`. */
#ifndef GB_CLI_SERVE_ACCESS_H
#define GB_CLI_SERVE_ACCESS_H

#include "cli/serve/serve_options.h"
#include "server/server.h"

/* Sets the access of each listener, by its option. `settings` is a struct gb_serve_settings. Reads
 * the token files. Errors: those of gb_tokens_load. */
int gb_serve_access_find(const void *settings, struct gb_server_listen *listen, size_t count,
                         struct goblin_error *error);

/* Reports a password file without users: as an error for --check-config, and otherwise as a
 * warning, because users may be added while the server runs. Warns of credentials that have no
 * effect. For --check-config, also prints the warnings about exposed listeners that the start would
 * log. */
int gb_serve_access_report(const struct gb_server_options *server,
                           const struct gb_serve_settings *settings, bool only_check,
                           struct goblin_error *error);

#endif
