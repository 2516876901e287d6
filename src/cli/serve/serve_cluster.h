/* Defines the options of `serve` that make it a cluster node, and runs a node with them. */
#ifndef GB_CLI_SERVE_CLUSTER_H
#define GB_CLI_SERVE_CLUSTER_H

#include "base/options.h"
#include "cluster/cluster.h"
#include "server/grpc/grpc.h"
#include "server/http/http.h"

struct gb_serve_cluster_settings {
    struct gb_cluster_options node; /* gb_serve_cluster_node_options adds the next two fields */
    int leader_reads;               /* 0: quorum, 1: lease */
    int64_t election_ms;
    struct gb_option_list grpc;
    struct gb_option_list grpc_tls;
    const char *grpc_ca_file;
    const char *grpc_tokens_file;
};

/* The rows of an option table. `struct type_` must have a struct gb_serve_cluster_settings named
 * `cluster`. */
#define GB_SERVE_CLUSTER_OPTIONS(type_)                                                            \
    {.name = "cluster",                                                                            \
     .kind = GB_OPTION_NAME,                                                                       \
     .offset = offsetof(struct type_, cluster.node.dir),                                           \
     .value = "DIR",                                                                               \
     .topic = "Cluster",                                                                           \
     .help = "run the node that goblin cluster init created in DIR"},                              \
        GB_OPTION_ROW(LIST, "grpc", type_, cluster.grpc, "ADDRESS", "serve gRPC at this address"), \
        GB_OPTION_ROW(LIST, "grpc-tls", type_, cluster.grpc_tls, "ADDRESS",                        \
                      "serve gRPC over TLS; needs --certificate"),                                 \
        GB_OPTION_ROW(NAME, "grpc-client-ca", type_, cluster.grpc_ca_file, "FILE",                 \
                      "require TLS client certificates from this CA (default: off)"),              \
        GB_OPTION_ROW(NAME, "grpc-tokens", type_, cluster.grpc_tokens_file, "FILE",                \
                      "require bearer tokens listed in FILE (default: off)"),                      \
        GB_OPTION_ROW(NAME, "grpc-forwarded", type_, cluster.node.grpc_forwarded, "ADDRESS",       \
                      "this member's gRPC address, if NAT or a proxy forwards it to this node"),   \
        GB_OPTION_ROW(NAME, "peer-listen", type_, cluster.node.peer_listen, "ADDRESS",             \
                      "accept other nodes here (default: this member's peer address)"),            \
        GB_OPTION_ROW(NAME, "peer-cert", type_, cluster.node.peer_cert, "FILE",                    \
                      "this node's certificate for mutual TLS between nodes"),                     \
        GB_OPTION_ROW(NAME, "peer-key", type_, cluster.node.peer_key, "FILE",                      \
                      "this node's private key (default: in --peer-cert)"),                        \
        GB_OPTION_ROW(NAME, "peer-ca", type_, cluster.node.peer_ca, "FILE",                        \
                      "the CA of all nodes' certificates"),                                        \
        GB_OPTION_ROW(FLAG, "peer-plain", type_, cluster.node.peer_plain, NULL,                    \
                      "allow peer traffic without TLS beyond loopback"),                           \
        GB_OPTION_ROW(CHOICE, "leader-reads", type_, cluster.leader_reads, "quorum|lease",         \
                      "confirm each read with a majority, or rely on clocks (default: quorum)"),   \
        GB_OPTION_LIMITED(DURATION, "election-timeout", type_, cluster.election_ms, 100, 60000,    \
                          "TIME",                                                                  \
                          "start an election after this long without a leader (default: 1s)")

/* Returns the complete options of the node. Their strings are borrowed from `settings`. */
struct gb_cluster_options gb_serve_cluster_node_options(
    const struct gb_serve_cluster_settings *settings);

/* Rejects malformed addresses, node options without --cluster, and --cluster in a build without
 * cluster support. */
int gb_serve_cluster_check(const struct gb_serve_cluster_settings *settings,
                           struct goblin_error *error);

/* Fills *out with the gRPC options, and validates them by reading the files that they name. *out
 * borrows the certificates of `http`. */
int gb_serve_cluster_fill_grpc(struct gb_grpc_options *out,
                               const struct gb_serve_cluster_settings *settings,
                               const struct gb_http_options *http, struct goblin_error *error);

/* Calls gb_cluster_attach with the node options from `settings`. */
int gb_serve_cluster_attach(struct gb_cluster **out,
                            const struct gb_serve_cluster_settings *settings,
                            struct gb_server_options *server, struct goblin_error *error);

/* Runs the attached node until it shuts down. With `only_check` (--check-config), only checks that
 * the node could start. */
int gb_serve_cluster_run(struct gb_cluster *cluster, const struct gb_server_options *server,
                         bool only_check, struct goblin_error *error);

#endif
