/*
 * The margin is memory that the data store gives up while the node handles long values (ADR 56).
 *
 * Problem: Calls, entries, links and events each need a copy or two of a long value, however small
 * the node is. The store cannot spare that permanently, because a full quota of keys must fit.
 *
 * Method: After a long message, the node borrows from the part of the store's memory that is
 * planned for keys which do not exist. It returns the loan as keys arrive, or when long messages
 * end.
 *
 * Invariants: The loan leaves the store the planned memory for its keys and for those of one tick.
 */
#ifndef GB_CLUSTER_MARGIN_H
#define GB_CLUSTER_MARGIN_H

#include <stdatomic.h>
#include <stdint.h>

struct gb_cluster;

struct gb_margin {
    _Atomic int64_t needed_until_ms;
    uint64_t bytes; /* used only by the node's thread, like the next field */
    int64_t retry_at_ms;
};

/* Reports a request, response or message of this length. Threads: any. */
void gb_margin_notice(struct gb_margin *margin, uint64_t bytes);
/* Adjusts the loan to the published status. Threads: the node's. */
void gb_margin_tick(struct gb_cluster *cluster, int64_t now_ms);

#endif
