/*
 * Read indexes and leases.
 *
 * A read takes the ticket that is issued next. A leader issues a ticket as a round that a majority
 * must confirm, a follower as a question to its leader. The answer to a ticket, which is the
 * leader's commit index, serves every earlier one too, so lost messages need no bookkeeping.
 */
#include <errno.h>

#include "base/bits.h"
#include "base/rng.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

#define ROUNDS_IN_FLIGHT 4u

void gb_read_init(struct gb_node *node)
{
    struct gb_reads *reads = &node->reads;
    /* An answer to an earlier process must not pass for one to this. */
    reads->first = (gb_rng_mix(node->options.seed) >> 2) + 1;
    reads->next = reads->first;
    reads->answered = reads->first - 1;
    if (node->options.lease_reads) {
        reads->promised_until_ms = node->now_ms + node->options.election_ms;
        reads->promised_term = node->journal.head.term;
    }
}

uint64_t gb_read_ticket(struct gb_node *node)
{
    node->reads.wanted = node->reads.next;
    return node->reads.next;
}

void gb_read_revoke_lease(struct gb_node *node)
{
    node->reads.lease_from = node->reads.next;
    node->view->lease_until_ms = 0;
}

bool gb_read_is_live(const struct gb_node *node, const struct gb_peer *peer)
{
    return peer->confirmed != 0 && node->now_ms - peer->heard_ms < node->options.election_ms / 2;
}

void gb_read_call(struct gb_node *node, struct gb_call *call)
{
    if (call->allow_stale || node->now_ms < node->view->lease_until_ms) {
        call->index = call->allow_stale ? 0 : node->commit;
        gb_route_push(&node->reads.unapplied, call);
    } else {
        call->ticket = gb_read_ticket(node);
        gb_route_push(&node->reads.unconfirmed, call);
    }
}

/* ---- majorities ---------------------------------------------------------------------------- */

uint64_t gb_read_majority(struct gb_node *node, uint64_t own,
                          uint64_t (*of_peer)(const struct gb_node *, const struct gb_peer *))
{
    uint64_t sorted[GB_KV_MEMBERS_MAX] = {0};
    unsigned count = 0;
    for (unsigned i = 0; i < node->members.count; i++) {
        const struct gb_kv_member *member = &node->members.list[i];
        if (!member->voter) {
            continue;
        }
        const struct gb_peer *peer = gb_node_peer(node, member->id);
        uint64_t value = peer != NULL ? of_peer(node, peer) : own;
        unsigned at = count++;
        for (; at > 0 && sorted[at - 1] < value; at--) {
            sorted[at] = sorted[at - 1];
        }
        sorted[at] = value;
    }
    return sorted[count / 2];
}

static uint64_t confirmed_by(const struct gb_node *node, const struct gb_peer *peer)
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
        const struct gb_peer *peer = gb_node_peer(node, member->id);
        voters += member->voter;
        live +=
            member->voter && member->id != without && (peer == NULL || gb_read_is_live(node, peer));
    }
    return live > voters / 2;
}

/* ---- answers to tickets -------------------------------------------------------------------- */

static void answer_readiness(struct gb_node *node, uint64_t ticket, uint64_t index)
{
    if (node->ready_index == 0 && node->ready_ticket <= ticket) {
        node->ready_index = index;
    }
}

static void answer_ticket(struct gb_node *node, uint64_t ticket, uint64_t index)
{
    struct gb_reads *reads = &node->reads;
    reads->answered = gb_max(reads->answered, ticket);
    answer_readiness(node, ticket, index);
    while (reads->unconfirmed.first != NULL && reads->unconfirmed.first->ticket <= ticket) {
        struct gb_call *call = gb_route_pop(&reads->unconfirmed);
        call->index = index;
        gb_route_push(&reads->unapplied, call);
    }
}

static void answer_peer(struct gb_node *node, struct gb_peer *peer)
{
    unsigned done = 0;
    while (done < peer->ask_count && peer->asks[done].ours <= node->reads.confirmed) {
        done++;
    }
    if (done == 0) {
        return;
    }
    const struct gb_message message = {
        .type = GB_MESSAGE_READ_INDEX, .id = peer->asks[done - 1].theirs, .commit = node->commit};
    gb_node_send(node, peer->id, &message);
    peer->ask_count -= done;
    for (unsigned i = 0; i < peer->ask_count; i++) {
        peer->asks[i] = peer->asks[done + i];
    }
}

static void extend_lease(struct gb_node *node)
{
    struct gb_reads *reads = &node->reads;
    if (node->options.lease_reads && !node->leading.transferred &&
        reads->confirmed >= reads->lease_from && reads->next - reads->confirmed <= GB_READ_ROUNDS) {
        node->view->lease_until_ms =
            reads->sent_ms[reads->confirmed % GB_READ_ROUNDS] + node->options.election_ms / 2;
    }
}

/* The commit index is the latest only once the barrier has committed. Reads also wait for the
 * term's first time stamp, so that nothing is served that expired while no node led; a leader that
 * cannot write one leaves that to its successor, which must be able to get ready. */
static void lead(struct gb_node *node)
{
    const struct gb_leading *leading = &node->leading;
    struct gb_reads *reads = &node->reads;
    reads->confirmed =
        gb_max(reads->confirmed, gb_read_majority(node, reads->next - 1, confirmed_by));
    if (leading->barrier == 0 || node->commit < leading->barrier ||
        reads->confirmed < leading->first_ticket) {
        return;
    }
    answer_readiness(node, reads->confirmed, node->commit);
    if (!node->damaged && !gb_journal_outage_persists(node) &&
        (leading->first_stamp == 0 || node->commit < leading->first_stamp)) {
        return;
    }
    extend_lease(node);
    answer_ticket(node, reads->confirmed, node->commit);
    for (unsigned i = 0; i < leading->peer_count; i++) {
        answer_peer(node, &node->leading.peers[i]);
    }
}

/* ---- messages ------------------------------------------------------------------------------ */

/* Far enough from the end of time for any TTL. */
static int64_t time_of(uint64_t number)
{
    return (int64_t)gb_min(number, GB_TIME_MS_MAX / 2);
}

static void confirm(struct gb_node *node, uint64_t from, const struct gb_message *round)
{
    if (round->term != node->journal.head.term) {
        return;
    }
    if (node->options.lease_reads) {
        node->reads.promised_until_ms = node->now_ms + node->options.election_ms;
        node->reads.promised_term = round->term;
    }
    if (round->hint != 0 && !gb_node_leads(node)) {
        gb_clock_take_round(node, time_of(round->hint), time_of(round->step));
    }
    bool ready = node->ready && !node->retiring && node->health.state != GB_HEALTH_STALLED &&
                 !gb_node_cannot_read(node);
    const struct gb_message message = {
        .type = GB_MESSAGE_CONFIRMED,
        .flags = ready ? GB_MESSAGE_READY : 0u,
        .term = round->term,
        .id = round->id,
        .step = (uint64_t)gb_clock_vouch(node, round->hint == 0 ? round->step : 0),
        .hint = (uint64_t)node->wall_ms,
    };
    gb_node_send(node, from, &message);
}

static bool is_issued(const struct gb_reads *reads, uint64_t ticket)
{
    return ticket >= reads->first && ticket < reads->next;
}

static void take_question(struct gb_node *node, struct gb_peer *peer, uint64_t theirs)
{
    if (node->now_ms < node->view->lease_until_ms) {
        const struct gb_message message = {
            .type = GB_MESSAGE_READ_INDEX, .id = theirs, .commit = node->commit};
        gb_node_send(node, peer->id, &message);
        return;
    }
    peer->ask_count -= peer->ask_count == GB_PEER_ASKS;
    peer->asks[peer->ask_count++] = (struct gb_peer_ask){theirs, gb_read_ticket(node)};
}

void gb_read_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_peer *peer = gb_node_peer(node, from);
    if (message->type == GB_MESSAGE_CONFIRM) {
        confirm(node, from, message);
    } else if (message->type == GB_MESSAGE_READ_INDEX && is_issued(&node->reads, message->id)) {
        answer_ticket(node, message->id, message->commit);
    } else if (message->type == GB_MESSAGE_ASK_INDEX && peer != NULL) {
        take_question(node, peer, message->id);
    } else if (message->type == GB_MESSAGE_CONFIRMED && peer != NULL &&
               message->term == node->leading.term && is_issued(&node->reads, message->id) &&
               message->id > peer->confirmed) {
        peer->confirmed = message->id;
        peer->heard_ms = node->now_ms;
        peer->wall_ahead_ms = time_of(message->hint) - node->now_ms;
        /* To a node of format 1, cluster time is its wall clock. */
        peer->time_ahead_ms =
            message->step != 0 ? time_of(message->step) - node->now_ms : peer->wall_ahead_ms;
        peer->ready = (message->flags & GB_MESSAGE_READY) != 0;
    }
}

/* A leader also asks at every heartbeat: that renews its lease and tells of its peers. */
static void issue(struct gb_node *node)
{
    struct gb_reads *reads = &node->reads;
    bool leads = gb_node_leads(node);
    uint64_t done =
        leads ? gb_max(reads->confirmed, node->leading.first_ticket - 1) : reads->answered;
    bool due = node->now_ms - reads->sent_ms[(reads->next - 1) % GB_READ_ROUNDS] >=
               gb_node_heartbeat_ms(node);
    bool wanted = reads->wanted == reads->next && reads->next - done <= ROUNDS_IN_FLIGHT;
    if (leads ? !wanted && !due
              : !gb_route_has_leader(node) || !(wanted || (due && reads->wanted > done))) {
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
    node->counts.read_rounds += leads;
    for (unsigned i = 0; i < node->leading.peer_count; i++) {
        gb_node_send(node, node->leading.peers[i].id, &message);
    }
    if (!leads) {
        gb_node_send(node, node->leader, &message);
    }
}

/* ---- serving ------------------------------------------------------------------------------- */

static bool is_elsewhere(struct gb_node *node, const struct gb_call *call)
{
    return call->leader_only && !gb_node_leads(node) && gb_route_has_leader(node);
}

static void redirect(struct gb_node *node)
{
    struct gb_calls all = node->reads.unconfirmed;
    node->reads.unconfirmed = (struct gb_calls){.first = NULL};
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        if (is_elsewhere(node, call)) {
            gb_route_refuse(node, call, GB_KV_ENOTLEADER);
        } else {
            gb_route_push(&node->reads.unconfirmed, call);
        }
    }
}

static bool can_serve(const struct gb_node *node, const struct gb_call *call)
{
    return node->ready && node->applied.index >= call->index &&
           node->now_ms >= call->not_before_ms &&
           (!call->allow_stale || node->applied.state.version >= call->known_version) &&
           (!call->leader_only || gb_node_leads(node));
}

/* A call that cannot be served yet goes back to the queue. */
static void serve(struct gb_node *node, struct gb_call *call)
{
    const struct gb_node_host *host = &node->options.host;
    if (is_elsewhere(node, call)) {
        gb_route_refuse(node, call, GB_KV_ENOTLEADER);
    } else if (!can_serve(node, call)) {
        gb_route_push(&node->reads.unapplied, call);
    } else if (call->kind == GB_CALL_FENCE) {
        gb_route_refuse(node, call, GOBLIN_OK);
    } else if (host->is_busy(host->arg)) {
        gb_route_refuse(node, call, -EBUSY);
    } else if (call->kind == GB_CALL_ADMIN) {
        gb_backup_source_serve(node, call);
    } else {
        gb_slice_begin_attempt(node);
        if (call->kind == GB_CALL_RANGE) {
            gb_range_read(node, call);
        } else {
            gb_evaluate_read(node, call);
        }
        if (gb_call_status(call) == -EAGAIN) {
            gb_codec_free(&call->response);
            call->not_before_ms = node->now_ms + gb_node_heartbeat_ms(node);
            gb_route_push(&node->reads.unapplied, call);
        } else {
            gb_route_end_attempt(node, call);
        }
    }
}

/* Fences cost nothing, so they are answered also after the slice. True: calls are left over. */
static bool serve_queue(struct gb_node *node)
{
    struct gb_calls all = node->reads.unapplied;
    bool over = false;
    bool left = false;
    node->reads.unapplied = (struct gb_calls){.first = NULL};
    gb_slice_begin(node, GB_SLICE_US);
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        const enum gb_call_kind kind = call->kind;
        if (kind == GB_CALL_FENCE || !can_serve(node, call)) {
            serve(node, call);
        } else if (over) {
            gb_route_push(&node->reads.unapplied, call);
            left = true;
        } else {
            serve(node, call);
            over = kind == GB_CALL_ADMIN || gb_slice_is_over(node); /* a backup has its own slice */
        }
    }
    return left;
}

static bool resume_long_read(struct gb_node *node)
{
    const struct gb_call *call = node->slices.long_calls.first;
    if (call == NULL || call->kind == GB_CALL_WRITE) {
        return false;
    }
    gb_slice_resume(node, serve);
    return true;
}

bool gb_read_turn(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    if (!gb_node_leads(node)) {
        redirect(node);
    }
    issue(node);
    if (gb_node_leads(node)) {
        lead(node);
        issue(node); /* a confirmed round has made room for the next */
    }
    if (node->reads.unapplied.first == NULL && node->slices.long_calls.first == NULL) {
        return false;
    }
    if (host->flush != NULL) {
        host->flush(host->arg);
    }
    bool left = serve_queue(node);
    return resume_long_read(node) || left;
}
