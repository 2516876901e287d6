/* What setup.c shares with the other commands that create a node. */
#ifndef GB_CLUSTER_SETUP_H
#define GB_CLUSTER_SETUP_H

#include "cluster/cluster.h"
#include "cluster/wire/greeting.h"

/* The greeting of a host that would found this cluster. Errors are explained. */
int gb_setup_propose(struct gb_greeting *greeting, const struct gb_cluster_init_options *options,
                     struct goblin_error *error);

#endif
