/* Feeds the messages of peers to libraft's core, behind the guards that it needs. */
#include <errno.h>

#include "base/bits.h"
#include "base/rng.h"
#include "cluster/node/consensus_internal.h"

#define FOLLOWER_FULL_PERCENT 150u
#define RESULT_VERSION        2u

static void deliver(struct gb_node *node, struct gb_step *step, uint64_t from,
                    struct raft_message *message)
{
    message->server_id = from;
    message->server_address = "peer";
    step->event = (struct raft_event){.type = RAFT_RECEIVE, .receive = {message}};
    gb_consensus_step(node, step);
}

/* ---- appends ------------------------------------------------------------------------------- */

/* The core gives a change of the members the index of the first new entry of its message. So a
 * part ends before each change. */
static unsigned take_part(const struct gb_node *node, struct gb_inbuf *in,
                          struct gb_message_entry *wholes)
{
    bool split = gb_consensus_guards(node, GB_GUARD_SPLIT_APPEND);
    unsigned count = 0;
    struct gb_inbuf ahead = *in;
    while (count < GB_CONSENSUS_INFLIGHT && gb_message_next_entry(&ahead, &wholes[count]) &&
           (count == 0 || wholes[count].type != GB_ENTRY_MEMBERS || !split)) {
        *in = ahead;
        count++;
    }
    return count;
}

/* Cutting a change off would also undo an earlier one that the core does not know is committed.
 * It is committed, or no leader would have logged the next. */
static void confirm_earlier(struct gb_node *node, const struct gb_message *at)
{
    uint64_t change = node->consensus->raft.configuration_uncommitted_index;
    if (change != 0 && change <= at->index &&
        gb_journal_term(&node->journal, at->index) == at->log_term &&
        gb_consensus_guards(node, GB_GUARD_CONFIRM_EARLIER)) {
        gb_consensus_confirm(node);
    }
}

/* The core requires the entries to name a batch of memory, which it frees unless it asks to store
 * some of them. Their payloads stay ours, so the batch is a placeholder. */
static void deliver_entries(struct gb_node *node, struct gb_step *step, uint64_t from,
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

/* Delivers the next entries, perhaps none, and moves `at` behind them. */
static void append_part(struct gb_node *node, uint64_t from, struct gb_message *at,
                        struct gb_inbuf *in)
{
    struct gb_message_entry wholes[GB_CONSENSUS_INFLIGHT];
    struct raft_entry entries[GB_CONSENSUS_INFLIGHT];
    unsigned count = take_part(node, in, wholes);
    if (count > 0 && wholes[0].type == GB_ENTRY_MEMBERS) {
        confirm_earlier(node, at);
    }
    for (unsigned i = 0; i < count; i++) {
        gb_consensus_convert(node, &entries[i], &wholes[i]);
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
    struct gb_step step = {
        .entries = entries, .wholes = wholes, .stale = at->term < node->journal.head.term};
    if (!node->failed) {
        deliver_entries(node, &step, from, &message);
    }
    for (unsigned i = 0; i < count; i++) {
        raft_free(entries[i].buf.base);
        at->index++;
        at->log_term = wholes[i].term;
    }
}

/* The core rejects an append behind an entry that was trimmed, and the leader would go back ever
 * further. Entries up to the floor are committed, so they match. */
static void skip_trimmed(const struct gb_node *node, struct gb_message *at, struct gb_inbuf *in)
{
    const struct gb_snapshot *floor = &node->journal.head.floor;
    if (at->index >= floor->index || !gb_consensus_guards(node, GB_GUARD_TRIMMED_PREFIX)) {
        return;
    }
    struct gb_message_entry entry;
    while (at->index < floor->index && gb_message_next_entry(in, &entry)) {
        at->index++;
    }
    at->index = floor->index;
    at->log_term = floor->term;
}

static void receive_append(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_message at = *message;
    struct gb_inbuf in = gb_codec_reader(message->body);
    skip_trimmed(node, &at, &in);
    /* Every log starts with a floor. A full one still takes all but effects, and a new tail. */
    struct gb_inbuf peek = in;
    struct gb_message_entry first;
    bool full = gb_apply_journal_is_at(node, FOLLOWER_FULL_PERCENT) &&
                gb_message_next_entry(&peek, &first) && first.type == GB_ENTRY_EFFECTS &&
                at.index >= node->journal.last;
    if (full || at.index == 0) {
        in.left = 0;
    }
    do {
        append_part(node, from, &at, &in);
    } while (in.left > 0 && !node->failed);
}

static void receive_offer(struct gb_node *node, uint64_t from, const struct gb_message *offer)
{
    struct gb_snapshot floor;
    struct gb_inbuf in = gb_codec_reader(offer->body);
    gb_effect_decode_floor(&in, &floor);
    struct gb_step step = {.offer = &floor, .stale = offer->term < node->journal.head.term};
    bool reached = floor.index <= node->journal.head.floor.index ||
                   gb_journal_term(&node->journal, floor.index) == floor.term;
    if (!step.stale && !reached && !gb_copy_covers(node, &floor)) {
        return;
    }
    struct raft_message message = {
        .type = RAFT_INSTALL_SNAPSHOT,
        .install_snapshot = {.term = offer->term,
                             .last_index = floor.index,
                             .last_term = floor.term,
                             .conf_index = floor.members_index},
    };
    if (gb_consensus_configure(node, &message.install_snapshot.conf, &floor.members)) {
        deliver(node, &step, from, &message);
    } else {
        raft_configuration_close(&message.install_snapshot.conf);
    }
}

/* ---- votes --------------------------------------------------------------------------------- */

static struct raft_server *own_standby(struct raft *raft)
{
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        struct raft_server *server = &raft->configuration.servers[i];
        if (server->id == raft->id && server->role != RAFT_VOTER) {
            return server;
        }
    }
    return NULL;
}

static bool is_behind(const struct gb_node *node, const struct gb_message *vote)
{
    uint64_t last_term = gb_journal_term(&node->journal, node->journal.last);
    return vote->log_term < last_term ||
           (vote->log_term == last_term && vote->index < node->journal.last);
}

/* A candidate with a shorter log gets no vote, so it may depose no leader: it was told to take
 * over long ago. If it was removed since, not even its term counts. */
static void receive_vote(struct gb_node *node, uint64_t from, const struct gb_message *vote)
{
    struct raft *raft = &node->consensus->raft;
    /* The core keeps the flag through later elections; only the first was asked for. */
    bool asked = (vote->flags & GB_MESSAGE_DISRUPT) != 0 && !is_behind(node, vote);
    if (node->now_ms < node->reads.promised_until_ms &&
        !(asked && vote->term == node->reads.promised_term + 1)) {
        return;
    }
    if (is_behind(node, vote) && gb_effect_find_member(&node->members, from) == NULL) {
        return;
    }
    if (!is_behind(node, vote) && !gb_evidence_allows(node, vote)) {
        return;
    }
    /* A standby may have been promoted without knowing it, and must then vote. The core forgets a
     * silent leader only when it campaigns, which a standby never does. */
    struct raft_server *self = NULL;
    if (raft_state(raft) == RAFT_FOLLOWER && gb_consensus_guards(node, GB_GUARD_STANDBY_VOTES)) {
        self = own_standby(raft);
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
                         .disrupt_leader = asked,
                         .pre_vote = (vote->flags & GB_MESSAGE_PRE_VOTE) != 0},
    };
    struct gb_step step = {.stale = false};
    if (self != NULL) {
        self->role = RAFT_VOTER;
    }
    deliver(node, &step, from, &message);
    if (self != NULL) {
        self->role = RAFT_STANDBY;
    }
}

/* The core looks at its candidate's state, part of a union, in any role. A follower may then adopt
 * the term that it had only proposed in a pre-vote, which deposes a working leader. */
static bool is_late_vote(const struct gb_node *node, const struct gb_message *message)
{
    return message->type == GB_MESSAGE_VOTED && gb_consensus_role(node) != GB_KV_CANDIDATE &&
           gb_consensus_guards(node, GB_GUARD_LATE_VOTE);
}

/* ---- the rest ------------------------------------------------------------------------------ */

/* A rejection that was overtaken can point below what the follower has acknowledged since. The core
 * asserts that it does not. One that is wholly outdated only shows that the follower is alive. */
static struct raft_append_entries_result result_of(const struct gb_node *node, uint64_t from,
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

static void receive_plain(struct gb_node *node, uint64_t from, const struct gb_message *in)
{
    struct raft_message message = {
        .type = RAFT_TIMEOUT_NOW,
        .timeout_now = {.term = in->term,
                        .last_log_index = in->index,
                        .last_log_term = in->log_term},
    };
    if (in->type != GB_MESSAGE_TAKE_OVER && gb_effect_find_member(&node->members, from) == NULL) {
        return; /* the term of a removed node does not count */
    }
    if (in->type == GB_MESSAGE_APPENDED && in->index != 0 && in->term == node->leading.term) {
        gb_replicate_rejected(node, from);
    }
    if (in->type == GB_MESSAGE_APPENDED) {
        message.type = RAFT_APPEND_ENTRIES_RESULT;
        message.append_entries_result = result_of(node, from, in);
    } else if (in->type == GB_MESSAGE_VOTED) {
        message.type = RAFT_REQUEST_VOTE_RESULT;
        message.request_vote_result = (struct raft_request_vote_result){
            .version = RESULT_VERSION,
            .term = in->term,
            .vote_granted = (in->flags & GB_MESSAGE_GRANTED) != 0,
            .pre_vote = (in->flags & GB_MESSAGE_PRE_VOTE) != 0,
        };
    }
    /* Votes for itself would end the promise of a node that has confirmed its leader. */
    bool promised = in->type == GB_MESSAGE_VOTED && node->now_ms < node->reads.promised_until_ms &&
                    node->journal.head.term == node->reads.promised_term;
    struct gb_step step = {.stale = false};
    if (!promised && !is_late_vote(node, in)) {
        deliver(node, &step, from, &message);
    }
}

/* The core lets a follower keep its random timeout from term to term. Every election takes the
 * shortest one away, so failovers would grow slower. */
static void redraw_timeout(struct gb_node *node)
{
    struct raft *raft = &node->consensus->raft;
    uint32_t least_ms = node->options.election_ms;
    if (raft_state(raft) == RAFT_FOLLOWER) {
        uint64_t random = gb_rng_mix(node->options.seed + node->journal.head.term);
        raft->follower_state.randomized_election_timeout = least_ms + (unsigned)(random % least_ms);
    }
}

/* Neither side may take the other for dead meanwhile. What is committed matches the leader's log,
 * so acknowledging that much again says nothing new. */
void gb_consensus_expect(struct gb_node *node, uint64_t from)
{
    struct raft *raft = &node->consensus->raft;
    if (from != node->leader || raft_state(raft) != RAFT_FOLLOWER) {
        return;
    }
    raft->election_timer_start = (raft_time)node->now_ms;
    bool due = node->now_ms - node->leader_assured_ms >= gb_node_heartbeat_ms(node);
    node->leader_heard_ms = node->now_ms;
    if (due) {
        const struct gb_message message = {.type = GB_MESSAGE_APPENDED,
                                           .term = node->journal.head.term,
                                           .hint = gb_min(node->commit, node->journal.synced)};
        node->leader_assured_ms = node->now_ms;
        gb_node_send(node, from, &message);
    }
}

void gb_consensus_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    bool leads = message->type == GB_MESSAGE_APPEND || message->type == GB_MESSAGE_OFFER;
    if (leads && message->term == node->leading.term) {
        return; /* no other node leads this term, and the core does not expect one */
    }
    if (leads && message->term >= node->journal.head.term) {
        node->leader_heard_ms = node->now_ms;
        redraw_timeout(node);
    }
    if (message->type == GB_MESSAGE_APPEND) {
        receive_append(node, from, message);
    } else if (message->type == GB_MESSAGE_OFFER) {
        receive_offer(node, from, message);
    } else if (message->type == GB_MESSAGE_VOTE) {
        receive_vote(node, from, message);
    } else {
        receive_plain(node, from, message);
    }
}
