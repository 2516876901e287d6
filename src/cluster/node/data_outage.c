/*
 * Tracks read outages of the data store, which the store detects with its health probes.
 *
 * When an outage has lasted an election timeout, the node reports that it is not ready, and a
 * leader transfers leadership. Garbage collection needs reads too, so applying an entry can fail
 * for lack of space during an outage. The entry is then applied again later.
 */
#include <goblin/stats.h>

#include "cluster/node/node_internal.h"

void gb_data_outage_tick(struct gb_node *node)
{
    struct gb_data_outage *outage = &node->data_outage;
    if (node->now_ms - outage->checked_ms < gb_node_heartbeat_ms(node)) {
        return;
    }
    struct goblin_stats stats;
    goblin_stats(node->data.store, &stats);
    outage->checked_ms = node->now_ms;
    if (stats.reads_failing == 0) {
        outage->state = GB_DATA_READABLE;
    } else if (outage->state == GB_DATA_READABLE) {
        outage->state = GB_DATA_FAILING;
        outage->since_ms = node->now_ms;
    } else if (node->now_ms - outage->since_ms >= (int64_t)node->options.election_ms) {
        outage->state = GB_DATA_UNREADABLE;
    }
}

bool gb_data_outage_defers(struct gb_node *node, uint64_t index, int error)
{
    if (!gb_data_is_starved(node->data.store, error)) {
        return false;
    }
    struct gb_data_outage *outage = &node->data_outage;
    if (outage->blocked_index != index) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "no space can be freed while reads of the data fail (%s); trying again",
                    goblin_strerror(error));
    }
    outage->blocked_index = index;
    outage->retry_at_ms = node->now_ms + node->options.election_ms;
    return true;
}
