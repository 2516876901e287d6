/*
 * Writes the state from which a node starts: the journal of a new node, or a new one-member cluster
 * made from the last surviving node of an old one.
 *
 * The caller opens the stores, generates the random numbers and reads the clock.
 */
#ifndef GB_CLUSTER_BOOTSTRAP_H
#define GB_CLUSTER_BOOTSTRAP_H

#include "cluster/store/data.h"
#include "cluster/store/journal.h"

/* Writes a new node's journal (head, roster and clock) into an empty store. `incarnation` is random
 * and not 0. `clock_offset_ms` is the wall clock minus the node's initial cluster time. Returns 0
 * or an error. */
int gb_bootstrap_journal(struct goblin *store, const struct gb_journal_head *head,
                         uint64_t incarnation, int64_t clock_offset_ms);

/* Returns the object version from which a cluster counts after it is restored or recovered from
 * `state`, at wall-clock time `wall_ms`. If clocks are correct, the result is above every version
 * that any cluster has issued before. */
uint64_t gb_bootstrap_version(const struct gb_state *state, int64_t wall_ms);

/* The arguments and results of gb_bootstrap_recover. */
struct gb_bootstrap_recovery {
    struct gb_kv_member member;
    uint64_t cluster_id;  /* of the new cluster; random and not 0 */
    uint64_t incarnation; /* also random and not 0 */
    int64_t wall_ms;
    bool force; /* accept a node that is known to lack data */

    uint64_t keys;        /* output: keys in the data store */
    uint64_t damaged;     /* output: how many of them have damaged values */
    uint64_t logged_keys; /* output: keys that the store should have, according to the log */
};

/*
 * gb_bootstrap_recover applies the node's whole journal, committed or not, and makes the node the
 * only member of a new cluster.
 *
 * Errors:
 * - -ENODATA: the node has never received data.
 * - GB_BOOTSTRAP_EINCOMPLETE: the data is damaged or does not match the log.
 * - GB_BOOTSTRAP_EFORGOTTEN: the node was created again, or has lost log entries.
 * - Any error of the two stores.
 */
#define GB_BOOTSTRAP_EINCOMPLETE (-3100)
#define GB_BOOTSTRAP_EFORGOTTEN  (-3101)
int gb_bootstrap_recover(struct goblin *journal_store, struct goblin *data_store,
                         struct gb_bootstrap_recovery *recovery);

#endif
