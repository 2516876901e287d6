/*
 * Sends entries to followers. The core orders entries by count, whatever their size; the orders
 * are kept as one range for each peer and turned into messages only as its socket takes them. So a
 * slow follower costs no memory, and the orders of one turn share a message.
 *
 * The core repeats its orders whenever answers are late. Entries that are on their way are not sent
 * again: a heartbeat behind them is rejected if they were lost.
 */
#include <errno.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"

#define MESSAGE_BATCHES 4u /* of batch_bytes in a message */

void gb_replicate_order(struct gb_node *node, uint64_t to, const struct gb_message *append,
                        uint64_t count)
{
    struct gb_peer *peer = gb_node_peer(node, to);
    if (peer == NULL) {
        return;
    }
    uint64_t previous = append->index;
    uint64_t previous_term = append->log_term;
    uint64_t sent_term = gb_journal_term(&node->journal, peer->sent_to);
    if (previous >= peer->sent_from && previous < peer->sent_to && sent_term != 0) {
        previous = peer->sent_to;
        previous_term = sent_term;
    }
    if (!peer->has_append || previous < peer->previous || previous > peer->send_to) {
        peer->previous = peer->send_to = previous;
        peer->previous_term = previous_term;
    }
    peer->has_append = true;
    peer->send_to = gb_max(peer->send_to, append->index + count);
    GB_ASSERT(peer->previous <= peer->send_to &&
              (peer->send_to <= node->journal.last || node->failed));
}

/* Until the peer has confirmed a later round, a rejection may be of an earlier message. */
void gb_replicate_rejected(struct gb_node *node, uint64_t from)
{
    struct gb_peer *peer = gb_node_peer(node, from);
    if (peer != NULL && peer->confirmed >= peer->sent_ticket) {
        peer->sent_from = peer->sent_to = 0;
        peer->has_append = false;
    }
}

/* A node that cannot stand must not get a change of the members that the others may lose: they
 * could need its vote, which its longer log denies them. So the leader syncs a change before it
 * sends it, and a standby gets it only once it is committed. */
static bool is_held(const struct gb_node *node, const struct gb_peer *peer)
{
    uint64_t next = peer->previous + 1;
    if (next > peer->send_to || next < node->journal.first ||
        gb_journal_slot(&node->journal, next)->type != GB_ENTRY_MEMBERS) {
        return false;
    }
    const struct gb_kv_member *member = gb_effect_find_member(&node->members, peer->id);
    return next > node->journal.synced || (next > node->commit && !member->voter);
}

/* Leaves a heartbeat of what is ordered. */
static void drop_entries(struct gb_node *node, struct gb_peer *peer)
{
    uint64_t match = gb_consensus_match(node, peer->id);
    uint64_t term = gb_journal_term(&node->journal, match);
    if (term != 0) {
        peer->previous = match;
        peer->previous_term = term;
    }
    peer->send_to = peer->previous;
}

static void send_some(struct gb_node *node, struct gb_peer *peer)
{
    struct gb_message message = {
        .type = GB_MESSAGE_APPEND,
        .term = node->leading.term,
        .index = peer->previous,
        .log_term = peer->previous_term,
        .commit = node->commit,
    };
    if (peer->previous + 1 < node->journal.first) {
        peer->send_to = peer->previous; /* trimmed meanwhile; the core will offer its floor */
    }
    gb_codec_reset(&node->body);
    while (peer->previous < peer->send_to && !is_held(node, peer) &&
           node->body.len < MESSAGE_BATCHES * node->options.batch_bytes) {
        struct gb_message_entry entry;
        if (!gb_journal_outage_read(node, peer->previous + 1, &entry)) {
            peer->send_to = peer->previous; /* the core will order the rest again */
            break;
        }
        gb_message_put_entry(&node->body, &entry);
        peer->previous++;
        peer->previous_term = entry.term;
    }
    if (node->body.len > 0 && message.index != peer->sent_to) {
        peer->sent_from = message.index;
        peer->sent_ticket = gb_read_ticket(node);
    }
    peer->sent_to = node->body.len > 0 ? peer->previous : peer->sent_to;
    peer->has_append = peer->previous < peer->send_to;
    peer->commit_sent = gb_min(node->commit, peer->previous);
    message.body = gb_codec_slice(&node->body);
    if (gb_node_check(node, node->body.failed ? -ENOMEM : 0, "sending entries")) {
        gb_node_send(node, peer->id, &message);
    }
}

/* The core tells of a commit only with the next entries or heartbeat. Reads at the follower would
 * wait for that. */
static void announce_commit(struct gb_node *node, struct gb_peer *peer)
{
    uint64_t match = gb_consensus_match(node, peer->id);
    const struct gb_message append = {.index = match,
                                      .log_term = gb_journal_term(&node->journal, match)};
    if (!peer->has_append && gb_min(node->commit, match) > peer->commit_sent &&
        append.log_term != 0) {
        gb_replicate_order(node, peer->id, &append, 0);
    }
}

bool gb_replicate_turn(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    bool more = false;
    for (unsigned i = 0; i < node->leading.peer_count && !node->failed; i++) {
        struct gb_peer *peer = &node->leading.peers[i];
        announce_commit(node, peer);
        if (peer->has_append && gb_copy_carries_log(node, peer->id)) {
            drop_entries(node, peer);
        }
        if (peer->has_append && !is_held(node, peer) && host->can_send(host->arg, peer->id)) {
            send_some(node, peer);
            more |= peer->has_append;
        }
    }
    return more;
}
