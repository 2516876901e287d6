/*
 * Detects committed entries that are missing from the journal, by comparing it with the data store,
 * and restricts the node's votes accordingly.
 *
 * Problem: Raft's election restriction (Raft paper, section 5.4.1) assumes that a voter's log has
 * all the entries that it has acknowledged. A damaged journal may have lost its last entries.
 *
 * Method: The store holds only committed writes. If it has a later object version than the journal,
 * the journal lacks committed entries. That is harmless if the node had applied or copied them
 * without acknowledging them, but the node cannot distinguish this case from damage. So it does not
 * campaign, and votes only for a candidate whose log reaches that version.
 *
 * Invariants: The restriction never blocks a rightful leader, whose log has all committed entries
 * (Raft paper, section 5.4.3). It ends when the journal reaches the store's version.
 */
#include "base/bits.h"
#include "cluster/node/node_internal.h"

bool gb_log_gap_logged_version(struct gb_node *node, uint64_t *version)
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

/* Tracks the highest version of the users' objects. Internal keys are skipped, because a stored
 * response can have a version that no write has taken yet. */
static int track_version(void *arg, struct goblin_slice key, const struct goblin_info *info)
{
    uint64_t *highest = arg;
    *highest = gb_kv_is_internal(key) ? *highest : gb_max(*highest, info->version);
    return 0;
}

void gb_log_gap_init(struct gb_node *node)
{
    struct gb_log_gap *gap = &node->log_gap;
    uint64_t cursor = 0;
    int rc = goblin_iterate(node->data.store, &cursor, 0, track_version, &gap->stored_version);
    (void)gb_node_check(node, rc, "reading the data");
    gb_log_gap_update(node);
    if (gb_log_gap_exists(node) && !gap->is_estimate) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "the data has writes that the journal lacks: this node waits for a leader "
                    "that has them, and votes for no other");
    }
}

void gb_log_gap_update(struct gb_node *node)
{
    struct gb_log_gap *gap = &node->log_gap;
    if (gap->stored_version <= node->applied.state.version) {
        gap->stored_version = 0;
        gap->is_estimate = false;
    } else {
        gap->is_estimate = !gb_log_gap_logged_version(node, &gap->logged_version);
    }
}

bool gb_log_gap_exists(const struct gb_node *node)
{
    return node->log_gap.logged_version < node->log_gap.stored_version;
}

bool gb_log_gap_allows_vote(const struct gb_node *node, const struct gb_message *vote)
{
    if (!gb_log_gap_exists(node)) {
        return true;
    }
    /* `hint` is the latest version in the candidate's log. */
    if (vote->hint != 0) {
        return vote->hint >= node->log_gap.stored_version;
    }
    /* The candidate reports no version. The only certainty is that a log equal to ours is too
     * short. */
    return vote->index != node->journal.last ||
           vote->log_term != gb_journal_term(&node->journal, node->journal.last);
}
