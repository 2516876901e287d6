/*
 * What a node remembers of the members' incarnations. Every `init` draws an incarnation, so a node
 * that was created again under its old id can be told from the one that voted before.
 *
 * The roster has keys of its own in the journal's store, which nodes of format 1 ignore.
 *
 * Threads: the node's. Blocks: loading and saving, on the device.
 */
#ifndef GB_CLUSTER_ROSTER_H
#define GB_CLUSTER_ROSTER_H

#include "cluster/store/journal.h"

/* Whether this node may take part in the cluster. */
enum gb_standing {
    GB_STANDING_GOOD,
    GB_STANDING_ROLLED_BACK, /* it has lost entries that it had acknowledged */
};

struct gb_roster {
    uint64_t serial; /* 0: none was saved */
    uint64_t own;    /* this node's incarnation; 0: it was created in format 1 */
    enum gb_standing standing;
    unsigned count;
    struct gb_roster_entry list[GB_ROSTER_MAX];
};

/* Without a roster of the journal's cluster, the result is empty. 0 or an error. */
int gb_roster_load(struct gb_roster *roster, struct gb_journal *journal);
/* Durable when it returns. 0 or an error. */
int gb_roster_save(struct gb_roster *roster, struct goblin *store, uint64_t cluster_id);

/* Whether the cluster knows this node's id, `own_id`, by another incarnation. */
bool gb_roster_is_recreated(const struct gb_roster *roster, uint64_t own_id);

#endif
