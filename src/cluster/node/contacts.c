/*
 * Tracks the identity of the other nodes and the message formats that they read, and keeps out
 * nodes that have lost their state.
 *
 * Problem: Raft is safe only if a node never forgets its votes or acknowledged entries (Raft
 * thesis, section 3.8). An operator can break this by creating a node again under its old id, or by
 * starting it from an old copy of its directory. Also, removed founders that are created again can
 * found a second cluster with this cluster's id.
 *
 * Method: Each node keeps a durable *roster* (roster.h) with every id's incarnation and the index
 * of its last removal, and a *contact* in memory for each sender. Peers recognise a recreated node
 * by its incarnation. A node that was started from an old copy learns this from the leader, which
 * knows the entries that the node has acknowledged. Both facts, and a node's removal, are spread by
 * GB_MESSAGE_ROSTER. That message is repeated every election timeout, so its loss is harmless.
 *
 * Invariants: Only rosters are accepted from a sender with the wrong incarnation. Of two reports on
 * an id, the one with the later removal wins. A sender with a removed id must show that it belongs
 * to this cluster (enum gb_contact_origin), normally by knowing of the removal, as a node that was
 * added again does. So the roster entry with that removal is never sent to such a sender.
 */
#include "base/assert.h"
#include "cluster/node/consensus.h"

/* A connected member is reported as silent after this many election timeouts without a message. */
#define SILENT_ELECTIONS 5
#define REMEDY           "remove it from the cluster, and add a new node under a new id"

static struct gb_roster_entry *find_entry(struct gb_roster *roster, uint64_t id)
{
    for (unsigned i = 0; i < roster->count; i++) {
        if (roster->list[i].id == id) {
            return &roster->list[i];
        }
    }
    return NULL;
}

/* Returns the roster's entry for an id, adding it if necessary. A full roster reuses the entry of
 * the non-member that was removed first. */
static struct gb_roster_entry *find_or_add_entry(struct gb_node *node, uint64_t id)
{
    struct gb_roster *roster = &node->roster;
    struct gb_roster_entry *entry = find_entry(roster, id);
    if (entry != NULL) {
        return entry;
    }
    for (unsigned i = 0; i < GB_ROSTER_MAX && roster->count == GB_ROSTER_MAX; i++) {
        struct gb_roster_entry *other = &roster->list[i];
        if (other->id != node->id && gb_effect_find_member(&node->members, other->id) == NULL &&
            (entry == NULL || other->removed_index < entry->removed_index)) {
            entry = other;
        }
    }
    GB_ASSERT(entry != NULL || roster->count < GB_ROSTER_MAX);
    if (entry == NULL) {
        entry = &roster->list[roster->count++];
    }
    *entry = (struct gb_roster_entry){.id = id};
    return entry;
}

/* Saves the roster durably, and has it sent to the other nodes in this tick. */
static void save_roster(struct gb_node *node)
{
    int rc = gb_roster_save(&node->roster, node->journal.store, node->journal.head.cluster_id);
    (void)gb_node_check(node, rc, "writing the journal");
    node->contacts.send_at_ms = 0;
    gb_timeouts_update(node); /* another incarnation may count now */
}

void gb_contacts_init(struct gb_node *node)
{
    if (node->roster.serial != 0) {
        return;
    }
    /* There is no saved roster, so this is the first start after an upgrade from format 1. All
     * current members get incarnation 0. */
    for (unsigned i = 0; i < node->members.count; i++) {
        find_or_add_entry(node, node->members.list[i].id)->known = true;
    }
    save_roster(node);
}

void gb_contacts_record_removal(struct gb_node *node, uint64_t id, uint64_t index)
{
    struct gb_roster_entry *entry = find_or_add_entry(node, id);
    if (entry->removed_index < index) {
        *entry = (struct gb_roster_entry){.id = id, .removed_index = index};
        save_roster(node);
    }
}

const char *gb_contacts_exclusion(const struct gb_node *node)
{
    const struct gb_roster *roster = &node->roster;
    if (gb_roster_is_recreated(roster, node->id)) {
        return "this node was created again under an id that the cluster knows, so it has "
               "forgotten its votes and does not vote or serve: " REMEDY;
    }
    return roster->standing == GB_STANDING_GOOD
               ? NULL
               : "this node has lost entries that it had acknowledged, as after a start from an "
                 "old copy of its directory, and does not vote or serve: " REMEDY;
}

/* ---- contacts ------------------------------------------------------------------------------ */

/* Returns the contact for the sender's id and incarnation. A new contact replaces the one that has
 * been silent longest. */
static struct gb_contact *find_or_add_contact(struct gb_node *node, const struct gb_sender *sender)
{
    struct gb_contact *list = node->contacts.list;
    struct gb_contact *contact = list;
    for (unsigned i = 0; i < GB_CONTACTS_MAX; i++) {
        if (list[i].sender.id == sender->id && list[i].sender.incarnation == sender->incarnation) {
            return &list[i];
        }
        contact = list[i].heard_ms < contact->heard_ms ? &list[i] : contact;
    }
    *contact = (struct gb_contact){.sender = *sender};
    gb_timeouts_update(node);
    return contact;
}

/* Returns the most recently heard contact with this id, or NULL. */
static const struct gb_contact *latest_contact(const struct gb_node *node, uint64_t id)
{
    const struct gb_contact *latest = NULL;
    for (unsigned i = 0; i < GB_CONTACTS_MAX; i++) {
        const struct gb_contact *contact = &node->contacts.list[i];
        if (contact->sender.id == id && (latest == NULL || contact->heard_ms > latest->heard_ms)) {
            latest = contact;
        }
    }
    return latest;
}

bool gb_contacts_has_met(const struct gb_node *node, uint64_t id)
{
    return latest_contact(node, id) != NULL;
}

bool gb_contacts_is_excluded(const struct gb_node *node, uint64_t id)
{
    const struct gb_contact *contact = latest_contact(node, id);
    return contact != NULL && contact->state >= GB_CONTACT_RECREATED;
}

/* Returns whether the roster has a different incarnation for the sender's id. */
static bool is_recreated(struct gb_node *node, const struct gb_sender *sender)
{
    const struct gb_roster_entry *entry = find_entry(&node->roster, sender->id);
    return entry != NULL && entry->known && entry->incarnation != sender->incarnation;
}

uint32_t gb_contacts_election_ms(struct gb_node *node, uint64_t id)
{
    for (unsigned i = 0; i < GB_CONTACTS_MAX; i++) {
        const struct gb_sender *sender = &node->contacts.list[i].sender;
        if (sender->id == id && sender->election_ms != 0 && !is_recreated(node, sender)) {
            return sender->election_ms;
        }
    }
    return node->options.election_ms;
}

static bool is_removed(struct gb_node *node, uint64_t id)
{
    const struct gb_roster_entry *entry = find_entry(&node->roster, id);
    return entry != NULL && entry->removed_index > 0 &&
           gb_effect_find_member(&node->members, id) == NULL;
}

/* Sets a contact's state, and logs the change. */
static void set_state(struct gb_node *node, struct gb_contact *contact, enum gb_contact_state state)
{
    unsigned long long id = contact->sender.id;
    if (state != contact->state && state == GB_CONTACT_RECREATED) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "node %llu was created again under its old id, so it has forgotten its votes "
                    "and is ignored: " REMEDY,
                    id);
    } else if (state != contact->state && state == GB_CONTACT_WITHDRAWN) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "node %llu has lost entries that it had acknowledged, as after a start from an "
                    "old copy of its directory, and does not vote: " REMEDY,
                    id);
    } else if (state == GB_CONTACT_GOOD && contact->state == GB_CONTACT_SILENT) {
        gb_node_log(node, GOBLIN_LOG_INFO, "node %llu answers again", id);
    }
    contact->state = state;
}

bool gb_contacts_admit(struct gb_node *node, const struct gb_sender *sender)
{
    struct gb_contact *contact = find_or_add_contact(node, sender);
    contact->heard_ms = node->now_ms;
    if (contact->sender.election_ms != sender->election_ms) {
        contact->sender.election_ms = sender->election_ms;
        gb_timeouts_update(node);
    }
    if (is_recreated(node, sender)) {
        return false;
    }
    const struct gb_roster_entry *known = find_entry(&node->roster, sender->id);
    bool is_member = gb_effect_find_member(&node->members, sender->id) != NULL;
    contact->origin = is_member ? GB_CONTACT_PROVEN : contact->origin;
    /* Record a member's incarnation at the first contact. */
    if (is_member && (known == NULL || !known->known)) {
        struct gb_roster_entry *entry = find_or_add_entry(node, sender->id);
        entry->known = true;
        entry->incarnation = sender->incarnation;
        save_roster(node);
    }
    /* A removed id may belong to a second cluster. */
    return contact->origin == GB_CONTACT_PROVEN || !is_removed(node, sender->id);
}

/* ---- sending the roster --------------------------------------------------------------------- */

static enum gb_phase own_phase(const struct gb_node *node)
{
    if (node->members.count == 0) {
        return GB_PHASE_JOINING;
    }
    return node->journal.last <= 1 ? GB_PHASE_FOUNDING : GB_PHASE_MEMBER;
}

void gb_node_fill_greeting(const struct gb_node *node, struct gb_greeting *greeting)
{
    *greeting = (struct gb_greeting){
        .sender = {node->id, node->roster.incarnation, GB_MESSAGE_FORMAT,
                   node->options.election_ms},
        .cluster_id = node->journal.head.cluster_id,
        .phase = own_phase(node),
    };
    for (unsigned i = 0; i < node->roster.count; i++) {
        const struct gb_roster_entry *entry = &node->roster.list[i];
        if (entry->known || entry->removed_index > 0) {
            greeting->used_ids[greeting->used_count++] = (uint32_t)entry->id;
        }
    }
}

/* Sends the roster to one node. An incarnation of 0 may be a guess made at an upgrade, so it is
 * reported as known only to the node that it describes. A removed node gets only this node's own
 * entry. */
static void send_roster(struct gb_node *node, const struct gb_sender *to)
{
    const struct gb_roster_entry *theirs = find_entry(&node->roster, to->id);
    bool removed = is_removed(node, to->id);
    gb_codec_reset(&node->body);
    for (unsigned i = 0; i < node->roster.count; i++) {
        struct gb_roster_entry entry = node->roster.list[i];
        if (entry.incarnation == 0 && entry.id != to->id) {
            entry.known = false;
        }
        if (!removed || entry.id == node->id) {
            gb_roster_put_entry(&node->body, &entry);
        }
    }
    struct gb_message message = {
        .type = GB_MESSAGE_ROSTER,
        .flags = (theirs != NULL && theirs->met_old ? GB_MESSAGE_MET_OLD : 0u) |
                 (gb_contacts_exclusion(node) != NULL ? GB_MESSAGE_WITHDRAWN : 0u),
        .body = gb_codec_slice(&node->body),
    };
    /* A leader adds the last entry that the receiver has acknowledged (see has_lost_entries). A
     * non-member instead gets this node's applied index, from which it can infer its removal. */
    if (gb_node_peer(node, to->id) != NULL && !is_recreated(node, to)) {
        message.term = node->leading.term;
        message.index = gb_consensus_match(node, to->id);
        message.log_term = gb_journal_term(&node->journal, message.index);
    } else if (gb_effect_find_member(&node->members, to->id) == NULL &&
               gb_effect_find_member(&node->applied.members, to->id) == NULL) {
        message.hint = node->applied.index;
        message.log_term = node->applied.term;
    }
    if (!node->body.failed) {
        gb_node_send(node, to->id, &message);
    }
}

/* Warns about a member that is connected but sends nothing. The host reports the peers that it
 * cannot connect to. */
static void check_silence(struct gb_node *node, struct gb_contact *contact)
{
    const struct gb_kv_member *member = gb_effect_find_member(&node->members, contact->sender.id);
    if (member != NULL && contact->state == GB_CONTACT_GOOD &&
        node->now_ms - contact->heard_ms >= SILENT_ELECTIONS * (int64_t)node->options.election_ms) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "cannot reach node %llu at %s: it is connected, but does not answer",
                    (unsigned long long)member->id, member->peer);
        contact->state = GB_CONTACT_SILENT;
    }
}

void gb_contacts_tick(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    if (node->now_ms < node->contacts.send_at_ms) {
        return;
    }
    node->contacts.send_at_ms = node->now_ms + node->timeouts.shortest_ms;
    for (unsigned i = 0; i < GB_CONTACTS_MAX; i++) {
        struct gb_contact *contact = &node->contacts.list[i];
        const struct gb_sender *to = &contact->sender;
        if (to->id == 0 || contact != latest_contact(node, to->id)) {
            continue;
        }
        if (host->is_connected(host->arg, to->id)) {
            check_silence(node, contact);
            send_roster(node, to);
        } else if (node->now_ms - contact->heard_ms < gb_node_heartbeat_ms(node) * 2) {
            /* The peer has just sent a greeting, so try again soon. */
            node->contacts.send_at_ms = node->now_ms + GB_NODE_TICK_MS;
        }
    }
}

/* ---- receiving a roster --------------------------------------------------------------------- */

/*
 * Merges one entry of a peer's roster, and returns whether the roster has changed.
 *
 * The entry with the later removal wins. For equal removals, the incarnation that was known first
 * stays. The exception is this node's own entry: the node believes a peer that knows it by another
 * incarnation, and thereby excludes itself. But it ignores incarnation 0 if it has met that peer in
 * format 1 (`met_old`), because the peer has only guessed that value at its upgrade.
 */
static bool merge_entry(struct gb_node *node, const struct gb_roster_entry *reported, bool met_old)
{
    const struct gb_roster_entry *own = find_entry(&node->roster, reported->id);
    bool about_self = reported->id == node->id;
    bool known = reported->known && !(about_self && met_old && reported->incarnation == 0);
    uint64_t since = own != NULL ? own->removed_index : 0;
    bool differs = own == NULL || !own->known ||
                   (about_self && own->incarnation == node->roster.incarnation &&
                    reported->incarnation != own->incarnation);
    bool has_space = own != NULL || about_self || node->roster.count < GB_ROSTER_MAX;
    if (!has_space || reported->removed_index < since ||
        (reported->removed_index == since && !(known && differs))) {
        return false;
    }
    struct gb_roster_entry *entry = find_or_add_entry(node, reported->id);
    entry->removed_index = reported->removed_index;
    entry->known = known;
    entry->incarnation = reported->incarnation;
    return true;
}

/* Returns whether this node's log lacks the entry that, according to the leader's roster, it has
 * acknowledged. Only a leader of a later term may truncate such an entry (Raft paper, section 5.3),
 * so the roster counts only if this node has seen no later term. */
static bool has_lost_entries(const struct gb_node *node, const struct gb_message *roster)
{
    uint64_t term = gb_journal_term(&node->journal, roster->index);
    return roster->term >= node->journal.head.term &&
           (roster->index > node->journal.last ||
            (term != 0 && roster->log_term != 0 && term != roster->log_term));
}

/* Returns whether a committed entry is more up to date than the end of this node's log (Raft paper,
 * section 5.4.1). The cluster then needs nothing from this log. */
static bool is_beyond_log(const struct gb_node *node, uint64_t index, uint64_t term)
{
    uint64_t last_term = gb_journal_term(&node->journal, node->journal.last);
    return term > last_term || (term == last_term && index > node->journal.last);
}

/* Returns whether the sender was removed and its roster does not show that removal. It may be
 * left over from an earlier cluster with the same id, and would then report every member as
 * recreated. */
static bool is_left_over(const struct gb_node *node, const struct gb_roster_entry *theirs,
                         const struct gb_message *roster)
{
    bool left_over = theirs != NULL && theirs->removed_index > 0 &&
                     gb_effect_find_member(&node->members, theirs->id) == NULL;
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry reported;
    while (left_over && gb_roster_next_entry(&in, &reported)) {
        left_over = reported.id != theirs->id || reported.removed_index < theirs->removed_index;
    }
    return left_over;
}

/* Merges a peer's roster, and checks whether it shows that this node has lost entries or was
 * removed. Returns whether the roster must be saved. */
static bool merge_roster(struct gb_node *node, uint64_t from, const struct gb_message *roster)
{
    const struct gb_roster_entry *theirs = find_entry(&node->roster, from);
    if (is_left_over(node, theirs, roster)) {
        return false;
    }
    bool met_old = theirs != NULL && theirs->met_old;
    bool changed = false;
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry reported;
    while (gb_roster_next_entry(&in, &reported)) {
        if (merge_entry(node, &reported, met_old)) {
            changed = true;
        }
    }
    if (node->roster.standing == GB_STANDING_GOOD && has_lost_entries(node, roster)) {
        node->roster.standing = GB_STANDING_ROLLED_BACK;
        changed = true;
    }
    /* `hint` is set if the sender does not count this node as a member (see send_roster). */
    if (roster->hint != 0 && is_beyond_log(node, roster->hint, roster->log_term) &&
        gb_effect_find_member(&node->members, node->id) != NULL) {
        node->contacts.removed_at = roster->hint;
        node->contacts.removed_term = roster->log_term;
    }
    return changed;
}

/* Accepts the incarnation of a sender that appears recreated, if its roster explains the
 * difference. Either the recorded 0 was a guess and the sender has known this node since format 1,
 * or the sender knows of a later removal of its id and so has been added again. Returns whether the
 * roster has changed. */
static bool correct_incarnation(struct gb_node *node, const struct gb_sender *sender,
                                const struct gb_message *roster)
{
    GB_DEV_ASSERT(is_recreated(node, sender));
    struct gb_roster_entry *entry = find_entry(&node->roster, sender->id);
    if ((roster->flags & GB_MESSAGE_MET_OLD) != 0 && entry->incarnation == 0) {
        entry->incarnation = sender->incarnation;
        return true;
    }
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry reported;
    while (gb_roster_next_entry(&in, &reported)) {
        if (reported.id == sender->id && reported.removed_index > entry->removed_index) {
            return merge_entry(node, &reported, false);
        }
    }
    return false;
}

/* Returns whether the sender's roster shows a removal of its own id. */
static bool knows_of_removal(const struct gb_sender *sender, const struct gb_message *roster)
{
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry reported;
    while (gb_roster_next_entry(&in, &reported)) {
        if (reported.id == sender->id && reported.removed_index > 0) {
            return true;
        }
    }
    return false;
}

void gb_contacts_receive(struct gb_node *node, const struct gb_sender *sender,
                         const struct gb_message *roster)
{
    bool changed = is_recreated(node, sender) && correct_incarnation(node, sender, roster);
    enum gb_contact_state state = GB_CONTACT_RECREATED;
    if (!is_recreated(node, sender)) {
        bool withdrawn = (roster->flags & GB_MESSAGE_WITHDRAWN) != 0;
        state = withdrawn ? GB_CONTACT_WITHDRAWN : GB_CONTACT_GOOD;
        if (merge_roster(node, sender->id, roster)) {
            changed = true;
        }
    }
    struct gb_contact *contact = find_or_add_contact(node, sender);
    contact->origin = knows_of_removal(sender, roster) ? GB_CONTACT_PROVEN : contact->origin;
    set_state(node, contact, state);
    if (changed) {
        save_roster(node);
    }
}

bool gb_contacts_is_removed(const struct gb_node *node)
{
    return is_beyond_log(node, node->contacts.removed_at, node->contacts.removed_term);
}
