/* The part of setup.c that discovery.c uses before a node is created. */
#ifndef GB_CLUSTER_SETUP_H
#define GB_CLUSTER_SETUP_H

#include "cluster/cluster.h"
#include "cluster/wire/greeting.h"

/* Fills in the greeting of a host that has no node yet. The greeting proposes the id of the cluster
 * that `options` would found. Returns 0, or an error with a message in `error`. */
int gb_setup_make_greeting(struct gb_greeting *greeting,
                           const struct gb_cluster_init_options *options,
                           struct goblin_error *error);

#endif
