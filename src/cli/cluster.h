/* The subcommands of `goblin cluster`: cluster.c (those that work on a node's directory),
 * cluster_admin.c (those that ask a running node) and cluster_dev.c. */
#ifndef GB_CLI_CLUSTER_H
#define GB_CLI_CLUSTER_H

#include "cli/verbs.h"
#include "proto/kv.h"

#define GB_CLUSTER_MEMBER_SYNTAX "ID=PEER[,GRPC]"

extern const struct gb_verb gb_cluster_admin_status;
extern const struct gb_verb gb_cluster_admin_add;
extern const struct gb_verb gb_cluster_admin_promote;
extern const struct gb_verb gb_cluster_admin_demote;
extern const struct gb_verb gb_cluster_admin_remove;
extern const struct gb_verb gb_cluster_admin_transfer;
extern const struct gb_verb gb_cluster_dev_verb;

/* gb_kv_member_parse, with GOBLIN_EOPTION explained. */
int gb_cluster_parse_member(struct gb_kv_member *member, const char *text,
                            struct goblin_error *error);

/* Prints the error of a subcommand and returns its exit code. */
enum gb_exit gb_cluster_say(const char *subcommand, int fault, const struct goblin_error *error);

#endif
