/* From the options of `goblin watch` and `goblin lock` to a client that has reached the cluster. */
#ifndef GB_CLI_CONNECT_H
#define GB_CLI_CONNECT_H

#include <goblin-client.h>

#include "cli/access/client.h"
#include "cli/util/diagnostics.h"

enum gb_connect_tls { GB_CONNECT_TLS_AUTO, GB_CONNECT_TLS_YES, GB_CONNECT_TLS_NO };

struct gb_connect_settings {
    struct gb_client_server server; /* first, for GB_CLIENT_OPTIONS */
    const char *grpc;
    bool balanced;
    int tls; /* enum gb_connect_tls */
    const char *cert_file;
    const char *key_file;
};

/* The rows of an option table whose settings begin with a struct gb_connect_settings. */
#define GB_CONNECT_OPTIONS                                                                         \
    GB_OPTION_ROW(NAME, "server", gb_connect_settings, server.address, "ADDRESS",                  \
                  "any node, at HOST:PORT (HTTP), https://HOST:PORT or /SOCKET"),                  \
        GB_OPTION_ROW(NAME, "grpc", gb_connect_settings, grpc, "ADDRESSES",                        \
                      "instead of --server: gRPC ports, as HOST:PORT,HOST:PORT"),                  \
        GB_OPTION_ROW(FLAG, "balanced", gb_connect_settings, balanced, NULL,                       \
                      "--grpc is a load balancer or forwarded port; use no other"),                \
        GB_CLIENT_OPTIONS(0),                                                                      \
        GB_OPTION_ROW(CHOICE, "grpc-tls", gb_connect_settings, tls, "auto|yes|no",                 \
                      "TLS for gRPC; auto: with https or a TLS option (default: auto)"),           \
        GB_OPTION_ROW(NAME, "cert-file", gb_connect_settings, cert_file, "FILE",                   \
                      "client certificate for gRPC with mutual TLS"),                              \
        GB_OPTION_ROW(NAME, "key-file", gb_connect_settings, key_file, "FILE",                     \
                      "the private key of --cert-file")

/* Says what fails. `attempt_ms` as in goblin_client_options. A cluster that does not answer is
 * tried again for `patience_ms`. Blocks. Owns: *out, NULL after a failure, is the caller's to
 * close. */
enum gb_exit gb_connect_open(struct goblin_client **out, const char *verb,
                             const struct gb_connect_settings *settings, uint32_t attempt_ms,
                             int64_t patience_ms);

/* What the user knows of a watch's connection. Starts zeroed. */
struct gb_connect_outage {
    int64_t since_ms; /* 0: there is none */
    bool said;
};

/* Called after every poll: warns of an outage that outlasts a failover, and says when it ends. */
void gb_connect_observe(struct gb_connect_outage *outage, const struct goblin_client_watch *watch,
                        const char *verb);

/* Says why a call of the client failed with `status`. */
enum gb_exit gb_connect_say(const struct goblin_client *client, const char *verb, int status);

#endif
