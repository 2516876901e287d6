/*
 * Maintains cluster time, the only clock that ends a TTL.
 *
 * Problem: All nodes must agree on when a key expires, across elections and restarts. Wall clocks
 * differ and can jump, and following them could shorten a TTL (ADR 27).
 *
 * Method: Cluster time runs with the leader's monotonic clock, and is stamped on entries and
 * confirmation rounds. Every other node keeps an estimate: the leader's last timestamp plus the
 * time since, or after a restart the wall clock minus a saved offset. A new leader continues from
 * the estimate that a majority has reached, or from its own if that is later and it has not
 * restarted since. Wall clocks therefore count only for downtime, and only by majority.
 *
 * Invariants: An estimate is not ahead of cluster time. Cluster time never jumps while any key has
 * an expiry. Timestamps in the log never decrease.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/node_internal.h"

/* Tolerances: for the error of the saved offset; for a forward jump of the wall clock, beyond which
 * the offset is synced at once; and for the error of the offsets that clients see. */
#define SAVED_WITHIN_MS 2
#define STEP_MS         50
#define SHOWN_WITHIN_MS 500

int64_t gb_clock_time_ms(const struct gb_node *node)
{
    int64_t time_ms = node->now_ms + node->clock.ahead_ms;
    return time_ms < 1 ? 1 : time_ms;
}

/* Returns the offset to show to clients, given the one shown so far and the measured one. Small
 * changes are ignored and small offsets become 0, so that reported times stay the same on all
 * nodes, and from day to day, while the clocks nearly agree. */
static int64_t stable_offset(int64_t shown_ms, int64_t offset_ms)
{
    if (llabs(offset_ms - shown_ms) < SHOWN_WITHIN_MS) {
        return shown_ms;
    }
    return llabs(offset_ms) < SHOWN_WITHIN_MS ? 0 : offset_ms;
}

void gb_clock_init(struct gb_node *node)
{
    struct gb_clock *clock = &node->clock;
    clock->saved = node->journal.clock;
    /* Subtract the possible error of the saved offset, so that the estimate is not ahead. */
    clock->ahead_ms = node->wall_ms - clock->saved.offset_ms - SAVED_WITHIN_MS - node->now_ms;
    clock->majority_offset_ms = stable_offset(0, clock->saved.offset_ms);
    clock->wall_ahead_ms = node->wall_ms - node->now_ms;
    gb_clock_publish(node);
}

void gb_clock_publish(struct gb_node *node)
{
    node->view->clock_ahead_ms = node->clock.ahead_ms;
    const int64_t shown_ms = node->view->clock_offset_ms;
    const int64_t measured_ms = node->wall_ms - gb_clock_time_ms(node);
    const int64_t wall_ahead_ms = node->wall_ms - node->now_ms;
    int64_t offset_ms = stable_offset(shown_ms, measured_ms);
    /* The tolerance is for drift. A step of the wall clock is followed exactly, because every later
     * absolute expiry would be off by it. */
    if (llabs(measured_ms) <= STEP_MS) {
        offset_ms = 0;
    } else if (llabs(wall_ahead_ms - node->clock.wall_ahead_ms) > STEP_MS) {
        offset_ms = measured_ms;
    }
    node->clock.wall_ahead_ms = wall_ahead_ms;
    if (offset_ms != shown_ms) {
        node->view->clock_offset_ms = offset_ms;
    }
}

/* Returns the term of the leader from which the estimate derives. */
static uint64_t source_term(const struct gb_clock *clock)
{
    return clock->term != 0 ? clock->term : clock->saved.term;
}

bool gb_clock_has_stepped(const struct gb_node *node)
{
    return node->wall_ms - gb_clock_time_ms(node) - node->clock.saved.offset_ms > STEP_MS;
}

void gb_clock_save(struct gb_node *node)
{
    struct gb_journal_clock *saved = &node->clock.saved;
    const struct gb_journal_clock clock = {node->wall_ms - gb_clock_time_ms(node),
                                           source_term(&node->clock)};
    if (llabs(clock.offset_ms - saved->offset_ms) > SAVED_WITHIN_MS || clock.term != saved->term) {
        *saved = clock;
        (void)gb_node_check(node, gb_journal_put_clock(node->journal.store, clock),
                            "writing the journal");
    }
}

/* Cluster time may have fallen back at an election, so an estimate from an older term can be ahead
 * of it. */
int64_t gb_clock_estimate_since(const struct gb_node *node, uint64_t term)
{
    return source_term(&node->clock) >= term ? gb_clock_time_ms(node) : 1;
}

uint64_t gb_clock_last_term(const struct gb_node *node)
{
    const struct gb_journal *journal = &node->journal;
    uint64_t index = journal->last;
    while (index >= journal->first && gb_journal_slot(journal, index)->type != GB_ENTRY_EFFECTS) {
        index--;
    }
    return index >= journal->first ? gb_journal_term(journal, index) : journal->head.snapshot.term;
}

/* ---- following ----------------------------------------------------------------------------- */

/* The first timestamp of a term replaces the estimate. Later ones only advance it. */
void gb_clock_follow_leader(struct gb_node *node, int64_t time_ms)
{
    GB_DEV_ASSERT(!gb_node_leads(node));
    struct gb_clock *clock = &node->clock;
    if (clock->term != node->journal.head.term || time_ms > gb_clock_time_ms(node)) {
        clock->term = node->journal.head.term;
        clock->ahead_ms = time_ms - node->now_ms;
    }
}

/* A round may have waited for hours in a socket, so its time does not simply replace the estimate.
 * Instead, the estimate is set back by as much as this node's clock can have run ahead since the
 * previous round (half the interval, counting at most one heartbeat), and then advanced to the
 * round's time if that is later. */
void gb_clock_on_round(struct gb_node *node, int64_t time_ms, int64_t wall_ms)
{
    struct gb_clock *clock = &node->clock;
    int64_t drift_ms = node->now_ms - clock->round_ms;
    drift_ms = drift_ms < gb_node_heartbeat_ms(node) ? drift_ms : gb_node_heartbeat_ms(node);
    clock->ahead_ms -= (drift_ms + 1) / 2;
    clock->round_ms = node->now_ms;
    clock->majority_offset_ms = wall_ms - time_ms;
    gb_clock_follow_leader(node, time_ms);
}

/* ---- leading ------------------------------------------------------------------------------- */

/* Returns a peer's estimate of cluster time, or 0 if the peer is not live. */
static uint64_t peer_cluster_time(const struct gb_node *node, const struct gb_follower_state *peer)
{
    return gb_read_is_live(node, peer) ? (uint64_t)(node->now_ms + peer->time_ahead_ms) : 0;
}

/* Returns a peer's wall clock, or 0 if the peer is not live. */
static uint64_t peer_wall_time(const struct gb_node *node, const struct gb_follower_state *peer)
{
    return gb_read_is_live(node, peer) ? (uint64_t)(node->now_ms + peer->wall_ahead_ms) : 0;
}

/* Returns GB_TIME_MS_MAX minus a peer's wall clock, or 0 if the peer is not live. With this
 * reversed order, gb_read_majority_value finds the earliest time that a majority has not passed. */
static uint64_t peer_wall_time_left(const struct gb_node *node,
                                    const struct gb_follower_state *peer)
{
    return gb_read_is_live(node, peer) ? GB_TIME_MS_MAX - peer_wall_time(node, peer) : 0;
}

bool gb_clock_is_leading(const struct gb_node *node)
{
    return gb_node_leads(node) && node->clock.term == node->leading.term;
}

bool gb_clock_start_leading(struct gb_node *node)
{
    GB_ASSERT(gb_node_leads(node));
    if (gb_clock_is_leading(node)) {
        return true;
    }
    uint64_t own_ms = (uint64_t)gb_clock_estimate_since(node, node->leading.time_term);
    uint64_t time_ms = gb_read_majority_value(node, own_ms, peer_cluster_time);
    if (time_ms == 0) {
        return false;
    }
    /* Trust this node's own estimate by itself only if this process has received it from a leader.
     * After a restart it depends on one wall clock. */
    time_ms = gb_max(time_ms, node->clock.term != 0 ? own_ms : 0);
    time_ms = gb_max(time_ms, (uint64_t)node->applied.state.time_ms);
    node->clock.ahead_ms = (int64_t)time_ms - node->now_ms;
    node->clock.term = node->leading.term;
    return true;
}

/* Cluster time counts as behind only if a majority of the wall clocks is later, and as ahead only
 * if a majority is earlier. */
void gb_clock_compare_wall(struct gb_node *node)
{
    if (!node->leading.evaluating) {
        return;
    }
    GB_DEV_ASSERT(gb_clock_is_leading(node));
    uint64_t wall_ms = (uint64_t)node->wall_ms;
    uint64_t left_ms = gb_read_majority_value(node, GB_TIME_MS_MAX - wall_ms, peer_wall_time_left);
    int64_t reached_ms = (int64_t)gb_read_majority_value(node, wall_ms, peer_wall_time);
    int64_t behind_ms = reached_ms - gb_clock_time_ms(node);
    int64_t ahead_ms = gb_clock_time_ms(node) - (GB_TIME_MS_MAX - (int64_t)left_ms);
    /* Without an expiry on any key, cluster time may jump forward to the wall clocks. */
    if (behind_ms > 0 && node->leading.state.totals.expiring == 0) {
        node->clock.ahead_ms += behind_ms;
        behind_ms = 0;
    }
    int64_t offset_ms = 0;
    if (behind_ms > 0) {
        offset_ms = behind_ms;
    } else if (ahead_ms > 0) {
        offset_ms = -ahead_ms;
    }
    /* `left_ms` is 0 if no majority is live. */
    if (left_ms != 0) {
        node->clock.majority_offset_ms = stable_offset(node->clock.majority_offset_ms, offset_ms);
    }
}
