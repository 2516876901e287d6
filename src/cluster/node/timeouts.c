/*
 * Lets members run with different election timeouts, so that the timeout can be changed one node at
 * a time.
 *
 * Problem: A follower with a short timeout would suspect a leader whose heartbeats follow a long
 * one. And a lease (read.c) relies on promises that last for the leader's timeout, also across a
 * restart of the node that made them.
 *
 * Method: Each greeting names the sender's timeout. A node sends its periodic messages at the pace
 * of the shortest one, and holds no lease while any differs from its own. A member that it has not
 * heard from confirms no round, so no lease relies on that member. A node records the length of its
 * promises in the journal's store, and its next process abstains from elections for that long.
 *
 * Invariants: A lease relies only on rounds that were sent after the last change of a known
 * timeout. The recorded length covers every promise that may still be running.
 */
#include "base/bits.h"
#include "cluster/node/consensus.h"

#define PROMISE_KEY GOBLIN_LITERAL("promise")

/* Returns the length of this process's promises. */
static uint32_t own_promise_ms(const struct gb_node *node)
{
    return node->options.lease_reads ? node->options.election_ms : 0;
}

/* Returns the recorded length of promises, or 0 if there is no intact record. */
static uint32_t load_promise_ms(struct gb_node *node)
{
    struct gb_journal *journal = &node->journal;
    struct gb_effect object;
    int rc = gb_data_read_into(journal->reader, &journal->buffer, PROMISE_KEY, true, &object);
    (void)gb_node_check(node, rc == GOBLIN_ECORRUPT ? 0 : rc, "reading the journal");
    return rc == GOBLIN_OK && object.value.len == 4 ? gb_load_le32(object.value.data) : 0;
}

static void save_promise(struct gb_node *node)
{
    const struct goblin_put_options synced = {.durability = GOBLIN_DURABILITY_SYNCED};
    unsigned char bytes[4];
    node->timeouts.recorded_ms = own_promise_ms(node);
    gb_store_le32(bytes, node->timeouts.recorded_ms);
    int rc = goblin_put(node->journal.store, PROMISE_KEY,
                        (struct goblin_slice){bytes, sizeof(bytes)}, &synced, NULL);
    (void)gb_node_check(node, rc, "writing the journal");
}

void gb_timeouts_init(struct gb_node *node)
{
    uint32_t previous_ms = load_promise_ms(node);
    node->timeouts = (struct gb_timeouts){.shortest_ms = node->options.election_ms,
                                          .longest_ms = node->options.election_ms,
                                          .started_ms = node->now_ms,
                                          .previous_ms = previous_ms,
                                          .recorded_ms = previous_ms};
    if (previous_ms < own_promise_ms(node) && !node->failed) {
        save_promise(node);
    }
    /* The previous process may have made a promise just before it ended. */
    node->reads.promised_term = node->journal.head.term;
    gb_read_extend_promise(node, node->now_ms + node->timeouts.recorded_ms);
}

bool gb_timeouts_differ(const struct gb_node *node)
{
    return node->timeouts.shortest_ms != node->timeouts.longest_ms;
}

static void log_range(struct gb_node *node)
{
    const struct gb_timeouts *timeouts = &node->timeouts;
    if (gb_timeouts_differ(node)) {
        gb_node_log(node, GOBLIN_LOG_INFO,
                    "the members' election timeouts differ, from %u to %u ms%s",
                    timeouts->shortest_ms, timeouts->longest_ms,
                    node->options.lease_reads ? ": reads use the quorum instead of a lease" : "");
    } else {
        gb_node_log(node, GOBLIN_LOG_INFO, "the members' election timeouts are equal again");
    }
}

void gb_timeouts_update(struct gb_node *node)
{
    struct gb_timeouts *timeouts = &node->timeouts;
    uint32_t shortest_ms = node->options.election_ms;
    uint32_t longest_ms = shortest_ms;
    for (unsigned i = 0; i < node->members.count; i++) {
        uint32_t election_ms = gb_contacts_election_ms(node, node->members.list[i].id);
        shortest_ms = (uint32_t)gb_min(shortest_ms, election_ms);
        longest_ms = (uint32_t)gb_max(longest_ms, election_ms);
    }
    if (shortest_ms == timeouts->shortest_ms && longest_ms == timeouts->longest_ms) {
        return;
    }
    timeouts->shortest_ms = shortest_ms;
    timeouts->longest_ms = longest_ms;
    node->contacts.send_at_ms = 0;
    gb_read_revoke_lease(node);
    log_range(node);
    /* Releases before 0.5 keep no record, but with leases they have the timeout of their peers. */
    if (node->options.lease_reads && timeouts->previous_ms == 0) {
        gb_read_extend_promise(node, timeouts->started_ms + longest_ms);
    }
}

void gb_timeouts_tick(struct gb_node *node)
{
    const struct gb_timeouts *timeouts = &node->timeouts;
    if (timeouts->recorded_ms > own_promise_ms(node) &&
        node->now_ms - timeouts->started_ms >= timeouts->recorded_ms) {
        save_promise(node);
    }
}
