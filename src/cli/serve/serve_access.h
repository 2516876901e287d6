/* Reports the files of passwords and tokens that cannot have their intended effect. */
#ifndef GB_CLI_SERVE_ACCESS_H
#define GB_CLI_SERVE_ACCESS_H

#include "cli/serve/serve_options.h"
#include "server/server.h"

/* Prints warnings about credential files that protect no listener or are empty. `only_check` is
 * true for --check-config. A password file without users is then an error. Otherwise it is a
 * warning, because users may be added while the server runs. */
int gb_serve_access_report(const struct gb_server_options *server,
                           const struct gb_serve_settings *settings, bool only_check,
                           struct goblin_error *error);

#endif
