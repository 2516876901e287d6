/*
 * The check for cluster support, and stubs of cluster/cluster.h for builds that lack it. No other
 * file depends on whether the build has cluster support.
 */
#include "cli/serve/cluster_support.h"

#include <errno.h>
#include <string.h>

#include "base/explain.h"
#include "cluster/cluster.h"

#ifdef GOBLIN_CLUSTER

int gb_cluster_support_check(struct goblin_error *error)
{
    (void)error;
    return GOBLIN_OK;
}

#else

int gb_cluster_support_check(struct goblin_error *error)
{
    return gb_explain_fail(error, -ENOTSUP,
                           "this build has no cluster support: install libraft-dev 0.22.1 (on "
                           "Debian 12 from bookworm-backports) and build again");
}

int gb_cluster_init(const struct gb_cluster_init_options *options, uint64_t *cluster_id,
                    struct goblin_error *error)
{
    (void)options;
    if (cluster_id != NULL) {
        *cluster_id = 0;
    }
    return gb_cluster_support_check(error);
}

int gb_cluster_resize(struct gb_cluster_resizing *resizing, struct goblin_error *error)
{
    return gb_cluster_init(NULL, &resizing->damaged, error);
}

int gb_cluster_recover(struct gb_cluster_recovery *recovery, struct goblin_error *error)
{
    return gb_cluster_init(NULL, &recovery->cluster_id, error);
}

int gb_cluster_discover(struct gb_cluster_init_options *options,
                        const struct gb_cluster_options *node, void (*report)(const char *text),
                        struct goblin_error *error)
{
    (void)node;
    (void)report;
    return gb_cluster_init(options, NULL, error);
}

int gb_cluster_attach(struct gb_cluster **out, const struct gb_cluster_options *options,
                      struct gb_server_options *server, struct goblin_error *error)
{
    (void)options;
    (void)server;
    *out = NULL;
    return gb_cluster_support_check(error);
}

int gb_cluster_check(const struct gb_cluster *cluster, char *peer, size_t peer_size,
                     struct goblin_error *error)
{
    memset(peer, 0, peer_size);
    (void)cluster;
    return gb_cluster_support_check(error);
}

int gb_cluster_prepare(struct gb_cluster *cluster, struct goblin_error *error)
{
    (void)cluster;
    return gb_cluster_support_check(error);
}

void gb_cluster_destroy(struct gb_cluster *cluster)
{
    (void)cluster;
}

#endif
