/*
 * Checks whether this build includes src/cluster. If it does not, the functions of
 * cluster/cluster.h are stubs that fail with the same error as gb_cluster_support_check.
 */
#ifndef GB_CLI_CLUSTER_SUPPORT_H
#define GB_CLI_CLUSTER_SUPPORT_H

#include <goblin/error.h>

/* Returns GOBLIN_OK, or -ENOTSUP with a message that names the missing library. */
int gb_cluster_support_check(struct goblin_error *error);

#endif
