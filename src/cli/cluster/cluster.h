/*
 * The subcommands of `goblin cluster`, and their shared helpers:
 * - cluster.c: init, resize and recover, which work on a node's directory
 * - cluster_admin.c: status and membership changes, which send requests to a running node
 * - cluster_start.c, cluster_backup.c, cluster_dev.c: start, backup and restore, dev
 */
#ifndef GB_CLI_CLUSTER_H
#define GB_CLI_CLUSTER_H

#include <signal.h>

#include "cli/access/remote_cluster.h"
#include "cli/access/verbs.h"
#include "proto/kv/kv.h"

#define GB_CLUSTER_MEMBER_SYNTAX "ID=PEER[,GRPC]"
#define GB_CLUSTER_SERVER_HELP   "any node's HTTP address: HOST:PORT, https://HOST:PORT or /SOCKET"

/* The option rows for --size and --memory. `struct settings` must have both fields. */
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

/* Parses a member like gb_kv_member_parse, and warns about wildcard addresses. Returns GOBLIN_OK,
 * or GOBLIN_EOPTION with a message in `error`. */
int gb_cluster_parse_member(struct gb_kv_member *member, const char *text,
                            struct goblin_error *error);

/* Prints the error of a subcommand and returns its exit code. */
enum gb_exit gb_cluster_print_error(const char *subcommand, int result,
                                    const struct goblin_error *error);

struct gb_cluster_init_options;
struct gb_cluster_resizing;

/* Prints a warning if a resize found unreadable objects or could not allocate all its space. */
void gb_cluster_warn_of_resize(const struct gb_cluster_resizing *resizing);

/* Catches SIGINT, SIGTERM and SIGHUP until gb_cluster_release_signals. The first delivery of each
 * only stores its number in the returned variable; a second has the default effect. Signals that
 * are ignored or have a handler are left unchanged. */
const volatile sig_atomic_t *gb_cluster_catch_signals(void);
void gb_cluster_release_signals(void);

/* Calls gb_cluster_init with signals caught. If SIGINT, SIGTERM or SIGHUP interrupts it, the signal
 * terminates the process after the partial node has been removed. */
int gb_cluster_create(struct gb_cluster_init_options *options, uint64_t *cluster_id,
                      struct goblin_error *error);

#endif
