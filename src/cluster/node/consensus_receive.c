/*
 * Translates the Raft messages of peers into libraft's events. It filters or adjusts the messages
 * that libraft 0.22.1 would mishandle (enum gb_node_guard), and enforces the node's own
 * restrictions on votes.
 */
#include <errno.h>

#include "base/bits.h"
#include "base/rng.h"
#include "cluster/node/consensus_internal.h"

/* A follower accepts no more effects once its journal holds this share of a leader's limit. */
#define FOLLOWER_FULL_PERCENT 150u
#define RESULT_VERSION        2u
/* libraft gets a longer append in several steps of at most this many entries. */
#define STEP_ENTRIES          512u

static void deliver(struct gb_node *node, struct gb_consensus_event *step, uint64_t from,
                    struct raft_message *message)
{
    message->server_id = from;
    message->server_address = "peer";
    step->event = (struct raft_event){.type = RAFT_RECEIVE, .receive = {message}};
    gb_consensus_step(node, step);
}

/* ---- appends ------------------------------------------------------------------------------- */

/* Decodes the next sequence of entries from an append, and returns their number. Guard: libraft
 * gives a membership change the index of the first new entry in its message. So a sequence ends
 * before each change, and the change starts the next sequence. */
static unsigned decode_run(const struct gb_node *node, struct gb_inbuf *in,
                           struct gb_message_entry *full_entries)
{
    bool split = gb_consensus_has_guard(node, GB_GUARD_SPLIT_APPEND);
    unsigned count = 0;
    struct gb_inbuf ahead = *in;
    while (count < STEP_ENTRIES && gb_message_next_entry(&ahead, &full_entries[count]) &&
           (count == 0 || full_entries[count].type != GB_ENTRY_MEMBERS || !split)) {
        *in = ahead;
        count++;
    }
    return count;
}

/* Marks the pending membership change as committed, before the next change is appended at `at`.
 * Guard: if that next change were truncated later, libraft would also undo the earlier one, unless
 * it knows that it is committed. The earlier change is committed, because a leader logs a change
 * only after the previous one has committed (Raft thesis, section 4.1). */
static void commit_earlier_change(struct gb_node *node, const struct gb_message *at)
{
    uint64_t change = node->consensus->raft.configuration_uncommitted_index;
    if (change != 0 && change <= at->index &&
        gb_journal_term(&node->journal, at->index) == at->log_term &&
        gb_consensus_has_guard(node, GB_GUARD_CONFIRM_EARLIER)) {
        gb_consensus_commit_members(node);
    }
}

/* Delivers an append. libraft requires its entries to point to a batch of memory, and frees that
 * batch unless it wants some of them stored. The node keeps the payloads, so the batch is a
 * placeholder of one byte. */
static void deliver_entries(struct gb_node *node, struct gb_consensus_event *step, uint64_t from,
                            struct raft_message *message)
{
    const struct raft_append_entries *append = &message->append_entries;
    void *batch = append->n_entries > 0 ? raft_malloc(1) : NULL;
    if (append->n_entries > 0 && !gb_node_check(node, batch != NULL ? 0 : -ENOMEM, "consensus")) {
        return;
    }
    for (unsigned i = 0; i < append->n_entries; i++) {
        append->entries[i].batch = batch;
    }
    deliver(node, step, from, message);
    if (step->stored_count > 0) {
        raft_free(batch);
    }
}

/* Delivers the next sequence of entries, which may be empty, and advances `at` past them. `at`
 * holds the index and term of the preceding entry, for the consistency check (Raft paper, section
 * 5.3). */
static void append_run(struct gb_node *node, uint64_t from, struct gb_message *at,
                       struct gb_inbuf *in)
{
    struct gb_message_entry full_entries[STEP_ENTRIES];
    struct raft_entry entries[STEP_ENTRIES];
    unsigned count = decode_run(node, in, full_entries);
    if (count > 0 && full_entries[0].type == GB_ENTRY_MEMBERS) {
        commit_earlier_change(node, at);
    }
    for (unsigned i = 0; i < count; i++) {
        gb_consensus_convert_entry(node, &entries[i], &full_entries[i]);
    }
    struct raft_message message = {
        .type = RAFT_APPEND_ENTRIES,
        .append_entries = {.term = at->term,
                           .prev_log_index = at->index,
                           .prev_log_term = at->log_term,
                           .leader_commit = at->commit,
                           .entries = entries,
                           .n_entries = count},
    };
    struct gb_consensus_event step = {.entries = entries,
                                      .full_entries = full_entries,
                                      .stale = at->term < node->journal.head.term};
    if (!node->failed) {
        deliver_entries(node, &step, from, &message);
    }
    for (unsigned i = 0; i < count; i++) {
        raft_free(entries[i].buf.base);
        at->index++;
        at->log_term = full_entries[i].term;
    }
}

/* Skips the entries of an append that this node's snapshot covers. Guard: libraft rejects an append
 * whose preceding entry was trimmed, and the leader would then go further and further back. Entries
 * up to the snapshot are committed, so they match the leader's (Raft paper, section 5.4). */
static void skip_trimmed(const struct gb_node *node, struct gb_message *at, struct gb_inbuf *in)
{
    const struct gb_snapshot *snapshot = &node->journal.head.snapshot;
    if (at->index >= snapshot->index || !gb_consensus_has_guard(node, GB_GUARD_TRIMMED_PREFIX)) {
        return;
    }
    struct gb_message_entry entry;
    while (at->index < snapshot->index && gb_message_next_entry(in, &entry)) {
        at->index++;
    }
    at->index = snapshot->index;
    at->log_term = snapshot->term;
}

static void receive_append(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_message at = *message;
    struct gb_inbuf in = gb_codec_reader(message->body);
    skip_trimmed(node, &at, &in);
    /* Reduce the append to a heartbeat in two cases. A full journal takes no further effects at its
     * end, though it accepts other entries and the replacement of its tail. And an append at index
     * 0 is unusable, because every log starts with a snapshot. */
    struct gb_inbuf peek = in;
    struct gb_message_entry first;
    bool full = gb_apply_journal_is_at(node, FOLLOWER_FULL_PERCENT) &&
                gb_message_next_entry(&peek, &first) && first.type == GB_ENTRY_EFFECTS &&
                at.index >= node->journal.last;
    if (full || at.index == 0) {
        in.left = 0;
    }
    do {
        append_run(node, from, &at, &in);
    } while (in.left > 0 && !node->failed);
}

/* Handles a snapshot offer (InstallSnapshot; Raft paper, section 7). */
static void receive_offer(struct gb_node *node, uint64_t from, const struct gb_message *offer)
{
    struct gb_snapshot snapshot;
    struct gb_inbuf in = gb_codec_reader(offer->body);
    gb_effect_decode_snapshot(&in, &snapshot);
    struct gb_consensus_event step = {.offer = &snapshot,
                                      .stale = offer->term < node->journal.head.term};
    bool reached = snapshot.index <= node->journal.head.snapshot.index ||
                   gb_journal_term(&node->journal, snapshot.index) == snapshot.term;
    /* If the log does not reach the snapshot, libraft would install it. Allow that only once the
     * store holds a suitable copy; until then, ignore the offer. */
    if (!step.stale && !reached && !gb_copy_covers_snapshot(node, &snapshot)) {
        return;
    }
    struct raft_message message = {
        .type = RAFT_INSTALL_SNAPSHOT,
        .install_snapshot = {.term = offer->term,
                             .last_index = snapshot.index,
                             .last_term = snapshot.term,
                             .conf_index = snapshot.members_index},
    };
    if (gb_consensus_convert_members(node, &message.install_snapshot.conf, &snapshot.members)) {
        deliver(node, &step, from, &message);
    } else {
        raft_configuration_close(&message.install_snapshot.conf);
    }
}

/* ---- votes --------------------------------------------------------------------------------- */

/* Returns this node's record in libraft's configuration if it is a standby, or NULL. */
static struct raft_server *find_own_standby(struct raft *raft)
{
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        struct raft_server *server = &raft->configuration.servers[i];
        if (server->id == raft->id && server->role != RAFT_VOTER) {
            return server;
        }
    }
    return NULL;
}

/* Returns whether the candidate's log is less up to date than ours (Raft paper, section 5.4.1). */
static bool has_outdated_log(const struct gb_node *node, const struct gb_message *vote)
{
    uint64_t last_term = gb_journal_term(&node->journal, node->journal.last);
    return vote->log_term < last_term ||
           (vote->log_term == last_term && vote->index < node->journal.last);
}

/*
 * Handles a request for a vote or pre-vote (Raft paper, section 5.2).
 *
 * A node that hears from its leader refuses candidates, unless they have the flag
 * GB_MESSAGE_DISRUPT of a leadership transfer (Raft thesis, section 4.2.3). A candidate with an
 * outdated log gets no vote, so its flag is ignored and it cannot depose the leader: it was
 * instructed to take over long ago.
 */
static void receive_vote(struct gb_node *node, uint64_t from, const struct gb_message *vote)
{
    struct raft *raft = &node->consensus->raft;
    /* While the leader may hold a lease, only the election that it has requested may proceed. That
     * is the one in the next term; libraft keeps the flag set in later elections too. */
    bool is_transfer = (vote->flags & GB_MESSAGE_DISRUPT) != 0 && !has_outdated_log(node, vote);
    if (node->now_ms < node->reads.promised_until_ms &&
        !(is_transfer && vote->term == node->reads.promised_term + 1)) {
        return;
    }
    /* Ignore even the term of an outdated candidate that has been removed. */
    if (has_outdated_log(node, vote) && gb_effect_find_member(&node->members, from) == NULL) {
        return;
    }
    /* Ignore a candidate that lacks committed writes which this node's data store holds. */
    if (!has_outdated_log(node, vote) && !gb_log_gap_allows_vote(node, vote)) {
        return;
    }
    /* Guard: a standby may have been promoted without knowing it, and must then vote (Raft thesis,
     * section 4.1). So it poses as a voter for this step. It also forgets a silent leader here,
     * because libraft does that only when it campaigns, which a standby never does. */
    struct raft_server *self = NULL;
    if (raft_state(raft) == RAFT_FOLLOWER && gb_consensus_has_guard(node, GB_GUARD_STANDBY_VOTES)) {
        self = find_own_standby(raft);
        if (node->now_ms - node->leader_heard_ms >= node->options.election_ms) {
            raft->follower_state.current_leader.id = 0;
        }
    }
    struct raft_message message = {
        .type = RAFT_REQUEST_VOTE,
        .request_vote = {.version = RESULT_VERSION,
                         .term = vote->term,
                         .candidate_id = from,
                         .last_log_index = vote->index,
                         .last_log_term = vote->log_term,
                         .disrupt_leader = is_transfer,
                         .pre_vote = (vote->flags & GB_MESSAGE_PRE_VOTE) != 0},
    };
    struct gb_consensus_event step = {.stale = false};
    if (self != NULL) {
        self->role = RAFT_VOTER;
    }
    deliver(node, &step, from, &message);
    if (self != NULL) {
        self->role = RAFT_STANDBY;
    }
}

/* Returns whether this is a vote response for a node that is no longer a candidate. Guard: libraft
 * would read its candidate state, which is part of a union, in any role. A follower might then
 * adopt the term that it had only proposed in a pre-vote, and so depose a working leader. */
static bool is_late_vote(const struct gb_node *node, const struct gb_message *message)
{
    return message->type == GB_MESSAGE_VOTED && gb_consensus_role(node) != GB_KV_CANDIDATE &&
           gb_consensus_has_guard(node, GB_GUARD_LATE_VOTE);
}

/* ---- responses, timeouts and dispatch ------------------------------------------------------- */

/*
 * Translates the response to an append. `in->index` is the rejected index, or 0 on success.
 *
 * A delayed rejection can point below the entries that the follower has acknowledged since, and
 * libraft asserts that this never happens. So the follower's last index is raised to the match
 * index. A rejection at or below the match index is reduced to a sign that the follower is alive.
 */
static struct raft_append_entries_result make_append_result(const struct gb_node *node,
                                                            uint64_t from,
                                                            const struct gb_message *in)
{
    struct raft_append_entries_result result = {.version = RESULT_VERSION,
                                                .term = in->term,
                                                .rejected = in->index,
                                                .last_log_index = in->hint};
    if (in->index != 0 && gb_node_leads(node)) {
        uint64_t match = gb_consensus_match(node, from);
        result.rejected = in->index > match ? in->index : 0;
        result.last_log_index = in->index > match ? gb_max(in->hint, match) : 0;
    }
    return result;
}

/* Handles the messages without a body: responses to appends and vote requests, and the instruction
 * to take over (TimeoutNow; Raft thesis, section 3.10). */
static void receive_bodyless(struct gb_node *node, uint64_t from, const struct gb_message *in)
{
    struct raft_message message = {
        .type = RAFT_TIMEOUT_NOW,
        .timeout_now = {.term = in->term,
                        .last_log_index = in->index,
                        .last_log_term = in->log_term},
    };
    if (in->type != GB_MESSAGE_TAKE_OVER && gb_effect_find_member(&node->members, from) == NULL) {
        return; /* ignore the term of a removed node */
    }
    if (in->type == GB_MESSAGE_APPENDED && in->index != 0 && in->term == node->leading.term) {
        gb_replicate_rejected(node, from);
    }
    if (in->type == GB_MESSAGE_APPENDED) {
        message.type = RAFT_APPEND_ENTRIES_RESULT;
        message.append_entries_result = make_append_result(node, from, in);
    } else if (in->type == GB_MESSAGE_VOTED) {
        message.type = RAFT_REQUEST_VOTE_RESULT;
        message.request_vote_result = (struct raft_request_vote_result){
            .version = RESULT_VERSION,
            .term = in->term,
            .vote_granted = (in->flags & GB_MESSAGE_GRANTED) != 0,
            .pre_vote = (in->flags & GB_MESSAGE_PRE_VOTE) != 0,
        };
    }
    /* Ignore votes for this node while its promise to the leader lasts (read.c). Continuing its own
     * election would break that promise. */
    bool promised = in->type == GB_MESSAGE_VOTED && node->now_ms < node->reads.promised_until_ms &&
                    node->journal.head.term == node->reads.promised_term;
    struct gb_consensus_event step = {.stale = false};
    if (!promised && !is_late_vote(node, in)) {
        deliver(node, &step, from, &message);
    }
}

/* Draws a follower's random election timeout for the current term (Raft paper, section 5.2).
 * libraft would keep the same timeout from term to term. Each election removes the shortest one
 * from the followers, so failovers would become slower and slower. */
static void redraw_timeout(struct gb_node *node)
{
    struct raft *raft = &node->consensus->raft;
    uint32_t min_ms = node->options.election_ms;
    if (raft_state(raft) == RAFT_FOLLOWER) {
        uint64_t random = gb_rng_mix(node->options.seed + node->journal.head.term);
        raft->follower_state.randomized_election_timeout = min_ms + (unsigned)(random % min_ms);
    }
}

/* A follower's responses wait behind its long message, such as a forwarded write. So the leader
 * counts that message as a response which acknowledges nothing. Reads and leases still need a
 * confirmed round. */
static void note_live_peer(struct gb_node *node, struct gb_follower_state *peer)
{
    const struct gb_message nothing = {.type = GB_MESSAGE_APPENDED, .term = node->leading.term};
    if (node->now_ms - peer->heard_ms >= gb_node_heartbeat_ms(node)) {
        peer->heard_ms = node->now_ms;
        receive_bodyless(node, peer->id, &nothing);
    }
}

/* While the leader's message arrives, neither node may conclude that the other is dead. The
 * follower restarts its election timer, and once per heartbeat interval acknowledges its
 * committed and synced entries again. That is safe, because committed entries always match the
 * leader's log. */
void gb_consensus_receive_partial(struct gb_node *node, uint64_t from)
{
    struct raft *raft = &node->consensus->raft;
    struct gb_follower_state *peer = gb_node_peer(node, from);
    if (peer != NULL) {
        note_live_peer(node, peer);
        return;
    }
    if (from != node->leader || raft_state(raft) != RAFT_FOLLOWER) {
        return;
    }
    raft->election_timer_start = (raft_time)node->now_ms;
    bool due = node->now_ms - node->keepalive_sent_ms >= gb_node_heartbeat_ms(node);
    node->leader_heard_ms = node->now_ms;
    if (due) {
        const struct gb_message message = {.type = GB_MESSAGE_APPENDED,
                                           .term = node->journal.head.term,
                                           .hint = gb_min(node->commit, node->journal.synced)};
        node->keepalive_sent_ms = node->now_ms;
        gb_node_send(node, from, &message);
    }
}

void gb_consensus_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    bool from_leader = message->type == GB_MESSAGE_APPEND || message->type == GB_MESSAGE_OFFER;
    if (from_leader && message->term == node->leading.term) {
        return; /* this node leads that term, and libraft does not expect a second leader */
    }
    if (from_leader && message->term >= node->journal.head.term) {
        node->leader_heard_ms = node->now_ms;
        redraw_timeout(node);
        gb_health_on_leader(node, from, message->term);
    }
    if (message->type == GB_MESSAGE_APPEND) {
        receive_append(node, from, message);
    } else if (message->type == GB_MESSAGE_OFFER) {
        receive_offer(node, from, message);
    } else if (message->type == GB_MESSAGE_VOTE) {
        receive_vote(node, from, message);
    } else {
        receive_bodyless(node, from, message);
    }
}
