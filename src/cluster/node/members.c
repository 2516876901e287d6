/* Administration: changes of the members, one at a time, and handing leadership over. */
#include <errno.h>
#include <string.h>

#include "base/bits.h"
#include "cluster/node/consensus.h"

static const char not_ready[] = "the member is not ready: it is down, or still receiving data";
static const char no_majority[] = "the change would leave no majority of ready voters";
static const char no_successor[] = "no other voter is ready to take over";
static const char no_such_successor[] = "no such voter is ready to take over";

/* What the leader knows of its peers is a heartbeat old, so a member gets time to say that it is
 * ready, and to sync a probe. */
static void refuse(struct gb_node *node, struct gb_call *call, const char *why)
{
    bool may_pass =
        why == not_ready || why == no_majority || why == no_successor || why == no_such_successor;
    if (call->refuse_at_ms == 0) {
        call->refuse_at_ms =
            node->now_ms + (int64_t)gb_min(node->options.election_ms, call->timeout_ms / 2);
        (void)gb_read_ticket(node);
    }
    if (may_pass && node->now_ms < call->refuse_at_ms) {
        gb_route_wait(node, call);
    } else {
        gb_route_explain(node, call, -EINVAL, why);
    }
}

static bool is_ready(struct gb_node *node, uint64_t id)
{
    const struct gb_peer *peer = gb_node_peer(node, id);
    return peer != NULL ? peer->ready && gb_read_is_live(node, peer) : node->ready;
}

/* ---- changes ------------------------------------------------------------------------------- */

/* Whether most voters are ready, and have synced the log up to `index`. */
static bool has_live_majority(struct gb_node *node, const struct gb_kv_members *members,
                              uint64_t index)
{
    unsigned voters = 0;
    unsigned live = 0;
    for (unsigned i = 0; i < members->count; i++) {
        uint64_t id = members->list[i].id;
        uint64_t synced = id == node->id ? node->journal.synced : gb_consensus_match(node, id);
        voters += members->list[i].voter;
        live += members->list[i].voter && is_ready(node, id) && synced >= index;
    }
    return live > voters / 2;
}

/* A voter that has just died, or whose disk hangs, still seems ready. So a majority of the new
 * voters must sync a probe: an empty entry that is logged after the call has arrived. */
static bool passes_probe(struct gb_node *node, struct gb_call *call,
                         const struct gb_kv_members *members)
{
    if (call->probe.term != node->leading.term) {
        if (!has_live_majority(node, members, 0)) {
            return false;
        }
        gb_propose_close(node);
        call->probe = (struct gb_call_probe){node->leading.term, node->journal.last + 1};
        call->refuse_at_ms = 0;
        gb_consensus_submit(node, GB_ENTRY_BARRIER, (struct goblin_slice){"", 0});
    }
    return has_live_majority(node, members, call->probe.index);
}

static const char *add(struct gb_kv_members *members, const struct gb_kv_member *member)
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

/* A gRPC address that stays is not checked: earlier releases let two members share one. */
static const char *readdress(struct gb_kv_members *members, size_t at,
                             const struct gb_kv_member *to)
{
    struct gb_kv_member *member = &members->list[at];
    struct gb_kv_member next = *to;
    const struct gb_kv_members nobody = {.count = 0};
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
    const char *conflict = gb_kv_member_conflict(&next, &nobody);
    conflict = conflict != NULL ? conflict : gb_kv_member_conflict(&changed, members);
    if (conflict == NULL) {
        next.voter = member->voter;
        *member = next;
    }
    return conflict;
}

/* The core lets only a node vote that finds itself among the members. A standby can be ready before
 * it has synced the entry that added it, and a power cut could then make it forget that. */
static bool can_vote(struct gb_node *node, uint64_t id)
{
    return is_ready(node, id) && gb_effect_find_member(&node->applied.members, id) != NULL &&
           gb_consensus_match(node, id) >= node->applied.members_index;
}

/* Returns why the change is refused, or NULL. */
static const char *change(struct gb_node *node, struct gb_call *call, struct gb_kv_members *members,
                          const struct gb_kv_admin *admin)
{
    if (admin->kind == GB_KV_ADMIN_ADD) {
        return add(members, &admin->member);
    }
    const struct gb_kv_member *found = gb_effect_find_member(members, admin->member.id);
    if (found == NULL) {
        return "no member has this id";
    }
    size_t at = (size_t)(found - members->list);
    if (admin->kind == GB_KV_ADMIN_READDRESS) {
        return readdress(members, at, &admin->member);
    }
    bool was_voter = found->voter;
    if (admin->kind == GB_KV_ADMIN_PROMOTE && !was_voter && !can_vote(node, found->id)) {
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

static void submit_members(struct gb_node *node, struct gb_call *call,
                           const struct gb_kv_members *members)
{
    struct gb_outbuf payload = {.data = NULL};
    gb_effect_encode_members(&payload, members);
    if (payload.failed) {
        gb_route_refuse(node, call, -ENOMEM);
    } else {
        gb_propose_close(node);
        gb_call_set_status(call, GOBLIN_OK);
        call->index = node->journal.last + 1;
        call->term = node->leading.term;
        gb_route_push(&node->decided, call);
        gb_consensus_submit(node, GB_ENTRY_MEMBERS, gb_codec_slice(&payload));
    }
    gb_codec_free(&payload);
}

/* ---- handing over -------------------------------------------------------------------------- */

/* The ready voter with the longest log, of all or only `wanted`; 0: none. */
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

static bool begin_handing(struct gb_node *node, uint64_t wanted)
{
    uint64_t successor = choose_successor(node, wanted);
    if (successor != 0) {
        gb_propose_close(node);
        node->leading.handing_to = successor;
        node->leading.handing_until_ms = node->now_ms + node->options.election_ms;
    }
    return successor != 0;
}

/* The core is asked only when the successor has every entry and all calls are answered. */
static void hand_over(struct gb_node *node)
{
    struct gb_leading *leading = &node->leading;
    bool disk_fails =
        gb_health_stalled_ms(node) >= node->options.election_ms || gb_node_cannot_read(node);
    if (leading->handing_to == 0 && !gb_consensus_is_transferring(node) &&
        (node->retiring || node->damaged || disk_fails) && leading->barrier != 0) {
        (void)begin_handing(node, 0);
    }
    uint64_t to = leading->handing_to;
    if (to == 0) {
        return;
    }
    if (node->now_ms >= leading->handing_until_ms || choose_successor(node, to) == 0) {
        leading->handing_to = 0;
    } else if (gb_consensus_match(node, to) == node->journal.last &&
               node->commit == node->journal.last) {
        leading->handing_to = 0;
        leading->transferred = true;
        gb_read_revoke_lease(node);
        gb_consensus_transfer(node, to);
    }
}

/* ---- calls --------------------------------------------------------------------------------- */

/* A leader does not give up its own vote: until that is committed, the others may need it to
 * stand for election, which the core allows only to voters. */
static void leave_to_successor(struct gb_node *node, struct gb_call *call)
{
    if (begin_handing(node, 0)) {
        gb_route_wait(node, call);
    } else {
        refuse(node, call, no_successor);
    }
}

bool gb_members_call_locally(struct gb_node *node, struct gb_call *call)
{
    struct gb_kv_admin admin;
    if (gb_call_decode_admin(&admin, gb_codec_slice(&call->request)) < 0 ||
        (admin.kind == GB_KV_ADMIN_BACKUP && call->from != 0)) {
        gb_route_refuse(node, call, -EINVAL);
        return true;
    }
    if (admin.kind == GB_KV_ADMIN_BACKUP) {
        call->allow_stale = admin.member.id != 0; /* its first page is a linearizable read */
        gb_read_call(node, call);
        return true;
    }
    if (admin.kind != GB_KV_ADMIN_FLOOR) {
        return false;
    }
    call->index = node->applied.index;
    call->term = 0;
    node->floor_asked = true;
    gb_route_push(&node->pending, call);
    return true;
}

void gb_members_call(struct gb_node *node, struct gb_call *call)
{
    struct gb_kv_admin admin;
    struct gb_kv_members members = node->members;
    const char *why = NULL;
    (void)gb_call_decode_admin(&admin, gb_codec_slice(&call->request));
    if (admin.kind == GB_KV_ADMIN_TRANSFER && admin.member.id == node->id) {
        gb_route_refuse(node, call, GOBLIN_OK);
    } else if (admin.kind == GB_KV_ADMIN_TRANSFER && !begin_handing(node, admin.member.id)) {
        refuse(node, call, no_such_successor);
    } else if (admin.kind == GB_KV_ADMIN_TRANSFER) {
        call->term = node->leading.term;
        gb_route_push(&node->pending, call);
    } else if (gb_consensus_is_changing(node)) {
        gb_route_explain(node, call, -EBUSY, "another change of the members is not committed yet");
    } else if ((why = change(node, call, &members, &admin)) != NULL) {
        refuse(node, call, why);
    } else if (admin.member.id == node->id &&
               (admin.kind == GB_KV_ADMIN_DEMOTE || admin.kind == GB_KV_ADMIN_REMOVE)) {
        leave_to_successor(node, call);
    } else {
        submit_members(node, call, &members);
    }
}

/* A pending call waits for a floor if its term is 0, else for the leader after that term. */
void gb_members_turn(struct gb_node *node)
{
    if (gb_node_leads(node)) {
        hand_over(node);
    }
    bool handing = node->leading.handing_to != 0 || gb_consensus_is_transferring(node);
    struct gb_calls all = node->pending;
    node->pending = (struct gb_calls){.first = NULL};
    for (struct gb_call *call = NULL; (call = gb_route_pop(&all)) != NULL;) {
        bool done = call->term == 0
                        ? node->journal.head.floor.index >= call->index
                        : node->journal.head.term > call->term && gb_route_has_leader(node);
        if (done) {
            gb_route_refuse(node, call, GOBLIN_OK);
        } else if (call->term != 0 && gb_node_leads(node) && !handing) {
            gb_route_explain(node, call, GB_KV_EUNAVAILABLE,
                             "the other node did not take over in time");
        } else {
            gb_route_push(&node->pending, call);
        }
    }
}
