/*
 * gRPC on the server: the replicated key-value service, server reflection and health checks, over
 * nghttp2. docs/grpc.md says what a client sees. It needs a replicated backend.
 */
#ifndef GB_SERVER_GRPC_H
#define GB_SERVER_GRPC_H

#include <goblin/goblin.h>

#include "server/loop/protocol.h"
#include "server/tls/tls.h"

/* What gb_server_listen.options of this protocol points to. Files are read again at SIGHUP. */
struct gb_grpc_options {
    const char *tokens_file; /* see util/tokens.h; NULL: every call is allowed */
    /* For listeners with TLS. `clients` and `ca_file` make it mutual; `alpn` is ignored. */
    struct gb_tls_options tls;
};

extern const struct gb_protocol gb_grpc_protocol;

/* Reads every file that the options name, as a start would. */
int gb_grpc_check(const struct gb_grpc_options *options, struct goblin_error *error);

#endif
