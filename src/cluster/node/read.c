/*
 * Makes reads linearizable, with read indexes and leases.
 *
 * Problem: A read must see every write that was acknowledged before it began. A follower may lag,
 * and a leader may have been deposed without knowing it (Raft paper, section 8).
 *
 * Method: A read waits for a *read index*, which is the commit index of a leader that a majority
 * has confirmed after the read arrived. It is served once the node has applied that index (Raft
 * thesis, section 6.4). A leader sends a *round* for its peers to confirm; a follower sends a
 * *query* to its leader. Both are numbered by *read ids*, and a read takes the id that is sent
 * next. The read index for one id also serves all earlier ids, so lost messages need no
 * bookkeeping.
 *
 * With lease reads (Raft thesis, section 6.4.1), a node that confirms a round promises not to vote
 * or campaign for an election timeout. For half that time after it sent a confirmed round, the
 * leader needs no further round. Rounds also carry cluster time (clock.c), and their responses
 * report each peer's readiness.
 *
 * Invariants: Without a lease, a read's id is sent after the read has arrived. A leader gives
 * out no read index before an entry of its own term is committed.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "base/rng.h"
#include "cluster/node/consensus.h"

/* With this many read ids outstanding, the next one is sent only at the next heartbeat. */
#define ROUNDS_IN_FLIGHT 4u

void gb_read_init(struct gb_node *node)
{
    struct gb_reads *reads = &node->reads;
    /* Start at a random read id, so that a response to an earlier process matches none of this
     * one's. */
    reads->first = (gb_rng_mix(node->options.seed) >> 2) + 1;
    reads->next = reads->first;
    reads->resolved = reads->first - 1;
}

void gb_read_extend_promise(struct gb_node *node, int64_t until_ms)
{
    if (node->reads.promised_until_ms < until_ms) {
        node->reads.promised_until_ms = until_ms;
    }
}

uint64_t gb_read_request_id(struct gb_node *node)
{
    node->reads.wanted = node->reads.next;
    return node->reads.next;
}

void gb_read_revoke_lease(struct gb_node *node)
{
    node->reads.lease_from = node->reads.next;
    node->view->lease_until_ms = 0;
}

bool gb_read_is_live(const struct gb_node *node, const struct gb_follower_state *peer)
{
    return peer->confirmed != 0 && node->now_ms - peer->heard_ms < node->options.election_ms / 2;
}

void gb_read_call(struct gb_node *node, struct gb_call *call)
{
    if (call->allow_stale || node->now_ms < node->view->lease_until_ms) {
        call->index = call->allow_stale ? 0 : node->commit;
        gb_route_push(&node->reads.unapplied, call);
    } else {
        call->read_id = gb_read_request_id(node);
        gb_route_push(&node->reads.unconfirmed, call);
    }
}

/* ---- majorities ---------------------------------------------------------------------------- */

uint64_t gb_read_majority_value(struct gb_node *node, uint64_t own,
                                uint64_t (*of_peer)(const struct gb_node *,
                                                    const struct gb_follower_state *))
{
    GB_DEV_ASSERT(gb_node_leads(node));
    uint64_t sorted[GB_KV_MEMBERS_MAX] = {};
    unsigned count = 0;
    for (unsigned i = 0; i < node->members.count; i++) {
        const struct gb_kv_member *member = &node->members.list[i];
        if (!member->voter) {
            continue;
        }
        const struct gb_follower_state *peer = gb_node_peer(node, member->id);
        uint64_t value = peer != NULL ? of_peer(node, peer) : own;
        /* Insert the value in descending order. */
        unsigned at = count++;
        for (; at > 0 && sorted[at - 1] < value; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = value;
    }
    return sorted[count / 2];
}

static uint64_t confirmed_by(const struct gb_node *node, const struct gb_follower_state *peer)
{
    (void)node;
    return peer->confirmed;
}

bool gb_read_has_majority(struct gb_node *node, uint64_t without)
{
    unsigned voters = 0;
    unsigned live = 0;
    for (unsigned i = 0; i < node->members.count; i++) {
        const struct gb_kv_member *member = &node->members.list[i];
        const struct gb_follower_state *peer = gb_node_peer(node, member->id);
        if (member->voter) {
            voters++;
        }
        if (member->voter && member->id != without &&
            (peer == NULL || gb_read_is_live(node, peer))) {
            live++;
        }
    }
    return live > voters / 2;
}

/* ---- resolving read ids ---------------------------------------------------------------------- */

/* Sets the index that the node must apply to become ready, if it is waiting for this read id. */
static void resolve_readiness(struct gb_node *node, uint64_t read_id, uint64_t index)
{
    if (node->ready_index == 0 && node->ready_read_id <= read_id) {
        node->ready_index = index;
    }
}

/* Assigns the read index to all reads with read ids up to `read_id`. */
static void resolve_read_id(struct gb_node *node, uint64_t read_id, uint64_t index)
{
    GB_DEV_ASSERT(read_id < node->reads.next);
    struct gb_reads *reads = &node->reads;
    reads->resolved = gb_max(reads->resolved, read_id);
    resolve_readiness(node, read_id, index);
    gb_lag_resolve(node, read_id, index);
    while (reads->unconfirmed.first != NULL && reads->unconfirmed.first->read_id <= read_id) {
        struct gb_call *call = gb_route_pop(&reads->unconfirmed);
        call->index = index;
        gb_route_push(&reads->unapplied, call);
    }
}

/* Sends the read index for the peer's latest query whose round is confirmed. That response covers
 * the peer's earlier queries too. */
static void respond_to_queries(struct gb_node *node, struct gb_follower_state *peer)
{
    GB_DEV_ASSERT(node->leading.barrier != 0 && node->commit >= node->leading.barrier);
    unsigned done = 0;
    while (done < peer->query_count && peer->queries[done].own_read_id <= node->reads.confirmed) {
        done++;
    }
    if (done == 0) {
        return;
    }
    const struct gb_message message = {.type = GB_MESSAGE_READ_INDEX,
                                       .id = peer->queries[done - 1].peer_read_id,
                                       .commit = node->commit};
    gb_node_send(node, peer->id, &message);
    peer->query_count -= done;
    for (unsigned i = 0; i < peer->query_count; i++) {
        peer->queries[i] = peer->queries[done + i];
    }
}

/* Extends the lease to half an election timeout after the last confirmed round was sent. The round
 * must be later than the last revocation, and recent enough to be in sent_ms. */
static void extend_lease(struct gb_node *node)
{
    GB_DEV_ASSERT(node->reads.confirmed >= node->leading.first_read_id);
    struct gb_reads *reads = &node->reads;
    if (node->options.lease_reads && !gb_timeouts_differ(node) && !node->leading.transferred &&
        reads->confirmed >= reads->lease_from && reads->next - reads->confirmed <= GB_READ_ROUNDS) {
        node->view->lease_until_ms =
            reads->sent_ms[reads->confirmed % GB_READ_ROUNDS] + node->options.election_ms / 2;
    }
}

/*
 * Finds the highest round that a majority has confirmed, and gives the commit index to the reads
 * and queries that waited for it.
 *
 * The commit index is known to be the latest only once the barrier has committed (Raft paper,
 * section 8). Reads also wait for the term's first timestamp, so that no object is served that
 * expired while there was no leader. A leader that is damaged or cannot read its journal cannot log
 * that timestamp. It does not wait for one, because its successor needs a read index to become
 * ready.
 */
static void resolve_as_leader(struct gb_node *node)
{
    const struct gb_leading *leading = &node->leading;
    struct gb_reads *reads = &node->reads;
    reads->confirmed =
        gb_max(reads->confirmed, gb_read_majority_value(node, reads->next - 1, confirmed_by));
    if (leading->barrier == 0 || node->commit < leading->barrier ||
        reads->confirmed < leading->first_read_id) {
        return;
    }
    resolve_readiness(node, reads->confirmed, node->commit);
    if (!node->damaged && !gb_journal_outage_persists(node) &&
        (leading->first_stamp == 0 || node->commit < leading->first_stamp)) {
        return;
    }
    extend_lease(node);
    resolve_read_id(node, reads->confirmed, node->commit);
    for (unsigned i = 0; i < leading->peer_count; i++) {
        respond_to_queries(node, &node->leading.peers[i]);
    }
}

/* ---- messages ------------------------------------------------------------------------------ */

/* Clamps a time from a message, so that adding GB_KV_TTL_MS_MAX stays below GB_TIME_MS_MAX. */
static int64_t clamp_time(uint64_t number)
{
    return (int64_t)gb_min(number, GB_TIME_MS_MAX / 2);
}

/* Confirms a round from the leader of this node's term, and reports this node's readiness and
 * clocks. In the round, `hint` is cluster time and `step` the majority's wall clock. If the leader
 * has no cluster time yet, `hint` is 0 and `step` is the oldest term whose estimate it accepts. */
static void confirm_round(struct gb_node *node, uint64_t from, const struct gb_message *round)
{
    if (round->term != node->journal.head.term) {
        return;
    }
    if (node->options.lease_reads) {
        gb_read_extend_promise(node, node->now_ms + node->options.election_ms);
        node->reads.promised_term = round->term;
    }
    if (round->hint != 0 && !gb_node_leads(node)) {
        gb_clock_on_round(node, clamp_time(round->hint), clamp_time(round->step));
    }
    /* The lag does not count here: a leader that gives out no read index needs a successor. */
    bool ready = node->ready && !node->retiring && node->health.state != GB_HEALTH_STALLED &&
                 !gb_node_cannot_read(node);
    const struct gb_message message = {
        .type = GB_MESSAGE_CONFIRMED,
        .flags = ready ? GB_MESSAGE_READY : 0u,
        .term = round->term,
        .id = round->id,
        .step = (uint64_t)gb_clock_estimate_since(node, round->hint == 0 ? round->step : 0),
        .hint = (uint64_t)node->wall_ms,
    };
    gb_node_send(node, from, &message);
}

static bool is_issued(const struct gb_reads *reads, uint64_t read_id)
{
    return read_id >= reads->first && read_id < reads->next;
}

/* Handles a follower's query: responds at once under a lease, or else after the next round. */
static void receive_query(struct gb_node *node, struct gb_follower_state *peer,
                          uint64_t peer_read_id)
{
    GB_DEV_ASSERT(peer->query_count <= GB_PEER_QUERIES);
    if (node->now_ms < node->view->lease_until_ms) {
        const struct gb_message message = {
            .type = GB_MESSAGE_READ_INDEX, .id = peer_read_id, .commit = node->commit};
        gb_node_send(node, peer->id, &message);
        return;
    }
    /* If the list is full, replace the newest query. The response to this one will cover it. */
    if (peer->query_count == GB_PEER_QUERIES) {
        peer->query_count--;
    }
    peer->queries[peer->query_count++] =
        (struct gb_peer_query){peer_read_id, gb_read_request_id(node)};
}

void gb_read_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_follower_state *peer = gb_node_peer(node, from);
    if (message->type == GB_MESSAGE_CONFIRM) {
        confirm_round(node, from, message);
    } else if (message->type == GB_MESSAGE_READ_INDEX && is_issued(&node->reads, message->id)) {
        resolve_read_id(node, message->id, message->commit);
    } else if (message->type == GB_MESSAGE_ASK_INDEX && peer != NULL) {
        receive_query(node, peer, message->id);
    } else if (message->type == GB_MESSAGE_CONFIRMED && peer != NULL &&
               message->term == node->leading.term && is_issued(&node->reads, message->id) &&
               message->id > peer->confirmed) {
        peer->confirmed = message->id;
        peer->heard_ms = node->now_ms;
        peer->wall_ahead_ms = clamp_time(message->hint) - node->now_ms;
        /* A node of format 1 sends no estimate; it uses its wall clock as cluster time. */
        peer->time_ahead_ms =
            message->step != 0 ? clamp_time(message->step) - node->now_ms : peer->wall_ahead_ms;
        peer->ready = (message->flags & GB_MESSAGE_READY) != 0;
    }
}

/* Sends the next read id if one is wanted: a round from a leader, or a query from a follower. A
 * leader also sends a round at every heartbeat, which renews its lease and refreshes its knowledge
 * of the peers. A follower repeats its query at every heartbeat while a response is missing. */
static void send_read_id(struct gb_node *node)
{
    struct gb_reads *reads = &node->reads;
    bool leads = gb_node_leads(node);
    uint64_t done =
        leads ? gb_max(reads->confirmed, node->leading.first_read_id - 1) : reads->resolved;
    GB_DEV_ASSERT(done < reads->next && reads->wanted <= reads->next);
    bool due = node->now_ms - reads->sent_ms[(reads->next - 1) % GB_READ_ROUNDS] >=
               gb_node_heartbeat_ms(node);
    bool wanted = reads->wanted == reads->next && reads->next - done <= ROUNDS_IN_FLIGHT;
    if (leads ? !wanted && !due
              : !gb_route_reaches_leader(node) || !(wanted || (due && reads->wanted > done))) {
        return;
    }
    struct gb_message message = {
        .type = leads ? GB_MESSAGE_CONFIRM : GB_MESSAGE_ASK_INDEX,
        .term = node->journal.head.term,
        .id = reads->next++,
    };
    if (gb_clock_is_leading(node)) {
        int64_t wall_ms = gb_clock_time_ms(node) + node->clock.majority_offset_ms;
        message.hint = (uint64_t)gb_clock_time_ms(node);
        message.step = wall_ms > 0 ? (uint64_t)wall_ms : 0;
    } else {
        message.step = node->leading.time_term;
    }
    reads->sent_ms[message.id % GB_READ_ROUNDS] = node->now_ms;
    if (leads) {
        node->counts.read_rounds++;
    }
    for (unsigned i = 0; i < node->leading.peer_count; i++) {
        gb_node_send(node, node->leading.peers[i].id, &message);
    }
    if (!leads) {
        gb_node_send(node, node->leader, &message);
    }
}

void gb_read_tick(struct gb_node *node)
{
    send_read_id(node);
    if (gb_node_leads(node)) {
        resolve_as_leader(node);
        send_read_id(node); /* a confirmed round may allow the next one to be sent */
    }
}
