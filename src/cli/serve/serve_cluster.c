/*
 * Validates the cluster options of `serve`, and converts them for the node and for gRPC. See
 * serve_cluster.h.
 */
#include "cli/serve/serve_cluster.h"

#include <string.h>

#include "base/explain.h"
#include "base/macros.h"
#include "base/mapping.h"
#include "cli/serve/cluster_support.h"
#include "server/loop/listen.h"
#include "server/server.h"

/* Returns whether `address` is a valid HOST:PORT. The check is needed because the resolver would
 * reduce a port above 65535 modulo 65536. */
static bool is_tcp_address(const char *address)
{
    return address[0] != '/' && !gb_has_prefix(address, "unix:") &&
           gb_listen_check(address, NULL) == GOBLIN_OK;
}

int gb_serve_cluster_check(const struct gb_serve_cluster_settings *settings,
                           struct goblin_error *error)
{
    const struct gb_cluster_options *node = &settings->node;
    const struct {
        const char *name;
        bool given;
    } options[] = {
        {"grpc", settings->grpc.count > 0},
        {"grpc-tls", settings->grpc_tls.count > 0},
        {"grpc-client-ca", settings->grpc_ca_file != NULL},
        {"grpc-tokens", settings->grpc_tokens_file != NULL},
        {"grpc-forwarded", node->grpc_forwarded != NULL},
        {"peer-listen", node->peer_listen != NULL},
        {"peer-cert", node->peer_cert != NULL},
        {"peer-key", node->peer_key != NULL},
        {"peer-ca", node->peer_ca != NULL},
        {"peer-plain", node->peer_plain},
        {"leader-reads", settings->leader_reads != 0},
        {"election-timeout", settings->election_ms != 0},
    };
    if (node->peer_listen != NULL && !is_tcp_address(node->peer_listen)) {
        return gb_explain_option(error, "--peer-listen %s: expected HOST:PORT or [IPV6]:PORT",
                                 node->peer_listen);
    }
    if (node->grpc_forwarded != NULL && !is_tcp_address(node->grpc_forwarded)) {
        return gb_explain_option(error, "--grpc-forwarded %s: expected HOST:PORT or [IPV6]:PORT",
                                 node->grpc_forwarded);
    }
    if (node->dir != NULL) {
        return gb_cluster_support_check(error);
    }
    for (size_t i = 0; i < GB_ARRAY_LEN(options); i++) {
        if (options[i].given) {
            return gb_explain_option(error, "--%s needs --cluster DIR", options[i].name);
        }
    }
    return GOBLIN_OK;
}

int gb_serve_cluster_fill_grpc(struct gb_grpc_options *out,
                               const struct gb_serve_cluster_settings *settings,
                               const struct gb_http_options *http, struct goblin_error *error)
{
    *out = (struct gb_grpc_options){.tokens_file = settings->grpc_tokens_file};
    if (settings->grpc_tls.count > 0) {
        if (http->certificate_count == 0) {
            return gb_explain_option(error, "--grpc-tls needs a --certificate CHAIN:KEY");
        }
        out->tls = (struct gb_tls_options){
            .certificates = http->certificates,
            .certificate_count = http->certificate_count,
            .clients =
                settings->grpc_ca_file != NULL ? GB_TLS_CLIENTS_REQUIRED : GB_TLS_CLIENTS_ANY,
            .ca_file = settings->grpc_ca_file,
        };
    } else if (settings->grpc_ca_file != NULL) {
        return gb_explain_option(error, "--grpc-client-ca needs a --grpc-tls ADDRESS");
    }
    return gb_grpc_check(out, error);
}

struct gb_cluster_options gb_serve_cluster_node_options(
    const struct gb_serve_cluster_settings *settings)
{
    struct gb_cluster_options options = settings->node;
    options.lease_reads = settings->leader_reads != 0;
    options.election_ms = (uint32_t)settings->election_ms;
    return options;
}

int gb_serve_cluster_attach(struct gb_cluster **out,
                            const struct gb_serve_cluster_settings *settings,
                            struct gb_server_options *server, struct goblin_error *error)
{
    const struct gb_cluster_options options = gb_serve_cluster_node_options(settings);
    return gb_cluster_attach(out, &options, server, error);
}

int gb_serve_cluster_run(struct gb_cluster *cluster, const struct gb_server_options *server,
                         bool only_check, struct goblin_error *error)
{
    if (only_check) {
        int result = gb_server_check_files(server, error);
        char peer[GB_KV_ADDRESS_MAX] = "";
        if (result >= 0) {
            result = gb_cluster_check(cluster, peer, sizeof(peer), error);
        }
        if (result < 0) {
            return result;
        }
        return gb_server_check_addresses(server, peer[0] != '\0' ? peer : NULL, error);
    }
    gb_mapping_restrict_process();
    int result = gb_cluster_prepare(cluster, error);
    if (result < 0) {
        return result;
    }
    return gb_server_run(server, error);
}
