/*
 * The first state of a node: a new journal, and a new cluster made of one node that is left.
 * The caller opens the stores, draws the random numbers and reads the clock.
 */
#ifndef GB_CLUSTER_FOUND_H
#define GB_CLUSTER_FOUND_H

#include "cluster/store/data.h"
#include "cluster/store/journal.h"

/* Fills an empty store. `incarnation` is random and not 0. `clock_offset_ms` is the wall clock less
 * the cluster time that the node starts from. 0 or an error. */
int gb_found_journal(struct goblin *store, const struct gb_journal_head *head, uint64_t incarnation,
                     int64_t clock_offset_ms);

/* The version from which a cluster counts that is restored or recovered from `state` at `wall_ms`.
 * With correct clocks it is above every version that any cluster has handed out before. */
uint64_t gb_found_version(const struct gb_state *state, int64_t wall_ms);

struct gb_found_recovery {
    struct gb_kv_member member;
    uint64_t cluster_id;  /* random and not 0, */
    uint64_t incarnation; /* as this */
    int64_t wall_ms;
    bool force; /* accepts a node that is known to lack data */

    uint64_t keys;        /* filled in: what the store has, */
    uint64_t damaged;     /* how many of their values are damaged, */
    uint64_t logged_keys; /* and what the log says it should have */
};

/* Makes the node the only member of a new cluster, with all of its journal applied.
 * Errors: -ENODATA: it has never received data; GB_FOUND_EINCOMPLETE: the data is damaged or does
 * not match the log; GB_FOUND_EFORGOTTEN: it was created again or has lost entries; those of the
 * stores. */
#define GB_FOUND_EINCOMPLETE (-3100)
#define GB_FOUND_EFORGOTTEN  (-3101)
int gb_found_recover(struct goblin *journal_store, struct goblin *data_store,
                     struct gb_found_recovery *recovery);

#endif
