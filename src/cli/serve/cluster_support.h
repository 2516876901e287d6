/* Whether this build has src/cluster. If not, the functions of cluster/cluster.h still link, and
 * fail as gb_cluster_support_check does. */
#ifndef GB_CLI_CLUSTER_SUPPORT_H
#define GB_CLI_CLUSTER_SUPPORT_H

#include <goblin/error.h>

/* GOBLIN_OK, or -ENOTSUP with what is missing. */
int gb_cluster_support_check(struct goblin_error *error);

#endif
