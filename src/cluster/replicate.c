/*
 * Sends entries to followers. The core orders entries by count, whatever their size; the orders
 * are kept as one range for each peer and turned into messages only as its socket takes them. So a
 * slow follower costs no memory, and the orders of one turn share a message.
 */
#include <errno.h>

#include "base/bits.h"
#include "cluster/consensus.h"

#define MESSAGE_BATCHES 4u /* of batch_bytes in a message */

void gb_replicate_order(struct gb_node *node, uint64_t to, const struct gb_message *append,
                        uint64_t count)
{
    struct gb_peer *peer = gb_node_peer(node, to);
    if (peer == NULL) {
        return;
    }
    if (!peer->has_append || append->index != peer->send_to) {
        peer->previous = append->index;
        peer->previous_term = append->log_term;
    }
    peer->has_append = true;
    peer->send_to = append->index + count;
}

/* A change of the members leaves only when the leader has synced it. If the leader lost it in a
 * crash, it could need the vote of a removed node that has the longer log and cannot stand. */
static bool is_held(const struct gb_node *node, const struct gb_peer *peer)
{
    uint64_t next = peer->previous + 1;
    return next <= peer->send_to && next > node->journal.synced &&
           gb_journal_slot(&node->journal, next)->type == GB_ENTRY_MEMBERS;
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
        if (!gb_node_check(node, gb_journal_read(&node->journal, peer->previous + 1, &entry),
                           "reading the journal")) {
            return;
        }
        gb_message_put_entry(&node->body, &entry);
        peer->previous++;
        peer->previous_term = entry.term;
    }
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
        if (peer->has_append && !is_held(node, peer) && host->can_send(host->arg, peer->id)) {
            send_some(node, peer);
            more |= peer->has_append;
        }
    }
    return more;
}
