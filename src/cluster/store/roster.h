/*
 * The roster is a node's persistent record of the members' incarnations. Each `init` draws a random
 * incarnation. A node that was created again under its old id has forgotten its votes, and its
 * incarnation distinguishes it from the node that cast them.
 *
 * The roster has its own keys in the journal's store, which nodes of format 1 ignore.
 *
 * Threads: the node's thread only.
 * Blocks: on the device, to load and save.
 */
#ifndef GB_CLUSTER_ROSTER_H
#define GB_CLUSTER_ROSTER_H

#include "cluster/store/journal.h"

/* Whether this node may take part in the cluster. */
enum gb_standing {
    GB_STANDING_GOOD,
    GB_STANDING_ROLLED_BACK, /* the node has lost entries that it had acknowledged */
};

struct gb_roster {
    uint64_t serial;      /* incremented by each save; 0: never saved */
    uint64_t incarnation; /* of this node; 0: the node was created in format 1 */
    enum gb_standing standing;
    unsigned count;
    struct gb_roster_entry list[GB_ROSTER_MAX];
};

/* Loads the newer of the two stored copies. The roster is left empty if no copy belongs to the
 * journal's cluster. Returns 0 or an error. */
int gb_roster_load(struct gb_roster *roster, struct gb_journal *journal);
/* Writes and syncs both copies, one after the other. Returns 0 or an error. */
int gb_roster_save(struct gb_roster *roster, struct goblin *store, uint64_t cluster_id);

/* Returns whether the cluster knows this node's id, `own_id`, under a different incarnation. */
bool gb_roster_is_recreated(const struct gb_roster *roster, uint64_t own_id);

#endif
