/*
 * Who the other nodes are: the formats that they read, and whether they still are the nodes that
 * the cluster counts on.
 *
 * A node that has forgotten its votes or entries must not take part. Peers know one that was
 * created again by its incarnation. One that was started from an old copy of its directory learns
 * that from the leader, who knows what it has acknowledged. Both kinds of news, and that of a
 * removal, travel in ROSTER messages, which are repeated and so may be lost.
 *
 * Removed founders that are created again can found a second cluster with this one's id. So a
 * sender under a removed id is heard only if it knows of the removal, as one that was added again
 * does, and nobody here tells it.
 */
#include "base/assert.h"
#include "cluster/node/consensus.h"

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

/* A full roster gives up the entry that was removed first. */
static struct gb_roster_entry *take_entry(struct gb_node *node, uint64_t id)
{
    struct gb_roster *roster = &node->roster;
    struct gb_roster_entry *entry = find_entry(roster, id);
    if (entry != NULL) {
        return entry;
    }
    for (unsigned i = 0; i < GB_ROSTER_MAX && roster->count == GB_ROSTER_MAX; i++) {
        struct gb_roster_entry *other = &roster->list[i];
        if (other->id != node->id && gb_effect_find_member(&node->members, other->id) == NULL &&
            (entry == NULL || other->since < entry->since)) {
            entry = other;
        }
    }
    GB_ASSERT(entry != NULL || roster->count < GB_ROSTER_MAX);
    entry = entry != NULL ? entry : &roster->list[roster->count++];
    *entry = (struct gb_roster_entry){.id = id};
    return entry;
}

/* The others hear of the change in this turn. */
static void save(struct gb_node *node)
{
    int rc = gb_roster_save(&node->roster, node->journal.store, node->journal.head.cluster_id);
    (void)gb_node_check(node, rc, "writing the journal");
    node->contacts.tell_at_ms = 0;
}

void gb_contacts_init(struct gb_node *node)
{
    if (node->roster.serial != 0) {
        return;
    }
    for (unsigned i = 0; i < node->members.count; i++) { /* the first start after an upgrade */
        take_entry(node, node->members.list[i].id)->known = true;
    }
    save(node);
}

void gb_contacts_forget(struct gb_node *node, uint64_t id, uint64_t index)
{
    struct gb_roster_entry *entry = take_entry(node, id);
    if (entry->since < index) {
        *entry = (struct gb_roster_entry){.id = id, .since = index};
        save(node);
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

static struct gb_contact *take_contact(struct gb_node *node, const struct gb_sender *sender)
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
    return contact;
}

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

unsigned gb_contacts_format(const struct gb_node *node, uint64_t id)
{
    const struct gb_contact *contact = latest_contact(node, id);
    return id == node->id ? GB_MESSAGE_FORMAT : contact != NULL ? contact->sender.format : 1;
}

bool gb_contacts_is_excluded(const struct gb_node *node, uint64_t id)
{
    const struct gb_contact *contact = latest_contact(node, id);
    return contact != NULL && contact->state >= GB_CONTACT_STRANGER;
}

static bool is_stranger(struct gb_node *node, const struct gb_sender *sender)
{
    const struct gb_roster_entry *entry = find_entry(&node->roster, sender->id);
    return entry != NULL && entry->known && entry->incarnation != sender->incarnation;
}

static bool is_removed(struct gb_node *node, uint64_t id)
{
    const struct gb_roster_entry *entry = find_entry(&node->roster, id);
    return entry != NULL && entry->since > 0 && gb_effect_find_member(&node->members, id) == NULL;
}

static void set_state(struct gb_node *node, struct gb_contact *contact, enum gb_contact_state state)
{
    unsigned long long id = contact->sender.id;
    if (state != contact->state && state == GB_CONTACT_STRANGER) {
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
    struct gb_contact *contact = take_contact(node, sender);
    contact->sender.format = sender->format;
    contact->heard_ms = node->now_ms;
    if (is_stranger(node, sender)) {
        if (sender->format == 1) { /* it sends no ROSTER */
            set_state(node, contact, GB_CONTACT_STRANGER);
        }
        return false;
    }
    const struct gb_roster_entry *known = find_entry(&node->roster, sender->id);
    bool is_member = gb_effect_find_member(&node->members, sender->id) != NULL;
    contact->origin = is_member ? GB_CONTACT_PROVEN : contact->origin;
    bool learns = is_member && (known == NULL || !known->known);
    if (learns || (sender->format == 1 && (known == NULL || !known->met_old))) {
        struct gb_roster_entry *entry = take_entry(node, sender->id);
        entry->known |= learns;
        entry->incarnation = sender->incarnation;
        entry->met_old |= sender->format == 1;
        save(node);
    }
    return contact->origin == GB_CONTACT_PROVEN || sender->format == 1 ||
           !is_removed(node, sender->id);
}

/* ---- telling ------------------------------------------------------------------------------- */

void gb_node_introduce(const struct gb_node *node, struct gb_greeting *greeting)
{
    *greeting = (struct gb_greeting){
        .sender = {node->id, node->roster.own, GB_MESSAGE_FORMAT},
        .cluster_id = node->journal.head.cluster_id,
        .phase = node->members.count == 0  ? GB_PHASE_JOINING
                 : node->journal.last <= 1 ? GB_PHASE_FOUNDING
                                           : GB_PHASE_MEMBER,
    };
    for (unsigned i = 0; i < node->roster.count; i++) {
        const struct gb_roster_entry *entry = &node->roster.list[i];
        if (entry->known || entry->since > 0) {
            greeting->used_ids[greeting->used_count++] = (uint32_t)entry->id;
        }
    }
}

/* An incarnation of 0 may be a guess, so only the node that it is about hears of it. */
static void tell(struct gb_node *node, const struct gb_sender *to)
{
    const struct gb_roster_entry *theirs = find_entry(&node->roster, to->id);
    bool withholds = is_removed(node, to->id);
    gb_codec_reset(&node->body);
    for (unsigned i = 0; i < node->roster.count; i++) {
        struct gb_roster_entry entry = node->roster.list[i];
        entry.known &= entry.incarnation != 0 || entry.id == to->id;
        if (!withholds || entry.id == node->id) {
            gb_roster_put_entry(&node->body, &entry);
        }
    }
    struct gb_message message = {
        .type = GB_MESSAGE_ROSTER,
        .flags = (theirs != NULL && theirs->met_old ? GB_MESSAGE_MET_OLD : 0u) |
                 (gb_contacts_exclusion(node) != NULL ? GB_MESSAGE_WITHDRAWN : 0u),
        .body = gb_codec_slice(&node->body),
    };
    if (gb_node_peer(node, to->id) != NULL && !is_stranger(node, to)) {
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

/* The host reports the peers that it cannot connect to. */
static void notice_silence(struct gb_node *node, struct gb_contact *contact)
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

void gb_contacts_turn(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    if (node->now_ms < node->contacts.tell_at_ms) {
        return;
    }
    node->contacts.tell_at_ms = node->now_ms + node->options.election_ms;
    for (unsigned i = 0; i < GB_CONTACTS_MAX; i++) {
        struct gb_contact *contact = &node->contacts.list[i];
        const struct gb_sender *to = &contact->sender;
        if (to->format < 2 || contact != latest_contact(node, to->id)) {
            continue;
        }
        if (host->is_connected(host->arg, to->id)) {
            notice_silence(node, contact);
            tell(node, to);
        } else if (node->now_ms - contact->heard_ms < gb_node_heartbeat_ms(node) * 2) {
            node->contacts.tell_at_ms = node->now_ms + GB_NODE_TICK_MS; /* it has just greeted */
        }
    }
}

/* ---- being told ---------------------------------------------------------------------------- */

/* What follows a later removal wins; else what was known first. But this node believes a peer that
 * knows it as another, unless the peer only guesses after an upgrade that this node saw. */
static bool merge(struct gb_node *node, const struct gb_roster_entry *told, bool met_old)
{
    const struct gb_roster_entry *own = find_entry(&node->roster, told->id);
    bool about_self = told->id == node->id;
    bool known = told->known && !(about_self && met_old && told->incarnation == 0);
    uint64_t since = own != NULL ? own->since : 0;
    bool news = own == NULL || !own->known ||
                (about_self && own->incarnation == node->roster.own &&
                 told->incarnation != own->incarnation);
    bool has_room = own != NULL || about_self || node->roster.count < GB_ROSTER_MAX;
    if (!has_room || told->since < since || (told->since == since && !(known && news))) {
        return false;
    }
    struct gb_roster_entry *entry = take_entry(node, told->id);
    entry->since = told->since;
    entry->known = known;
    entry->incarnation = told->incarnation;
    return true;
}

/* Only a leader of a later term may cut off an entry that this node has acknowledged. */
static bool has_lost_entries(const struct gb_node *node, const struct gb_message *roster)
{
    uint64_t term = gb_journal_term(&node->journal, roster->index);
    return roster->term >= node->journal.head.term &&
           (roster->index > node->journal.last ||
            (term != 0 && roster->log_term != 0 && term != roster->log_term));
}

/* Whether a committed entry comes after all that this node's log can still contribute. */
static bool is_beyond_log(const struct gb_node *node, uint64_t index, uint64_t term)
{
    uint64_t last_term = gb_journal_term(&node->journal, node->journal.last);
    return term > last_term || (term == last_term && index > node->journal.last);
}

/* Whether the sender was removed without knowing it. It may be left over from an earlier cluster of
 * the same id, and would then take every member for a node that was created again. */
static bool is_left_over(const struct gb_node *node, const struct gb_roster_entry *theirs,
                         const struct gb_message *roster)
{
    bool left_over = theirs != NULL && theirs->since > 0 &&
                     gb_effect_find_member(&node->members, theirs->id) == NULL;
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry told;
    while (left_over && gb_roster_next_entry(&in, &told)) {
        left_over = told.id != theirs->id || told.since < theirs->since;
    }
    return left_over;
}

static bool take_news(struct gb_node *node, uint64_t from, const struct gb_message *roster)
{
    const struct gb_roster_entry *theirs = find_entry(&node->roster, from);
    if (is_left_over(node, theirs, roster)) {
        return false;
    }
    bool met_old = theirs != NULL && theirs->met_old;
    bool changed = false;
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry told;
    while (gb_roster_next_entry(&in, &told)) {
        changed |= merge(node, &told, met_old);
    }
    if (node->roster.standing == GB_STANDING_GOOD && has_lost_entries(node, roster)) {
        node->roster.standing = GB_STANDING_ROLLED_BACK;
        changed = true;
    }
    if (roster->hint != 0 && is_beyond_log(node, roster->hint, roster->log_term) &&
        gb_effect_find_member(&node->members, node->id) != NULL) {
        node->contacts.removed_at = roster->hint;
        node->contacts.removed_term = roster->log_term;
    }
    return changed;
}

/* A stranger that knows of a later removal of its id has been added again since. */
static bool corrects_guess(struct gb_node *node, const struct gb_sender *sender,
                           const struct gb_message *roster)
{
    struct gb_roster_entry *entry = find_entry(&node->roster, sender->id);
    if ((roster->flags & GB_MESSAGE_MET_OLD) != 0 && entry->incarnation == 0) {
        entry->incarnation = sender->incarnation;
        return true;
    }
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry told;
    while (gb_roster_next_entry(&in, &told)) {
        if (told.id == sender->id && told.since > entry->since) {
            return merge(node, &told, false);
        }
    }
    return false;
}

static bool knows_of_removal(const struct gb_sender *sender, const struct gb_message *roster)
{
    bool knows = false;
    struct gb_inbuf in = gb_codec_reader(roster->body);
    struct gb_roster_entry told;
    while (gb_roster_next_entry(&in, &told)) {
        knows |= told.id == sender->id && told.since > 0;
    }
    return knows;
}

void gb_contacts_receive(struct gb_node *node, const struct gb_sender *sender,
                         const struct gb_message *roster)
{
    bool changed = is_stranger(node, sender) && corrects_guess(node, sender, roster);
    enum gb_contact_state state = GB_CONTACT_STRANGER;
    if (!is_stranger(node, sender)) {
        bool withdrawn = (roster->flags & GB_MESSAGE_WITHDRAWN) != 0;
        state = withdrawn ? GB_CONTACT_WITHDRAWN : GB_CONTACT_GOOD;
        changed |= take_news(node, sender->id, roster);
    }
    struct gb_contact *contact = take_contact(node, sender);
    contact->origin = knows_of_removal(sender, roster) ? GB_CONTACT_PROVEN : contact->origin;
    set_state(node, contact, state);
    if (changed) {
        save(node);
    }
}

bool gb_contacts_is_removed(const struct gb_node *node)
{
    return is_beyond_log(node, node->contacts.removed_at, node->contacts.removed_term);
}
