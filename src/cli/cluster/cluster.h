/* The subcommands of `goblin cluster`: cluster.c (those that work on a node's directory),
 * cluster_admin.c (those that ask a running node), cluster_start.c, cluster_backup.c and
 * cluster_dev.c. */
#ifndef GB_CLI_CLUSTER_H
#define GB_CLI_CLUSTER_H

#include <signal.h>

#include "cli/access/remote_cluster.h"
#include "cli/access/verbs.h"
#include "proto/kv/kv.h"

#define GB_CLUSTER_MEMBER_SYNTAX "ID=PEER[,GRPC]"
#define GB_CLUSTER_SERVER_HELP   "any node's HTTP address: HOST:PORT, https://HOST:PORT or /SOCKET"

#define GB_CLUSTER_SIZE_OPTIONS(settings)                                                          \
    GB_OPTION_LIMITED(SIZE, "size", settings, size_bytes, 1, 0, "SIZE",                            \
                      "disk for the journal and the data (1G)"),                                   \
        GB_OPTION_LIMITED(SIZE, "memory", settings, memory_bytes, 64 * GB_MIB, 0, "SIZE",          \
                          "RAM that the node will be run with (256M)")

extern const struct gb_verb gb_cluster_admin_status;
extern const struct gb_verb gb_cluster_admin_add;
extern const struct gb_verb gb_cluster_admin_readdress;
extern const struct gb_verb gb_cluster_admin_promote;
extern const struct gb_verb gb_cluster_admin_demote;
extern const struct gb_verb gb_cluster_admin_remove;
extern const struct gb_verb gb_cluster_admin_transfer;
extern const struct gb_verb gb_cluster_backup_verb;
extern const struct gb_verb gb_cluster_backup_restore_verb;
extern const struct gb_verb gb_cluster_dev_verb;
extern const struct gb_verb gb_cluster_start_verb;

/* gb_kv_member_parse, with GOBLIN_EOPTION explained. */
int gb_cluster_parse_member(struct gb_kv_member *member, const char *text,
                            struct goblin_error *error);

/* Prints the error of a subcommand and returns its exit code. */
enum gb_exit gb_cluster_say(const char *subcommand, int fault, const struct goblin_error *error);

struct gb_cluster_init_options;
struct gb_cluster_resizing;

void gb_cluster_warn_of_resize(const struct gb_cluster_resizing *resizing);

/* Until they are released, the first SIGINT, SIGTERM or SIGHUP only sets the returned variable. */
const volatile sig_atomic_t *gb_cluster_catch_signals(void);
void gb_cluster_release_signals(void);

/* gb_cluster_init, where SIGINT, SIGTERM or SIGHUP ends the process after the clean-up. */
int gb_cluster_create(struct gb_cluster_init_options *options, uint64_t *cluster_id,
                      struct goblin_error *error);

#endif
