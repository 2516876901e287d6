/*
 * The server's gRPC protocol: the replicated key-value service, server reflection and health
 * checks, on top of nghttp2. It requires a replicated backend. docs/reference/grpc.md describes the
 * services for clients, and grpc_call.h lists the files of this folder.
 */
#ifndef GB_SERVER_GRPC_H
#define GB_SERVER_GRPC_H

#include <goblin/goblin.h>

#include "server/loop/protocol.h"
#include "server/tls/tls.h"

/* The options of this protocol, to which gb_server_listen.options points. The files are read again
 * on SIGHUP. */
struct gb_grpc_options {
    const char *tokens_file; /* see util/tokens.h; NULL: every call is allowed */
    /* For listeners with TLS. `clients` and `ca_file` enable mutual TLS; `alpn` is ignored. */
    struct gb_tls_options tls;
};

extern const struct gb_protocol gb_grpc_protocol;

/* Checks the options by loading every file that they name, as a server's start would. Returns a
 * negative error, with a text in `error`, if one cannot be loaded. */
int gb_grpc_check(const struct gb_grpc_options *options, struct goblin_error *error);

#endif
