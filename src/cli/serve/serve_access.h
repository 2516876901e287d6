/* Derives the anonymous access of each listener from the options of `serve`. */
#ifndef GB_CLI_SERVE_ACCESS_H
#define GB_CLI_SERVE_ACCESS_H

#include "cli/serve/serve_options.h"
#include "server/server.h"

struct gb_serve_access {
    struct gb_anonymous_access memcache;
    struct gb_anonymous_access memcache_tls;
    struct gb_anonymous_access redis;
    struct gb_anonymous_access http;
    struct gb_anonymous_access grpc;
    struct gb_anonymous_access grpc_tls;
    struct gb_anonymous_access admin;
};

/* Reads the token files. Errors: those of gb_tokens_load. */
int gb_serve_access_find(struct gb_serve_access *out, const struct gb_serve_settings *settings,
                         struct goblin_error *error);

/* Reports a password file without users: as an error for --check-config, and otherwise as a
 * warning, because users may be added while the server runs. For --check-config, also prints the
 * warnings about exposed listeners that the start would log. */
int gb_serve_access_report(const struct gb_server_options *server,
                           const struct gb_serve_settings *settings, bool only_check,
                           struct goblin_error *error);

#endif
