/*
 * Completes and checks the options that govern the connections between the nodes of a cluster,
 * before a node starts (peers.h).
 *
 * The *election timeout* is how long a node waits without hearing from a leader before it tries to
 * become one. The connections use TLS if the user gives a certificate and the authority that signs
 * those of the other nodes. The private key may be in the certificate's file. The files are loaded
 * here only to report a mistake early, and are released at once.
 */
#include "base/explain.h"
#include "cluster/peer/link.h"
#include "cluster/peer/peers.h"

#define ELECTION_MS_MIN     100u
#define ELECTION_MS_DEFAULT 1000u
#define ELECTION_MS_MAX     60000u

/* Returns GOBLIN_OK, or an error that is explained in `error`. */
int gb_peers_prepare_options(struct gb_cluster_options *options, struct goblin_error *error)
{
    options->peer_key = options->peer_key != NULL ? options->peer_key : options->peer_cert;
    options->election_ms = options->election_ms != 0 ? options->election_ms : ELECTION_MS_DEFAULT;
    if (options->election_ms < ELECTION_MS_MIN || options->election_ms > ELECTION_MS_MAX) {
        return gb_explain_option(error, "--election-timeout must be between 100 ms and 60 s");
    }
    if (options->peer_cert == NULL && options->peer_key == NULL && options->peer_ca == NULL) {
        return GOBLIN_OK;
    }
    if (options->peer_cert == NULL || options->peer_key == NULL || options->peer_ca == NULL) {
        return gb_explain_option(error, "give --peer-cert and --peer-ca together");
    }
    struct gb_link_identity *identity = NULL;
    int rc = gb_link_load_identity(&identity, options->peer_cert, options->peer_key,
                                   options->peer_ca, error);
    gb_link_release_identity(identity);
    return rc;
}
