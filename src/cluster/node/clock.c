/*
 * Cluster time, which alone ends a TTL.
 *
 * It runs with the leader's monotonic clock and never steps while any key has an expiry. Every
 * node keeps an estimate that is not ahead of it: the leader's last word plus the time since, and
 * across a restart the wall clock less a saved offset. A new leader continues from its own
 * estimate if it has not restarted, or from the one that a majority has reached. So wall clocks
 * count only for downtime, and only by majority.
 */
#include <stdlib.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/node_internal.h"

#define SAVED_WITHIN_MS 2
#define STEP_MS         50
#define SHOWN_WITHIN_MS 500

int64_t gb_clock_time_ms(const struct gb_node *node)
{
    int64_t time_ms = node->now_ms + node->clock.ahead_ms;
    return time_ms < 1 ? 1 : time_ms;
}

/* Reported times stay the same on all nodes, and from day to day, while the clocks nearly agree. */
static int64_t steadied(int64_t shown_ms, int64_t offset_ms)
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
    clock->ahead_ms = node->wall_ms - clock->saved.offset_ms - SAVED_WITHIN_MS - node->now_ms;
    clock->majority_offset_ms = steadied(0, clock->saved.offset_ms);
    gb_clock_publish(node);
}

void gb_clock_publish(struct gb_node *node)
{
    int64_t shown_ms = node->view->clock_offset_ms;
    int64_t offset_ms = steadied(shown_ms, node->wall_ms - gb_clock_time_ms(node));
    if (offset_ms != shown_ms) {
        node->view->clock_offset_ms = offset_ms;
    }
}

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

/* Cluster time may have lost ground at a later election, so an older estimate can be ahead. */
int64_t gb_clock_vouch(const struct gb_node *node, uint64_t term)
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
    return index >= journal->first ? gb_journal_term(journal, index) : journal->head.floor.term;
}

/* ---- following ----------------------------------------------------------------------------- */

void gb_clock_take_stamp(struct gb_node *node, int64_t time_ms)
{
    struct gb_clock *clock = &node->clock;
    if (clock->term != node->journal.head.term || time_ms > gb_clock_time_ms(node)) {
        clock->term = node->journal.head.term;
        clock->ahead_ms = time_ms - node->now_ms;
    }
}

/* A round may have waited for hours in a socket, so it takes the estimate back only as far as
 * this node's clock can have run ahead since the round before. */
void gb_clock_take_round(struct gb_node *node, int64_t time_ms, int64_t wall_ms)
{
    struct gb_clock *clock = &node->clock;
    int64_t drift_ms = node->now_ms - clock->heard_ms;
    drift_ms = drift_ms < gb_node_heartbeat_ms(node) ? drift_ms : gb_node_heartbeat_ms(node);
    clock->ahead_ms -= (drift_ms + 1) / 2;
    clock->heard_ms = node->now_ms;
    clock->majority_offset_ms = wall_ms - time_ms;
    gb_clock_take_stamp(node, time_ms);
}

/* ---- leading ------------------------------------------------------------------------------- */

static uint64_t time_of(const struct gb_node *node, const struct gb_peer *peer)
{
    return gb_read_is_live(node, peer) ? (uint64_t)(node->now_ms + peer->time_ahead_ms) : 0;
}

static uint64_t wall_of(const struct gb_node *node, const struct gb_peer *peer)
{
    return gb_read_is_live(node, peer) ? (uint64_t)(node->now_ms + peer->wall_ahead_ms) : 0;
}

static uint64_t wall_left_of(const struct gb_node *node, const struct gb_peer *peer)
{
    return gb_read_is_live(node, peer) ? GB_TIME_MS_MAX - wall_of(node, peer) : 0;
}

bool gb_clock_is_leading(const struct gb_node *node)
{
    return gb_node_leads(node) && node->clock.term == node->leading.term;
}

bool gb_clock_lead(struct gb_node *node)
{
    GB_ASSERT(gb_node_leads(node));
    if (gb_clock_is_leading(node)) {
        return true;
    }
    uint64_t own_ms = (uint64_t)gb_clock_vouch(node, node->leading.time_term);
    uint64_t time_ms = gb_read_majority(node, own_ms, time_of);
    if (time_ms == 0) {
        return false;
    }
    time_ms = gb_max(time_ms, node->clock.term != 0 ? own_ms : 0);
    time_ms = gb_max(time_ms, (uint64_t)node->applied.state.time_ms);
    node->clock.ahead_ms = (int64_t)time_ms - node->now_ms;
    node->clock.term = node->leading.term;
    return true;
}

/* Without an expiry anywhere, cluster time may catch up with the wall clocks. */
void gb_clock_compare(struct gb_node *node)
{
    if (!node->leading.deciding) {
        return;
    }
    uint64_t wall_ms = (uint64_t)node->wall_ms;
    uint64_t left_ms = gb_read_majority(node, GB_TIME_MS_MAX - wall_ms, wall_left_of);
    int64_t reached_ms = (int64_t)gb_read_majority(node, wall_ms, wall_of);
    int64_t behind_ms = reached_ms - gb_clock_time_ms(node);
    int64_t ahead_ms = gb_clock_time_ms(node) - (GB_TIME_MS_MAX - (int64_t)left_ms);
    if (behind_ms > 0 && node->leading.state.totals.expiring == 0) {
        node->clock.ahead_ms += behind_ms;
        behind_ms = 0;
    }
    int64_t offset_ms = behind_ms > 0 ? behind_ms : ahead_ms > 0 ? -ahead_ms : 0;
    if (left_ms != 0) {
        node->clock.majority_offset_ms = steadied(node->clock.majority_offset_ms, offset_ms);
    }
}
