/* The subcommands of `goblin cluster`: cluster.c (those that work on a node's directory),
 * cluster_admin.c (those that ask a running node), cluster_backup.c and cluster_dev.c. */
#ifndef GB_CLI_CLUSTER_H
#define GB_CLI_CLUSTER_H

#include "cli/verbs.h"
#include "proto/kv.h"

#define GB_CLUSTER_MEMBER_SYNTAX "ID=PEER[,GRPC]"
#define GB_CLUSTER_SERVER_HELP   "any node's HTTP address: HOST:PORT, https://HOST:PORT or /SOCKET"

#define GB_CLUSTER_SIZE_OPTIONS(settings)                                                          \
    GB_OPTION_LIMITED(SIZE, "size", settings, size_bytes, 1, 0, "SIZE",                            \
                      "disk for the journal and the data (1G)"),                                   \
        GB_OPTION_LIMITED(SIZE, "memory", settings, memory_bytes, 64 * GB_MIB, 0, "SIZE",          \
                          "RAM that the node will be run with (256M)")

extern const struct gb_verb gb_cluster_admin_status;
extern const struct gb_verb gb_cluster_admin_add;
extern const struct gb_verb gb_cluster_admin_promote;
extern const struct gb_verb gb_cluster_admin_demote;
extern const struct gb_verb gb_cluster_admin_remove;
extern const struct gb_verb gb_cluster_admin_transfer;
extern const struct gb_verb gb_cluster_backup_verb;
extern const struct gb_verb gb_cluster_backup_restore_verb;
extern const struct gb_verb gb_cluster_dev_verb;

/* The body of a node's answer, with a terminator. Zero it first, and free `text`. */
struct gb_cluster_reply {
    char *text;
    size_t len;
    size_t capacity;
};

/* One request to a node. Errors are explained; -EAGAIN: the node is unavailable for now. */
int gb_cluster_admin_ask(const struct gb_client_server *server, const char *method,
                         const char *target, struct gb_cluster_reply *reply,
                         struct goblin_error *error);

/* gb_kv_member_parse, with GOBLIN_EOPTION explained. */
int gb_cluster_parse_member(struct gb_kv_member *member, const char *text,
                            struct goblin_error *error);

/* Prints the error of a subcommand and returns its exit code. */
enum gb_exit gb_cluster_say(const char *subcommand, int fault, const struct goblin_error *error);

#endif
