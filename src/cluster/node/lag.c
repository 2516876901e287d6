/*
 * Determines whether a cluster node is current enough to serve a read now. The node reports itself
 * as ready, to clients and to the other members, only while it is. The nodes replicate a Raft log,
 * whose leader decides the *commit index*, the last entry that is final. Each node *applies* the
 * entries up to that index to its own store.
 *
 * Problem: A node whose data is intact may still be far behind the leader, as after a pause or on a
 * slow link. Its own log indexes do not show that, because the leader's commit index arrives only
 * after the entries that precede it on the link.
 *
 * Method: The node regularly goes through the steps of a read. Such a *probe* takes a *read id*,
 * the number of the next request to confirm the leader's commit index (read.c), and is then ASKING.
 * The response gives the *read index*: the entry up to which the node must apply the log before it
 * may read. The probe is APPLYING until the node has applied that entry, and then it is DONE.
 *
 * The node is *current* for a limited time from the start of its last successful probe. So with a
 * limit of 3 seconds, a probe that took 1 second leaves the node current for 2 more, and a probe
 * that took 4 seconds counts for nothing.
 *
 * Invariants: A current node has applied every write that was acknowledged before its last
 * successful probe began. At most one probe is pending.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/node_internal.h"

/* The limit is three election timeouts, the time after which a node also reports a missing quorum
 * (health.c). It is capped so that it stays well below the timeout of a request. A new probe begins
 * a sixth of the limit after the previous one began, if that one is done. */
#define LIMIT_ELECTIONS  3u
#define LIMIT_MAX_MS     5000u
#define PROBES_PER_LIMIT 6

static int64_t limit_ms(const struct gb_node *node)
{
    return (int64_t)gb_min((uint64_t)LIMIT_ELECTIONS * node->options.election_ms, LIMIT_MAX_MS);
}

/* Reports that `index` is the read index for all read ids up to `read_id`. */
void gb_lag_resolve(struct gb_node *node, uint64_t read_id, uint64_t index)
{
    struct gb_lag *lag = &node->lag;
    if (lag->probe == GB_PROBE_ASKING && lag->read_id <= read_id) {
        lag->probe = GB_PROBE_APPLYING;
        lag->index = index;
    }
}

/* Completes the pending probe if it can, and begins the next when it is due. The node's thread
 * calls this regularly. */
void gb_lag_tick(struct gb_node *node)
{
    struct gb_lag *lag = &node->lag;
    if (lag->probe == GB_PROBE_APPLYING && node->applied.index >= lag->index) {
        GB_DEV_ASSERT(lag->began_ms <= node->now_ms);
        lag->probe = GB_PROBE_DONE;
        lag->current_until_ms = lag->began_ms + limit_ms(node);
    }
    if (lag->probe == GB_PROBE_NONE ||
        (lag->probe == GB_PROBE_DONE &&
         node->now_ms - lag->began_ms >= limit_ms(node) / PROBES_PER_LIMIT)) {
        lag->probe = GB_PROBE_ASKING;
        lag->read_id = gb_read_request_id(node);
        lag->began_ms = node->now_ms;
    }
}

bool gb_lag_can_serve(const struct gb_node *node)
{
    return node->ready && node->now_ms < node->lag.current_until_ms;
}
