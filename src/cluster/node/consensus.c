/*
 * Passes events to libraft and executes the actions that it returns.
 *
 * Problem: libraft implements Raft's elections, log matching and commit rules (Raft paper, sections
 * 5.2 to 5.4), but leaves all storage and messages to its caller. Version 0.22.1 also has defects.
 *
 * Method: Every event goes through gb_consensus_step. It calls raft_step, saves the term and vote,
 * writes new entries to the journal, updates the node's state, and then sends the messages. Entries
 * for followers are only scheduled here; replicate.c sends them. Each defect has a workaround,
 * called a guard (enum gb_node_guard).
 *
 * Invariants: The term and vote are on disk before any message that depends on them is sent (Raft
 * paper, figure 2). A committed entry is never removed from the end of the log. node->commit never
 * decreases.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus_internal.h"

/* ---- members in libraft's form -------------------------------------------------------------- */

/* The address of each libraft server is the member's whole text form, so libraft's configuration
 * preserves all of the member's addresses. */
bool gb_consensus_convert_members(struct gb_node *node, struct raft_configuration *configuration,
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

void gb_consensus_convert_entry(struct gb_node *node, struct raft_entry *entry,
                                const struct gb_message_entry *full)
{
    *entry = (struct raft_entry){.term = full->term, .type = RAFT_COMMAND};
    if (full->type == GB_ENTRY_MEMBERS) {
        struct gb_inbuf in = gb_codec_reader(full->payload);
        struct gb_kv_members members;
        struct raft_configuration configuration;
        gb_effect_decode_members(&in, &members);
        entry->type = RAFT_CHANGE;
        if (gb_consensus_convert_members(node, &configuration, &members) &&
            raft_configuration_encode(&configuration, &entry->buf) != 0) {
            (void)gb_node_check(node, -ENOMEM, "encoding the members");
        }
        raft_configuration_close(&configuration);
    }
}

/* Copies libraft's latest configuration to node->members if it has changed. A configuration takes
 * effect as soon as it is in the log (Raft thesis, section 4.1). Comparing indexes is not enough
 * after entries have changed: a truncation may replace one uncommitted configuration by another at
 * the same index. */
static void update_members(struct gb_node *node, bool entries_changed)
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
    gb_timeouts_update(node);
    node->options.host.members(node->options.host.arg, &node->members);
}

/* Returns the journal's snapshot in libraft's form. The caller owns its configuration. */
static struct raft_snapshot_metadata describe_snapshot(struct gb_node *node)
{
    const struct gb_snapshot *snapshot = &node->journal.head.snapshot;
    struct raft_snapshot_metadata metadata = {.index = snapshot->index,
                                              .term = snapshot->term,
                                              .configuration_index = snapshot->members_index};
    (void)gb_consensus_convert_members(node, &metadata.configuration, &snapshot->members);
    return metadata;
}

/* ---- executing libraft's actions ------------------------------------------------------------ */

/* Updates a follower's estimate of cluster time from an entry of the current leader. This must
 * happen before the follower acknowledges an entry that may set a TTL. */
static void follow_entry_time(struct gb_node *node, const struct gb_message_entry *entry)
{
    if (entry->type == GB_ENTRY_EFFECTS && entry->term == node->journal.head.term &&
        !gb_node_leads(node)) {
        struct gb_inbuf in = gb_codec_reader(entry->payload);
        struct gb_state state;
        gb_effect_decode_state(&in, &state);
        gb_clock_follow_leader(node, state.time_ms);
    }
}

/* Writes the entries that libraft wants stored to the journal, without syncing them. */
static void write_entries(struct gb_node *node, const struct gb_consensus_event *step,
                          const struct raft_update *update)
{
    struct gb_journal *journal = &node->journal;
    int rc = 0;
    /* Remove the conflicting entries first (Raft paper, section 5.3). The running sync does not
     * cover their replacements. A conflict with a committed entry is fatal. */
    if (update->entries.index <= journal->last) {
        node->journal_sync_to = gb_min(node->journal_sync_to, update->entries.index - 1);
        if (update->entries.index > node->commit) {
            rc = gb_journal_truncate(journal, update->entries.index);
        } else {
            rc = -EPROTO;
        }
    }
    /* Without entries in the event, this is the no-op entry that libraft appends after an
     * election. */
    if (step->entries == NULL) {
        const struct gb_message_entry barrier = {.type = GB_ENTRY_BARRIER,
                                                 .term = update->entries.batch->term};
        raft_free(update->entries.batch->batch);
        if (rc >= 0) {
            rc = gb_journal_append(journal, &barrier);
        }
    }
    /* libraft's batch points into step->entries, which is parallel to step->full_entries. */
    for (unsigned i = 0; rc == 0 && step->entries != NULL && i < update->entries.n; i++) {
        const struct gb_message_entry *entry =
            &step->full_entries[update->entries.batch - step->entries + i];
        rc = gb_journal_append(journal, entry);
        follow_entry_time(node, entry);
    }
    if (gb_node_check(node, rc, "writing the journal")) {
        gb_log_gap_update(node);
    }
}

/* Sends a snapshot offer: InstallSnapshot (Raft paper, section 7) without the objects. */
static void send_offer(struct gb_node *node, uint64_t to, uint64_t term)
{
    gb_codec_reset(&node->body);
    gb_effect_encode_snapshot(&node->body, &node->journal.head.snapshot);
    const struct gb_message offer = {
        .type = GB_MESSAGE_OFFER, .term = term, .body = gb_codec_slice(&node->body)};
    if (!node->body.failed) {
        gb_node_send(node, to, &offer);
    }
}

static struct gb_message make_append_response(const struct gb_node *node,
                                              const struct gb_consensus_event *step,
                                              const struct raft_append_entries_result *result)
{
    struct gb_message message = {.type = GB_MESSAGE_APPENDED, .term = result->term};
    /* Guard: libraft's response to a leader of an older term holds an uninitialised index. */
    if (!step->stale || !gb_consensus_has_guard(node, GB_GUARD_STALE_RESPONSE)) {
        message.index = result->rejected;
        message.hint = result->last_log_index;
    }
    return message;
}

static struct gb_message make_vote_response(const struct gb_node *node,
                                            const struct raft_request_vote_result *result)
{
    /* Guard: libraft's refusal of a pre-vote repeats the candidate's term, so the candidate might
     * never learn of a higher one (Raft paper, section 5.1). */
    bool raise = gb_consensus_has_guard(node, GB_GUARD_PRE_VOTE_TERM);
    return (struct gb_message){
        .type = GB_MESSAGE_VOTED,
        .flags = (result->pre_vote ? GB_MESSAGE_PRE_VOTE : 0u) |
                 (result->vote_granted ? GB_MESSAGE_GRANTED : 0u),
        .term = gb_max(result->term, raise ? node->journal.head.term : 0),
    };
}

/* Returns the latest object version in this node's log, for a vote request (see log_gap.c). A lower
 * bound is raised to 1, because 0 means that the candidate reports no version. */
static uint64_t version_for_vote(struct gb_node *node)
{
    uint64_t version = 0;
    bool known = gb_log_gap_logged_version(node, &version);
    return gb_min(known ? version : gb_max(version, 1), INT64_MAX);
}

/* Translates a message from libraft and sends it. An AppendEntries is only scheduled. */
static void send_message(struct gb_node *node, const struct gb_consensus_event *step,
                         const struct raft_message *out)
{
    const struct raft_append_entries *append = &out->append_entries;
    const struct raft_request_vote *vote = &out->request_vote;
    struct gb_message message = {.type = GB_MESSAGE_TAKE_OVER};
    switch (out->type) {
    case RAFT_APPEND_ENTRIES:
        /* Guard: libraft treats a snapshot at index 1 as an entry, and never offers it to a new
         * node. */
        if (append->prev_log_index == 0 && gb_consensus_has_guard(node, GB_GUARD_FIRST_SNAPSHOT)) {
            send_offer(node, out->server_id, append->term);
        }
        message.index = append->prev_log_index;
        message.log_term = append->prev_log_term;
        gb_replicate_schedule(node, out->server_id, &message, append->n_entries);
        return;
    case RAFT_INSTALL_SNAPSHOT:
        send_offer(node, out->server_id, out->install_snapshot.term);
        return;
    case RAFT_APPEND_ENTRIES_RESULT:
        message = make_append_response(node, step, &out->append_entries_result);
        break;
    case RAFT_REQUEST_VOTE_RESULT:
        message = make_vote_response(node, &out->request_vote_result);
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
        message.term = out->timeout_now.term;
        message.index = out->timeout_now.last_log_index;
        message.log_term = out->timeout_now.last_log_term;
        break;
    }
    gb_node_send(node, out->server_id, &message);
}

static unsigned count_voters(const struct raft *raft)
{
    unsigned voters = 0;
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        if (raft->configuration.servers[i].role == RAFT_VOTER) {
            voters++;
        }
    }
    return voters;
}

/* Saves the term and vote durably if they have changed. This precedes all messages of the step, so
 * that a node cannot vote twice in a term (Raft thesis, section 3.8). */
static void save_vote(struct gb_node *node)
{
    struct raft *raft = &node->consensus->raft;
    struct gb_journal_head *head = &node->journal.head;
    /* Guard: libraft makes a sole voter the leader without starting a new term. After a crash, it
     * could then write a different entry under an index and term that a standby already has, which
     * breaks the Log Matching Property (Raft paper, section 5.3). */
    if (raft_state(raft) == RAFT_LEADER && !gb_node_leads(node) && count_voters(raft) == 1 &&
        gb_consensus_has_guard(node, GB_GUARD_SOLE_VOTER_TERM)) {
        raft->current_term++;
        raft->voted_for = node->id;
    }
    if (raft_current_term(raft) != head->term || raft_voted_for(raft) != head->vote) {
        head->term = raft_current_term(raft);
        head->vote = raft_voted_for(raft);
        (void)gb_node_check(node, gb_journal_save(&node->journal), "saving the vote");
    }
}

/* Replaces the whole log by an offered snapshot (Raft paper, section 7), and reports to libraft
 * that the snapshot is stored. The objects have already arrived as a copy. */
static void install_snapshot(struct gb_node *node, const struct gb_snapshot *snapshot,
                             const struct raft_snapshot_metadata *metadata)
{
    struct gb_consensus_event step = {
        .event = {.type = RAFT_PERSISTED_SNAPSHOT,
                  .persisted_snapshot = {.metadata = *metadata, .last = true}}};
    node->journal_sync_to = 0;
    if (gb_node_check(node, gb_journal_install_snapshot(&node->journal, snapshot),
                      "installing a floor")) {
        gb_apply_rewind(node);
        gb_log_gap_update(node);
    }
    gb_consensus_step(node, &step);
}

void gb_consensus_step(struct gb_node *node, struct gb_consensus_event *step)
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
    /* install_snapshot runs another step, which updates the node and sends the response. */
    if ((update.flags & (RAFT_UPDATE_SNAPSHOT)) != 0) {
        install_snapshot(node, step->offer, &update.snapshot.metadata);
        return;
    }
    /* Guard: libraft can lower a follower's commit index. */
    bool highest = gb_consensus_has_guard(node, GB_GUARD_HIGHEST_COMMIT);
    node->commit = gb_max(raft_commit_index(raft), highest ? node->commit : 0);
    node->view->commit = node->commit;
    raft_id leader = 0;
    const char *address = NULL;
    raft_leader(raft, &leader, &address);
    node->leader = raft_state(raft) == RAFT_LEADER ? node->id : leader;
    update_members(node, entries_changed);
    gb_node_update_role(node);
    for (unsigned i = 0; i < update.messages.n; i++) {
        send_message(node, step, &update.messages.batch[i]);
    }
    /* libraft must be notified when its latest configuration has been committed. */
    uint64_t change = raft->configuration_uncommitted_index;
    if (change != 0 && change <= node->commit && !node->failed) {
        gb_consensus_commit_members(node);
    }
}

void gb_consensus_commit_members(struct gb_node *node)
{
    GB_DEV_ASSERT(gb_consensus_is_changing(node));
    struct gb_consensus_event step = {.event = {.type = RAFT_CONFIGURATION}};
    step.event.configuration.index = node->consensus->raft.configuration_uncommitted_index;
    if (gb_consensus_convert_members(node, &step.event.configuration.conf, &node->members)) {
        gb_consensus_step(node, &step);
    } else {
        raft_configuration_close(&step.event.configuration.conf);
    }
}

/* ---- local events --------------------------------------------------------------------------- */

/* Passes the journal's term, vote, snapshot and entries to libraft. Only the payloads of membership
 * entries are read. `entries` is scratch space for all entries. */
static void start_from_journal(struct gb_node *node, struct raft_entry *entries)
{
    struct gb_journal *journal = &node->journal;
    unsigned count = 0;
    for (uint64_t index = journal->first; index <= journal->last && !node->failed; index++) {
        const struct gb_journal_slot *slot = gb_journal_slot(journal, index);
        struct gb_message_entry full = {.type = slot->type, .term = slot->term};
        if (slot->type != GB_ENTRY_MEMBERS ||
            gb_node_check(node, gb_journal_read(journal, index, &full), "reading the journal")) {
            gb_consensus_convert_entry(node, &entries[count++], &full);
        }
    }
    struct raft_snapshot_metadata metadata = describe_snapshot(node);
    struct gb_consensus_event step = {.event = {.type = RAFT_START}};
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

/* Extends libraft's view of the log to the archive. Its start takes an array of all entries, which
 * may be millions there, although it keeps only a ring with the last index of each term. So that
 * ring is built here. */
static void announce_archive(struct gb_node *node)
{
    const struct gb_journal *journal = &node->journal;
    struct raft_trail *trail = &node->consensus->raft.trail;
    uint64_t oldest = gb_journal_oldest(journal);
    if (node->failed || oldest == journal->first) {
        return;
    }
    unsigned size = trail->size + (unsigned)journal->archive.count + 1;
    void *records = raft_calloc(size, sizeof(*trail->records));
    if (records == NULL) {
        (void)gb_node_check(node, -ENOMEM, "starting consensus");
        return;
    }
    raft_free(trail->records);
    trail->records = records;
    trail->size = size;
    trail->front = trail->back = 0;
    trail->offset = oldest - 1;
    for (uint64_t index = oldest; index <= journal->last; index++) {
        const struct gb_archive_bundle *bundle = gb_archive_find(&journal->archive, index);
        uint64_t term = gb_journal_term(journal, index);
        index = bundle != NULL ? bundle->last : index;
        if (trail->back == 0 || trail->records[trail->back - 1].term != term) {
            trail->back++;
        }
        trail->records[trail->back - 1].index = index;
        trail->records[trail->back - 1].term = term;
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
    /* Pre-votes keep a rejoining node from deposing the leader (Raft thesis, section 9.6). */
    raft_set_pre_vote(raft, true);
    raft_set_election_timeout(raft, node->options.election_ms);
    raft_set_heartbeat_timeout(raft, (unsigned)gb_node_heartbeat_ms(node));
    raft_set_install_snapshot_timeout(raft, node->options.election_ms);
    /* A follower gets at most this many entries in one round trip, so a distant one needs many. But
     * the archive can supply more at once than the follower's journal has space for. */
    raft_set_max_inflight_entries(raft, (unsigned)(node->options.journal_entries / 2));
    raft_set_capacity_threshold(raft, 0);
    start_from_journal(node, entries);
    announce_archive(node);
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

/* Returns whether this node may start an election. It must not if it has lost votes or entries, or
 * while the leader may hold a lease. A node that is damaged, retiring or unable to read waits
 * longer than the others, but does campaign: it may hold the only complete log. */
static bool may_campaign(const struct gb_node *node)
{
    bool unfit = node->damaged || node->retiring || gb_node_cannot_read(node);
    int64_t delay_ms = unfit ? 4 * node->options.election_ms : 0;
    return gb_contacts_exclusion(node) == NULL && !gb_log_gap_exists(node) &&
           node->now_ms >= node->reads.promised_until_ms &&
           node->now_ms - node->leader_heard_ms >= delay_ms;
}

void gb_consensus_tick(struct gb_node *node)
{
    struct gb_consensus_event step = {.event = {.type = RAFT_TIMEOUT}};
    raft_set_heartbeat_timeout(&node->consensus->raft, (unsigned)gb_node_heartbeat_ms(node));
    if (!node->failed && (raft_time)node->now_ms >= raft_timeout(&node->consensus->raft) &&
        (gb_node_leads(node) || may_campaign(node))) {
        gb_consensus_step(node, &step);
    }
}

void gb_consensus_persisted(struct gb_node *node, uint64_t index)
{
    GB_DEV_ASSERT(index <= node->journal.synced && index <= node->journal.last);
    struct gb_consensus_event step = {
        .event = {.type = RAFT_PERSISTED_ENTRIES, .persisted_entries = {index}}};
    gb_consensus_step(node, &step);
}

void gb_consensus_on_snapshot(struct gb_node *node)
{
    struct gb_consensus_event step = {.event = {.type = RAFT_SNAPSHOT}};
    struct raft_trail *trail = &node->consensus->raft.trail;
    /* The journal may be trimmed again under the same snapshot. libraft drops entries only at a
     * snapshot event, and asserts that the snapshot is new. So lower its snapshot index first,
     * unless it has no entries left to drop; the step restores the index. */
    if (trail->snapshot.index == node->journal.head.snapshot.index) {
        if (trail->offset == trail->snapshot.index) {
            return;
        }
        trail->snapshot.index = trail->offset;
    }
    step.event.snapshot.metadata = describe_snapshot(node);
    step.event.snapshot.trailing =
        (unsigned)(node->journal.head.snapshot.index + 1 - gb_journal_oldest(&node->journal));
    gb_consensus_step(node, &step);
}

void gb_consensus_submit(struct gb_node *node, enum gb_entry_type type, struct goblin_slice payload)
{
    GB_DEV_ASSERT(type == GB_ENTRY_EFFECTS || node->leading.open_entry.len == 0 || node->failed);
    const struct gb_message_entry full = {type, node->leading.term, payload};
    struct raft_entry entry;
    GB_ASSERT(gb_node_leads(node));
    struct gb_consensus_event step = {.event = {.type = RAFT_SUBMIT, .submit = {&entry, 1}},
                                      .entries = &entry,
                                      .full_entries = &full};
    gb_consensus_convert_entry(node, &entry, &full);
    entry.batch = &entry; /* libraft requires a batch pointer, but does not free it here */
    if (!node->failed) {
        gb_consensus_step(node, &step);
    }
    raft_free(entry.buf.base);
}

void gb_consensus_transfer(struct gb_node *node, uint64_t to)
{
    GB_DEV_ASSERT(gb_node_leads(node) && to != node->id);
    struct gb_consensus_event step = {.event = {.type = RAFT_TRANSFER, .transfer = {to}}};
    gb_consensus_step(node, &step);
}

void gb_consensus_offer_snapshot(struct gb_node *node, uint64_t to)
{
    GB_ASSERT(gb_node_leads(node));
    send_offer(node, to, node->leading.term);
}

/* ---- queries -------------------------------------------------------------------------------- */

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

uint64_t gb_consensus_oldest(const struct gb_node *node)
{
    return node->consensus->raft.trail.offset + 1;
}

bool gb_consensus_is_transferring(const struct gb_node *node)
{
    return raft_transferee(&node->consensus->raft) != 0;
}

bool gb_consensus_is_changing(const struct gb_node *node)
{
    return node->consensus->raft.configuration_uncommitted_index != 0;
}
