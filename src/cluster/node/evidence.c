/*
 * What the data store proves about the log.
 *
 * The store holds only committed writes. If it has a later version than the journal, the journal
 * lacks committed entries. That is harmless if the node had applied or copied them without
 * acknowledging them, but it cannot tell this from damage. So it does not stand for election, and
 * votes only for a log that reaches that version. Every rightful leader's log does.
 */
#include "base/bits.h"
#include "cluster/node/node_internal.h"

bool gb_evidence_logged_version(struct gb_node *node, uint64_t *version)
{
    uint64_t index = node->journal.last;
    while (index > node->applied.index &&
           gb_journal_slot(&node->journal, index)->type != GB_ENTRY_EFFECTS) {
        index--;
    }
    struct gb_message_entry entry;
    struct gb_state state = node->applied.state;
    bool known = index <= node->applied.index;
    if (!known && gb_journal_outage_read(node, index, &entry)) {
        struct gb_inbuf in = gb_codec_reader(entry.payload);
        gb_effect_decode_state(&in, &state);
        known = true;
    }
    *version = state.version;
    return known;
}

/* A stored answer can have a version that no write has taken yet. */
static int note_version(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    uint64_t *highest = arg;
    *highest = gb_kv_is_internal(key) ? *highest : gb_max(*highest, info->version);
    return 0;
}

void gb_evidence_init(struct gb_node *node)
{
    struct gb_evidence *evidence = &node->evidence;
    uint64_t cursor = 0;
    int rc = goblin_iterate(node->data.store, &cursor, 0, note_version, &evidence->stored_version);
    (void)gb_node_check(node, rc, "reading the data");
    gb_evidence_follow_log(node);
    if (gb_evidence_lacks_entries(node) && !evidence->is_estimate) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "the data has writes that the journal lacks: this node waits for a leader "
                    "that has them, and votes for no other");
    }
}

void gb_evidence_follow_log(struct gb_node *node)
{
    struct gb_evidence *evidence = &node->evidence;
    if (evidence->stored_version <= node->applied.state.version) {
        evidence->stored_version = 0;
        evidence->is_estimate = false;
    } else {
        evidence->is_estimate = !gb_evidence_logged_version(node, &evidence->logged_version);
    }
}

bool gb_evidence_lacks_entries(const struct gb_node *node)
{
    return node->evidence.logged_version < node->evidence.stored_version;
}

bool gb_evidence_allows(const struct gb_node *node, const struct gb_message *vote)
{
    if (!gb_evidence_lacks_entries(node)) {
        return true;
    }
    if (vote->hint != 0) {
        return vote->hint >= node->evidence.stored_version;
    }
    /* The candidate names no version, so all that is certain is that an equal log is too short. */
    return vote->index != node->journal.last ||
           vote->log_term != gb_journal_term(&node->journal, node->journal.last);
}
