/* Parses the --hosts list of `goblin cluster start`, and finds this host in it. */
#ifndef GB_CLI_CLUSTER_HOSTS_H
#define GB_CLI_CLUSTER_HOSTS_H

#include "proto/kv/kv.h"

/* Fills `members` from entries of the form [ID=]HOST, separated by spaces or commas. An id defaults
 * to the entry's position, counted from 1. Both ports have the form ":PORT". Returns GOBLIN_OK, or
 * GOBLIN_EOPTION with a message in `error`. */
int gb_cluster_hosts_parse(struct gb_kv_members *members, const char *text, const char *peer_port,
                           const char *grpc_port, struct goblin_error *error);

/* Returns the number that ends the first label of a host name, or -1 if there is none. For goblin-2
 * and goblin-2.example.org it is 2. The number is a position in the list, counted from 0. */
int gb_cluster_hosts_position(const char *host_name);

/* Returns the position of the entry for the host with this name: the entry of that name, short or
 * full, or else the one at gb_cluster_hosts_position. Errors: GOBLIN_EOPTION. */
int gb_cluster_hosts_find(const struct gb_kv_members *members, const char *host_name,
                          struct goblin_error *error);

/* Copies the host of a member's peer address, without brackets. */
void gb_cluster_hosts_name(char host[GB_KV_ADDRESS_MAX], const struct gb_kv_member *member);

#endif
