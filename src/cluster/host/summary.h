/*
 * Reads a node's identity, quota and peer address from its directory, without running the node.
 *
 * These facts normally come from the journal, but a running node keeps its journal locked. It
 * therefore copies them to the file `summary`, for --check-config and `init --if-absent`. That file
 * is optional and may be deleted.
 *
 * Threads: one at a time.
 * Errors: a negative code, with a message in `error` where a function has that parameter.
 */
#ifndef GB_CLUSTER_SUMMARY_H
#define GB_CLUSTER_SUMMARY_H

#include "cluster/cluster.h"
#include "cluster/store/journal.h"
#include "cluster/store/layout.h"

struct gb_summary {
    /* This and `cluster_id` are 0 for a running node of release 0.2, which omits them. */
    uint64_t id;
    uint64_t cluster_id;
    struct gb_quota quota;
    char peer[GB_KV_ADDRESS_MAX]; /* the node's own peer address; empty if it is not a member */
    struct gb_kv_members members; /* only from the journal; the summary file has none */
};

/* Opens the journal's store. If the journal is lost, the error message explains how to replace the
 * node. */
int gb_summary_open_journal(struct goblin **out, const struct goblin_options *options,
                            struct goblin_error *error);
/* Checks that the journal's store exists, without locking it. */
int gb_summary_find_journal(const struct gb_layout_plan *plan, struct goblin_error *error);

/* Fills in `summary` from an open journal, with the newest members and quota in it, whether
 * committed or not. Returns 0 or an error. */
int gb_summary_from_journal(struct gb_summary *summary, struct gb_journal *journal);
/* Fills in `summary` from the journal, or from the summary file if the node is running. Changes
 * nothing. Returns GOBLIN_MISS if the node is running and has no usable summary file. */
int gb_summary_load(struct gb_summary *summary, const struct gb_layout_plan *plan, const char *dir,
                    struct goblin_error *error);
/* Rewrites the summary file if the quota or address in `summary` differs from `written`, and
 * updates `written`. Errors are ignored, because they only weaken the checks that use the file. */
void gb_summary_write(struct gb_summary *written, const struct gb_summary *summary,
                      const char *dir);

/* Sets *out to the address at which the node should accept peers: --peer-listen, or else its
 * recorded address. Fails if there is neither. */
int gb_summary_listen_address(const char **out, const struct gb_summary *summary,
                              const struct gb_cluster_options *options, struct goblin_error *error);

/* Returns whether the store `data` has so few keys that replaying the journal cannot complete
 * it. */
bool gb_summary_lacks_keys(struct goblin *journal, struct goblin *data);

#endif
