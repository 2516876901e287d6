/*
 * Handles administrative calls: membership changes, leadership transfers, and requests for a
 * snapshot or a backup.
 *
 * Problem: A membership change must not allow two disjoint majorities, and should not leave the
 * cluster without a working majority.
 *
 * Method: Members change one at a time (Raft thesis, section 4.1). A new node joins as a standby
 * and is promoted once it is ready (section 4.2.1). Before the voters change, a majority of the new
 * voters must sync a probe entry. A leader that is to be demoted or removed first transfers
 * leadership (section 4.2.2). For a transfer, it stops evaluating, waits until the successor has
 * the whole log, and makes the successor start an election (section 3.10).
 *
 * Invariants: At most one membership change is uncommitted. A leader never logs the loss of its own
 * vote.
 */
#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"

static const char not_ready[] = "the member is not ready: it is down, or still receiving data";
static const char no_majority[] = "the change would leave no majority of ready voters";
static const char no_successor[] = "no other voter is ready to take over";
static const char no_such_successor[] = "no such voter is ready to take over";

/* Refuses a call with the reason `why`. If the reason is one of the four above, which may be
 * temporary, the call is first retried for up to an election timeout. The leader's knowledge of
 * its peers is a heartbeat old, so a member gets time to report that it is ready, and to sync a
 * probe. */
static void retry_or_refuse(struct gb_node *node, struct gb_call *call, const char *why)
{
    bool is_temporary =
        why == not_ready || why == no_majority || why == no_successor || why == no_such_successor;
    if (call->refuse_at_ms == 0) {
        call->refuse_at_ms =
            node->now_ms + (int64_t)gb_min(node->options.election_ms, call->timeout_ms / 2);
        /* A new round makes the peers report their readiness. */
        (void)gb_read_request_id(node);
    }
    if (is_temporary && node->now_ms < call->refuse_at_ms) {
        gb_route_enqueue(node, call);
    } else {
        gb_route_respond_error(node, call, -EINVAL, why);
    }
}

static bool is_ready(struct gb_node *node, uint64_t id)
{
    const struct gb_follower_state *peer = gb_node_peer(node, id);
    return peer != NULL ? peer->ready && gb_read_is_live(node, peer) : node->ready;
}

/* ---- changes ------------------------------------------------------------------------------- */

/* Returns whether a majority of the voters in `members` is ready and has synced the log up to
 * `index`. */
static bool has_live_majority(struct gb_node *node, const struct gb_kv_members *members,
                              uint64_t index)
{
    unsigned voters = 0;
    unsigned live = 0;
    for (unsigned i = 0; i < members->count; i++) {
        uint64_t id = members->list[i].id;
        uint64_t synced = id == node->id ? node->journal.synced : gb_consensus_match(node, id);
        if (members->list[i].voter) {
            voters++;
        }
        if (members->list[i].voter && is_ready(node, id) && synced >= index) {
            live++;
        }
    }
    return live > voters / 2;
}

/* Returns whether a majority of the new voters has synced the call's probe, an empty entry that is
 * logged after the call has arrived. Logs the probe if this term has none yet. Readiness alone is
 * not enough: a voter that has just died, or whose disk hangs, still seems ready. */
static bool passes_probe(struct gb_node *node, struct gb_call *call,
                         const struct gb_kv_members *members)
{
    if (call->probe.term != node->leading.term) {
        if (!has_live_majority(node, members, 0)) {
            return false;
        }
        gb_propose_close_entry(node);
        call->probe = (struct gb_call_probe){node->leading.term, node->journal.last + 1};
        call->refuse_at_ms = 0;
        gb_consensus_submit(node, GB_ENTRY_BARRIER, (struct goblin_slice){"", 0});
    }
    return has_live_majority(node, members, call->probe.index);
}

/* Adds a member as a standby. Returns the reason for a refusal, or NULL. */
static const char *add_member(struct gb_kv_members *members, const struct gb_kv_member *member)
{
    for (unsigned i = 0; i < members->count; i++) {
        if (members->list[i].id == member->id || strcmp(members->list[i].peer, member->peer) == 0) {
            return "a member has this id or peer address already";
        }
    }
    const char *conflict = gb_kv_member_conflict(member, members);
    if (conflict != NULL) {
        return conflict;
    }
    if (members->count == GB_KV_MEMBERS_MAX) {
        return "the cluster has the most members it can have";
    }
    members->list[members->count] = *member;
    members->list[members->count++].voter = false;
    return NULL;
}

/* Changes the addresses of the member at position `at`; an empty gRPC address keeps the old one.
 * Returns the reason for a refusal, or NULL. An unchanged gRPC address is not compared with those
 * of other members, because earlier releases let two members share one. */
static const char *change_addresses(struct gb_kv_members *members, size_t at,
                                    const struct gb_kv_member *to)
{
    struct gb_kv_member *member = &members->list[at];
    struct gb_kv_member next = *to;
    const struct gb_kv_members no_members = {.count = 0};
    if (to->grpc[0] == '\0') {
        memcpy(next.grpc, member->grpc, sizeof(next.grpc));
    }
    if (strcmp(next.peer, member->grpc) == 0 && strcmp(next.grpc, member->peer) == 0) {
        return "the addresses are swapped: the peer address comes first";
    }
    struct gb_kv_member changed = next;
    if (strcmp(next.grpc, member->grpc) == 0) {
        changed.grpc[0] = '\0';
    }
    const char *conflict = gb_kv_member_conflict(&next, &no_members);
    conflict = conflict != NULL ? conflict : gb_kv_member_conflict(&changed, members);
    if (conflict == NULL) {
        next.voter = member->voter;
        *member = next;
    }
    return conflict;
}

/* Returns whether a standby may be promoted. libraft lets a node vote only if it finds itself among
 * the members. A standby can be ready before it has synced the entry that added it, and a power cut
 * could then make it forget that entry. */
static bool can_promote(struct gb_node *node, uint64_t id)
{
    return is_ready(node, id) && gb_effect_find_member(&node->applied.members, id) != NULL &&
           gb_consensus_match(node, id) >= node->applied.members_index;
}

/* Applies the requested change to `members`, a copy of the current list. Returns the reason for a
 * refusal, or NULL. */
static const char *change_members(struct gb_node *node, struct gb_call *call,
                                  struct gb_kv_members *members, const struct gb_kv_admin *admin)
{
    if (admin->kind == GB_KV_ADMIN_ADD) {
        return add_member(members, &admin->member);
    }
    const struct gb_kv_member *found = gb_effect_find_member(members, admin->member.id);
    if (found == NULL) {
        return "no member has this id";
    }
    size_t at = (size_t)(found - members->list);
    if (admin->kind == GB_KV_ADMIN_READDRESS) {
        return change_addresses(members, at, &admin->member);
    }
    bool was_voter = found->voter;
    if (admin->kind == GB_KV_ADMIN_PROMOTE && !was_voter && !can_promote(node, found->id)) {
        return not_ready;
    }
    members->list[at].voter = admin->kind == GB_KV_ADMIN_PROMOTE;
    if (admin->kind == GB_KV_ADMIN_REMOVE) {
        members->count--;
        memmove(&members->list[at], &members->list[at + 1], (members->count - at) * sizeof(*found));
    }
    bool concerns_voter = was_voter || admin->kind == GB_KV_ADMIN_PROMOTE;
    return !concerns_voter || passes_probe(node, call, members) ? NULL : no_majority;
}

/* Logs the new members, and queues the call until that entry is applied. */
static void submit_members(struct gb_node *node, struct gb_call *call,
                           const struct gb_kv_members *members)
{
    GB_DEV_ASSERT(!gb_consensus_is_changing(node));
    struct gb_outbuf payload = {.data = NULL};
    gb_effect_encode_members(&payload, members);
    if (payload.failed) {
        gb_route_respond_status(node, call, -ENOMEM);
    } else {
        gb_propose_close_entry(node);
        gb_call_set_status(call, GOBLIN_OK);
        call->index = node->journal.last + 1;
        call->term = node->leading.term;
        gb_route_push(&node->proposed, call);
        gb_consensus_submit(node, GB_ENTRY_MEMBERS, gb_codec_slice(&payload));
    }
    gb_codec_free(&payload);
}

/* ---- leadership transfer -------------------------------------------------------------------- */

/* Returns the ready voter with the longest log, other than this node, or 0 if there is none. If
 * `wanted` is not 0, only that member is considered. */
static uint64_t choose_successor(struct gb_node *node, uint64_t wanted)
{
    uint64_t best = 0;
    for (unsigned i = 0; i < node->members.count; i++) {
        uint64_t id = node->members.list[i].id;
        if (node->members.list[i].voter && id != node->id && (wanted == 0 || id == wanted) &&
            is_ready(node, id) &&
            (best == 0 || gb_consensus_match(node, id) > gb_consensus_match(node, best))) {
            best = id;
        }
    }
    return best;
}

/* Chooses a successor, and stops evaluating requests for up to an election timeout so that it can
 * catch up. Returns false if there is no successor. */
static bool begin_transfer(struct gb_node *node, uint64_t wanted)
{
    GB_DEV_ASSERT(gb_node_leads(node));
    uint64_t successor = choose_successor(node, wanted);
    if (successor != 0) {
        gb_propose_close_entry(node);
        node->leading.successor = successor;
        node->leading.transfer_until_ms = node->now_ms + node->options.election_ms;
    }
    return successor != 0;
}

/* Advances a leadership transfer, and starts one if this node is retiring, damaged or has a failing
 * disk. libraft is involved only when the successor has every entry and all are committed, so that
 * no call is left with an unknown outcome. */
static void advance_transfer(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    bool disk_fails =
        gb_health_stalled_ms(node) >= node->options.election_ms || gb_node_cannot_read(node);
    if (leading->successor == 0 && !gb_consensus_is_transferring(node) &&
        (node->retiring || node->damaged || disk_fails) && leading->barrier != 0) {
        (void)begin_transfer(node, 0);
    }
    uint64_t to = leading->successor;
    if (to == 0) {
        return;
    }
    if (node->now_ms >= leading->transfer_until_ms || choose_successor(node, to) == 0) {
        leading->successor = 0;
    } else if (gb_consensus_match(node, to) == node->journal.last &&
               node->commit == node->journal.last) {
        leading->successor = 0;
        leading->transferred = true;
        gb_read_revoke_lease(node);
        gb_consensus_transfer(node, to);
    }
}

/* ---- calls --------------------------------------------------------------------------------- */

/* Transfers leadership and requeues the call, so that the next leader demotes or removes this node.
 * A leader does not give up its own vote: until that change is committed, the others may need it to
 * campaign, which libraft allows only to voters. */
static void leave_to_successor(struct gb_node *node, struct gb_call *call)
{
    if (begin_transfer(node, 0)) {
        gb_route_enqueue(node, call);
    } else {
        retry_or_refuse(node, call, no_successor);
    }
}

bool gb_members_call_locally(struct gb_node *node, struct gb_call *call)
{
    struct gb_kv_admin admin;
    if (gb_call_decode_admin(&admin, gb_codec_slice(&call->request)) < 0 ||
        (admin.kind == GB_KV_ADMIN_BACKUP && call->from != 0)) {
        gb_route_respond_status(node, call, -EINVAL);
        return true;
    }
    if (admin.kind == GB_KV_ADMIN_BACKUP) {
        /* Only the first page of a backup is a linearizable read. */
        call->allow_stale = admin.member.id != 0;
        gb_read_call(node, call);
        return true;
    }
    if (admin.kind != GB_KV_ADMIN_SNAPSHOT) {
        return false;
    }
    call->index = node->applied.index;
    call->term = 0;
    node->snapshot_requested = true;
    gb_route_push(&node->pending, call);
    return true;
}

void gb_members_call(struct gb_node *node, struct gb_call *call)
{
    GB_DEV_ASSERT(node->leading.evaluating);
    struct gb_kv_admin admin;
    struct gb_kv_members members = node->members;
    const char *why = NULL;
    (void)gb_call_decode_admin(&admin, gb_codec_slice(&call->request));
    if (admin.kind == GB_KV_ADMIN_TRANSFER && admin.member.id == node->id) {
        gb_route_respond_status(node, call, GOBLIN_OK);
    } else if (admin.kind == GB_KV_ADMIN_TRANSFER && !begin_transfer(node, admin.member.id)) {
        retry_or_refuse(node, call, no_such_successor);
    } else if (admin.kind == GB_KV_ADMIN_TRANSFER) {
        call->term = node->leading.term;
        gb_route_push(&node->pending, call);
    } else if (gb_consensus_is_changing(node)) {
        gb_route_respond_error(node, call, -EBUSY,
                               "another change of the members is not committed yet");
    } else if ((why = change_members(node, call, &members, &admin)) != NULL) {
        retry_or_refuse(node, call, why);
    } else if (admin.member.id == node->id &&
               (admin.kind == GB_KV_ADMIN_DEMOTE || admin.kind == GB_KV_ADMIN_REMOVE)) {
        leave_to_successor(node, call);
    } else {
        submit_members(node, call, &members);
    }
}

/* Completes the pending calls. One with term 0 waits for a snapshot that reaches its index. Any
 * other waits until a leader of a later term is known. */
void gb_members_tick(struct gb_node *node)
{
    if (gb_node_leads(node)) {
        advance_transfer(node);
    }
    bool transferring = node->leading.successor != 0 || gb_consensus_is_transferring(node);
    struct gb_calls all = node->pending;
    node->pending = (struct gb_calls){.first = NULL};
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        bool done = call->term == 0
                        ? node->journal.head.snapshot.index >= call->index
                        : node->journal.head.term > call->term && gb_route_reaches_leader(node);
        if (done) {
            gb_route_respond_status(node, call, GOBLIN_OK);
        } else if (call->term != 0 && gb_node_leads(node) && !transferring) {
            gb_route_respond_error(node, call, GB_KV_EUNAVAILABLE,
                                   "the other node did not take over in time");
        } else {
            gb_route_push(&node->pending, call);
        }
    }
}
