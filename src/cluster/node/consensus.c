/* Steps libraft's core and carries out what it asks for. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus_internal.h"

/* ---- members as the core has them ---------------------------------------------------------- */

/* A server's address is the member's text form, so the core keeps the addresses too. */
bool gb_consensus_configure(struct gb_node *node, struct raft_configuration *configuration,
                            const struct gb_kv_members *members)
{
    int rv = 0;
    raft_configuration_init(configuration);
    for (unsigned i = 0; rv == 0 && i < members->count; i++) {
        const struct gb_kv_member *member = &members->list[i];
        char text[GB_KV_MEMBER_TEXT];
        gb_kv_member_format(text, member);
        rv = raft_configuration_add(configuration, member->id, text,
                                    member->voter ? RAFT_VOTER : RAFT_STANDBY);
    }
    return gb_node_check(node, rv == 0 ? 0 : -ENOMEM, "listing the members");
}

void gb_consensus_convert(struct gb_node *node, struct raft_entry *entry,
                          const struct gb_message_entry *whole)
{
    *entry = (struct raft_entry){.term = whole->term, .type = RAFT_COMMAND};
    if (whole->type == GB_ENTRY_MEMBERS) {
        struct gb_inbuf in = gb_codec_reader(whole->payload);
        struct gb_kv_members members;
        struct raft_configuration configuration;
        gb_effect_decode_members(&in, &members);
        entry->type = RAFT_CHANGE;
        if (gb_consensus_configure(node, &configuration, &members) &&
            raft_configuration_encode(&configuration, &entry->buf) != 0) {
            (void)gb_node_check(node, -ENOMEM, "encoding the members");
        }
        raft_configuration_close(&configuration);
    }
}

/* A cut may replace one uncommitted configuration by another at the same index. */
static void take_members(struct gb_node *node, bool entries_changed)
{
    const struct raft *raft = &node->consensus->raft;
    uint64_t index =
        gb_max(raft->configuration_uncommitted_index, raft->configuration_committed_index);
    if (index == node->consensus->members_index &&
        !(entries_changed && raft->configuration_uncommitted_index != 0)) {
        return;
    }
    node->consensus->members_index = index;
    node->members.count = raft->configuration.n;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        (void)gb_kv_member_parse(&node->members.list[i], raft->configuration.servers[i].address);
        node->members.list[i].voter = raft->configuration.servers[i].role == RAFT_VOTER;
    }
    gb_read_revoke_lease(node);
    node->options.host.members(node->options.host.arg, &node->members);
}

static struct raft_snapshot_metadata describe_floor(struct gb_node *node)
{
    const struct gb_snapshot *floor = &node->journal.head.floor;
    struct raft_snapshot_metadata metadata = {
        .index = floor->index, .term = floor->term, .configuration_index = floor->members_index};
    (void)gb_consensus_configure(node, &metadata.configuration, &floor->members);
    return metadata;
}

/* ---- what the core asks for ---------------------------------------------------------------- */

/* A follower's estimate must follow the leader's time before it acknowledges a TTL. */
static void take_time(struct gb_node *node, const struct gb_message_entry *entry)
{
    if (entry->type == GB_ENTRY_EFFECTS && entry->term == node->journal.head.term &&
        !gb_node_leads(node)) {
        struct gb_inbuf in = gb_codec_reader(entry->payload);
        struct gb_state state;
        gb_effect_decode_state(&in, &state);
        gb_clock_take_stamp(node, state.time_ms);
    }
}

static void write_entries(struct gb_node *node, const struct gb_step *step,
                          const struct raft_update *update)
{
    struct gb_journal *journal = &node->journal;
    int rc = 0;
    if (update->entries.index <= journal->last) {
        node->journal_sync_to = gb_min(node->journal_sync_to, update->entries.index - 1);
        rc = update->entries.index > node->commit ? gb_journal_cut(journal, update->entries.index)
                                                  : -EPROTO;
    }
    if (step->entries == NULL) { /* the core's own barrier */
        const struct gb_message_entry barrier = {.type = GB_ENTRY_BARRIER,
                                                 .term = update->entries.batch->term};
        raft_free(update->entries.batch->batch);
        rc = rc < 0 ? rc : gb_journal_append(journal, &barrier);
    }
    for (unsigned i = 0; rc == 0 && step->entries != NULL && i < update->entries.n; i++) {
        const struct gb_message_entry *entry =
            &step->wholes[update->entries.batch - step->entries + i];
        rc = gb_journal_append(journal, entry);
        take_time(node, entry);
    }
    if (gb_node_check(node, rc, "writing the journal")) {
        gb_evidence_follow_log(node);
    }
}

static void send_offer(struct gb_node *node, uint64_t to, uint64_t term)
{
    gb_codec_reset(&node->body);
    gb_effect_encode_floor(&node->body, &node->journal.head.floor);
    const struct gb_message offer = {
        .type = GB_MESSAGE_OFFER, .term = term, .body = gb_codec_slice(&node->body)};
    if (!node->body.failed) {
        gb_node_send(node, to, &offer);
    }
}

static struct gb_message appended(const struct gb_node *node, const struct gb_step *step,
                                  const struct raft_append_entries_result *result)
{
    struct gb_message message = {.type = GB_MESSAGE_APPENDED, .term = result->term};
    /* The answer to an older term holds an uninitialised index. */
    if (!step->stale || !gb_consensus_guards(node, GB_GUARD_STALE_ANSWER)) {
        message.index = result->rejected;
        message.hint = result->last_log_index;
    }
    return message;
}

static struct gb_message voted(const struct gb_node *node,
                               const struct raft_request_vote_result *result)
{
    /* A refused pre-vote repeats the candidate's term, which may hide a higher one for good. */
    bool raise = gb_consensus_guards(node, GB_GUARD_PRE_VOTE_TERM);
    return (struct gb_message){
        .type = GB_MESSAGE_VOTED,
        .flags = (result->pre_vote ? GB_MESSAGE_PRE_VOTE : 0u) |
                 (result->vote_granted ? GB_MESSAGE_GRANTED : 0u),
        .term = gb_max(result->term, raise ? node->journal.head.term : 0),
    };
}

/* A lower bound must not be 0, which tells the voter nothing. */
static uint64_t version_for_vote(struct gb_node *node)
{
    uint64_t version = 0;
    bool known = gb_evidence_logged_version(node, &version);
    return gb_min(known ? version : gb_max(version, 1), INT64_MAX);
}

static void send_message(struct gb_node *node, const struct gb_step *step,
                         const struct raft_message *from)
{
    const struct raft_append_entries *append = &from->append_entries;
    const struct raft_request_vote *vote = &from->request_vote;
    struct gb_message message = {.type = GB_MESSAGE_TAKE_OVER};
    switch (from->type) {
    case RAFT_APPEND_ENTRIES:
        /* The core takes a floor at index 1 for an entry, and never offers it to a new node. */
        if (append->prev_log_index == 0 && gb_consensus_guards(node, GB_GUARD_FIRST_FLOOR)) {
            send_offer(node, from->server_id, append->term);
        }
        message.index = append->prev_log_index;
        message.log_term = append->prev_log_term;
        gb_replicate_order(node, from->server_id, &message, append->n_entries);
        return;
    case RAFT_INSTALL_SNAPSHOT:
        send_offer(node, from->server_id, from->install_snapshot.term);
        return;
    case RAFT_APPEND_ENTRIES_RESULT:
        message = appended(node, step, &from->append_entries_result);
        break;
    case RAFT_REQUEST_VOTE_RESULT:
        message = voted(node, &from->request_vote_result);
        break;
    case RAFT_REQUEST_VOTE:
        message.type = GB_MESSAGE_VOTE;
        message.flags = (vote->pre_vote ? GB_MESSAGE_PRE_VOTE : 0u) |
                        (vote->disrupt_leader ? GB_MESSAGE_DISRUPT : 0u);
        message.term = vote->term;
        message.index = vote->last_log_index;
        message.log_term = vote->last_log_term;
        message.hint = version_for_vote(node);
        break;
    case RAFT_TIMEOUT_NOW:
        message.term = from->timeout_now.term;
        message.index = from->timeout_now.last_log_index;
        message.log_term = from->timeout_now.last_log_term;
        break;
    }
    gb_node_send(node, from->server_id, &message);
}

static unsigned count_voters(const struct raft *raft)
{
    unsigned voters = 0;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        voters += raft->configuration.servers[i].role == RAFT_VOTER;
    }
    return voters;
}

/* Term and vote are on disk before any message of the step leaves. */
static void save_vote(struct gb_node *node)
{
    struct raft *raft = &node->consensus->raft;
    struct gb_journal_head *head = &node->journal.head;
    /* A sole voter makes itself the leader without a new term. After a crash it could then write
     * another entry under an index and term that a standby already has. */
    if (raft_state(raft) == RAFT_LEADER && !gb_node_leads(node) && count_voters(raft) == 1 &&
        gb_consensus_guards(node, GB_GUARD_SOLE_VOTER_TERM)) {
        raft->current_term++;
        raft->voted_for = node->id;
    }
    if (raft_current_term(raft) != head->term || raft_voted_for(raft) != head->vote) {
        head->term = raft_current_term(raft);
        head->vote = raft_voted_for(raft);
        (void)gb_node_check(node, gb_journal_save(&node->journal), "saving the vote");
    }
}

static void install(struct gb_node *node, const struct gb_snapshot *floor,
                    const struct raft_snapshot_metadata *metadata)
{
    struct gb_step step = {.event = {.type = RAFT_PERSISTED_SNAPSHOT,
                                     .persisted_snapshot = {.metadata = *metadata, .last = true}}};
    node->journal_sync_to = 0;
    if (gb_node_check(node, gb_journal_restart(&node->journal, floor), "installing a floor")) {
        gb_apply_rewind(node);
        gb_evidence_follow_log(node);
    }
    gb_consensus_step(node, &step);
}

void gb_consensus_step(struct gb_node *node, struct gb_step *step)
{
    struct raft *raft = &node->consensus->raft;
    struct raft_update update = {.flags = 0};
    step->event.time = (raft_time)node->now_ms;
    int rv = raft_step(raft, &step->event, &update);
    if (rv != 0) {
        gb_node_log(node, GOBLIN_LOG_ERROR, "libraft: %s", raft_strerror(rv));
        (void)gb_node_check(node, -EPROTO, "consensus");
        return;
    }
    save_vote(node);
    bool entries_changed = (update.flags & (RAFT_UPDATE_ENTRIES)) != 0;
    if (entries_changed) {
        step->stored_count = update.entries.n;
        write_entries(node, step, &update);
    }
    if ((update.flags & (RAFT_UPDATE_SNAPSHOT)) != 0) {
        install(node, step->offer, &update.snapshot.metadata);
        return;
    }
    /* A follower's commit index can fall. */
    bool highest = gb_consensus_guards(node, GB_GUARD_HIGHEST_COMMIT);
    node->commit = gb_max(raft_commit_index(raft), highest ? node->commit : 0);
    node->view->commit = node->commit;
    raft_id leader = 0;
    const char *address = NULL;
    raft_leader(raft, &leader, &address);
    node->leader = raft_state(raft) == RAFT_LEADER ? node->id : leader;
    take_members(node, entries_changed);
    gb_node_observe(node);
    for (unsigned i = 0; i < update.messages.n; i++) {
        send_message(node, step, &update.messages.batch[i]);
    }
    uint64_t change = raft->configuration_uncommitted_index;
    if (change != 0 && change <= node->commit && !node->failed) {
        gb_consensus_confirm(node);
    }
}

void gb_consensus_confirm(struct gb_node *node)
{
    struct gb_step step = {.event = {.type = RAFT_CONFIGURATION}};
    step.event.configuration.index = node->consensus->raft.configuration_uncommitted_index;
    if (gb_consensus_configure(node, &step.event.configuration.conf, &node->members)) {
        gb_consensus_step(node, &step);
    } else {
        raft_configuration_close(&step.event.configuration.conf);
    }
}

/* ---- events of the node's own -------------------------------------------------------------- */

static void start_from(struct gb_node *node, struct raft_entry *entries)
{
    struct gb_journal *journal = &node->journal;
    unsigned count = 0;
    for (uint64_t index = journal->first; index <= journal->last && !node->failed; index++) {
        const struct gb_journal_slot *slot = gb_journal_slot(journal, index);
        struct gb_message_entry whole = {.type = slot->type, .term = slot->term};
        if (slot->type != GB_ENTRY_MEMBERS ||
            gb_node_check(node, gb_journal_read(journal, index, &whole), "reading the journal")) {
            gb_consensus_convert(node, &entries[count++], &whole);
        }
    }
    struct raft_snapshot_metadata metadata = describe_floor(node);
    struct gb_step step = {.event = {.type = RAFT_START}};
    step.event.start.term = journal->head.term;
    step.event.start.voted_for = journal->head.vote;
    step.event.start.metadata = metadata.index > 0 ? &metadata : NULL;
    step.event.start.start_index = journal->first;
    step.event.start.entries = entries;
    step.event.start.n_entries = count;
    if (node->failed) {
        raft_configuration_close(&metadata.configuration);
    } else {
        gb_consensus_step(node, &step);
    }
    for (unsigned i = 0; i < count; i++) {
        raft_free(entries[i].buf.base);
    }
}

void gb_consensus_start(struct gb_node *node)
{
    struct gb_consensus *consensus = calloc(1, sizeof(*consensus));
    struct raft_entry *entries = calloc(node->journal.slot_count + 1, sizeof(*entries));
    if (consensus == NULL || entries == NULL ||
        raft_init(&consensus->raft, NULL, NULL, node->id, "self") != 0) {
        free(consensus);
        free(entries);
        (void)gb_node_check(node, -ENOMEM, "starting consensus");
        return;
    }
    struct raft *raft = &consensus->raft;
    node->consensus = consensus;
    raft_seed(raft, (unsigned)node->options.seed);
    raft_set_pre_vote(raft, true);
    raft_set_election_timeout(raft, node->options.election_ms);
    raft_set_heartbeat_timeout(raft, (unsigned)gb_node_heartbeat_ms(node));
    raft_set_install_snapshot_timeout(raft, node->options.election_ms);
    raft_set_max_inflight_entries(raft, GB_CONSENSUS_INFLIGHT);
    raft_set_capacity_threshold(raft, 0);
    start_from(node, entries);
    free(entries);
}

void gb_consensus_stop(struct gb_node *node)
{
    if (node->consensus != NULL) {
        raft_close(&node->consensus->raft, NULL);
        free(node->consensus);
        node->consensus = NULL;
    }
}

/* A node without data campaigns late, but it does: it may hold the only complete log. */
static bool may_campaign(const struct gb_node *node)
{
    bool reluctant = node->damaged || node->retiring || gb_node_cannot_read(node);
    int64_t patience_ms = reluctant ? 4 * node->options.election_ms : 0;
    return gb_contacts_exclusion(node) == NULL && !gb_evidence_lacks_entries(node) &&
           node->now_ms >= node->reads.promised_until_ms &&
           node->now_ms - node->leader_heard_ms >= patience_ms;
}

void gb_consensus_tick(struct gb_node *node)
{
    struct gb_step step = {.event = {.type = RAFT_TIMEOUT}};
    if (!node->failed && (raft_time)node->now_ms >= raft_timeout(&node->consensus->raft) &&
        (gb_node_leads(node) || may_campaign(node))) {
        gb_consensus_step(node, &step);
    }
}

void gb_consensus_persisted(struct gb_node *node, uint64_t index)
{
    struct gb_step step = {.event = {.type = RAFT_PERSISTED_ENTRIES, .persisted_entries = {index}}};
    gb_consensus_step(node, &step);
}

void gb_consensus_floored(struct gb_node *node)
{
    struct gb_step step = {.event = {.type = RAFT_SNAPSHOT}};
    struct raft_trail *trail = &node->consensus->raft.trail;
    /* The journal may be trimmed again below the same floor. The core asserts that a snapshot is
     * new, and has no other way to drop entries. The step sets the index again. */
    if (trail->snapshot.index == node->journal.head.floor.index) {
        if (trail->offset == trail->snapshot.index) {
            return;
        }
        trail->snapshot.index = trail->offset;
    }
    step.event.snapshot.metadata = describe_floor(node);
    step.event.snapshot.trailing =
        (unsigned)(node->journal.head.floor.index + 1 - node->journal.first);
    gb_consensus_step(node, &step);
}

void gb_consensus_submit(struct gb_node *node, enum gb_entry_type type, struct goblin_slice payload)
{
    const struct gb_message_entry whole = {type, node->leading.term, payload};
    struct raft_entry entry;
    GB_ASSERT(gb_node_leads(node));
    struct gb_step step = {
        .event = {.type = RAFT_SUBMIT, .submit = {&entry, 1}}, .entries = &entry, .wholes = &whole};
    gb_consensus_convert(node, &entry, &whole);
    entry.batch = &entry; /* the core requires one, and leaves it to us */
    if (!node->failed) {
        gb_consensus_step(node, &step);
    }
    raft_free(entry.buf.base);
}

void gb_consensus_transfer(struct gb_node *node, uint64_t to)
{
    struct gb_step step = {.event = {.type = RAFT_TRANSFER, .transfer = {to}}};
    gb_consensus_step(node, &step);
}

void gb_consensus_offer(struct gb_node *node, uint64_t to)
{
    GB_ASSERT(gb_node_leads(node));
    send_offer(node, to, node->leading.term);
}

/* ---- questions ----------------------------------------------------------------------------- */

enum gb_kv_role gb_consensus_role(const struct gb_node *node)
{
    enum raft_state state = raft_state(&node->consensus->raft);
    if (state == RAFT_LEADER) {
        return GB_KV_LEADER;
    }
    return state == RAFT_CANDIDATE ? GB_KV_CANDIDATE : GB_KV_FOLLOWER;
}

uint64_t gb_consensus_match(const struct gb_node *node, uint64_t id)
{
    raft_index index = 0;
    return raft_match_index(&node->consensus->raft, id, &index) == 0 ? index : 0;
}

bool gb_consensus_is_transferring(const struct gb_node *node)
{
    return raft_transferee(&node->consensus->raft) != 0;
}

bool gb_consensus_is_changing(const struct gb_node *node)
{
    return node->consensus->raft.configuration_uncommitted_index != 0;
}
