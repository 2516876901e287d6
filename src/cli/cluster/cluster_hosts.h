/* The list of hosts that `goblin cluster start` is given. Errors are explained. */
#ifndef GB_CLI_CLUSTER_HOSTS_H
#define GB_CLI_CLUSTER_HOSTS_H

#include "proto/kv/kv.h"

/* Reads entries [ID=]HOST between spaces or commas. An id defaults to the entry's position, from 1.
 * The ports are ":PORT". */
int gb_cluster_hosts_parse(struct gb_kv_members *members, const char *text, const char *peer_port,
                           const char *grpc_port, struct goblin_error *error);

/* The position, from 0, that a name such as goblin-2 or goblin-2.example.org ends in; or -1. */
int gb_cluster_hosts_position(const char *host_name);

#endif
