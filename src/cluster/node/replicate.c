/*
 * Sends a leader's entries to its peers (AppendEntries; Raft paper, section 5.3).
 *
 * Problem: libraft schedules entries by count, whatever their size, and schedules them again
 * whenever a response is late. Sending each of its messages as it is would queue much memory for a
 * slow follower, and repeat entries that are still in flight.
 *
 * Method: libraft's messages are merged into one scheduled range for each peer. Entries are read
 * from the journal only when the peer's connection can take them. A slow follower thus costs no
 * memory, and the entries of one tick share a message (Raft thesis, section 10.2.2). Entries in
 * flight are not sent again; the peer gets a heartbeat that follows them, and rejects it if they
 * were lost.
 *
 * A distant follower needs many entries in flight, but one with a full journal drops them all. So
 * the limit on entries in flight starts small after each rejection, and grows by one for each
 * acknowledged entry, as in TCP's slow start. libraft applies the upper limit.
 *
 * Invariants: For each peer, previous <= send_to <= the journal's last index. A membership change
 * is sent only after the leader has synced it, and to a standby only after it is committed.
 */
#include <errno.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

#define MESSAGE_BATCHES 4u /* a message ends when it reaches this many times batch_bytes */
/* At first, 1/IN_FLIGHT_SHARE of the journal's limit of entries may be in flight. */
#define IN_FLIGHT_SHARE 32u

void gb_replicate_schedule(struct gb_node *node, uint64_t to, const struct gb_message *append,
                           uint64_t count)
{
    struct gb_follower_state *peer = gb_node_peer(node, to);
    if (peer == NULL) {
        return;
    }
    uint64_t previous = append->index;
    uint64_t previous_term = append->log_term;
    uint64_t sent_term = gb_journal_term(&node->journal, peer->sent_to);
    /* Skip the entries that are in flight. */
    if (previous >= peer->sent_from && previous < peer->sent_to && sent_term != 0) {
        previous = peer->sent_to;
        previous_term = sent_term;
    }
    /* Extend the scheduled range if the new one starts within it. Otherwise replace it. */
    if (previous < peer->previous || previous > peer->send_to) {
        peer->previous = peer->send_to = previous;
        peer->previous_term = previous_term;
    }
    peer->has_append = true;
    peer->send_to = gb_max(peer->send_to, append->index + count);
    GB_ASSERT(peer->previous <= peer->send_to &&
              (peer->send_to <= node->journal.last || node->failed));
}

/* Forgets the entries in flight, so that they can be sent again. That waits until the peer has
 * confirmed a round sent after the first of them: before then, the rejection may refer to an
 * earlier message. */
void gb_replicate_rejected(struct gb_node *node, uint64_t from)
{
    struct gb_follower_state *peer = gb_node_peer(node, from);
    if (peer != NULL && peer->confirmed >= peer->sent_read_id) {
        peer->sent_from = peer->sent_to = 0;
        peer->send_to = peer->previous;
        peer->has_append = false;
    }
}

/* Returns the last scheduled entry that the limit on entries in flight allows. */
static uint64_t last_sendable(const struct gb_node *node, const struct gb_follower_state *peer)
{
    uint64_t limit = gb_max(node->options.journal_entries / IN_FLIGHT_SHARE, 1);
    uint64_t acknowledged = peer->previous;
    /* The limit grows only while the entries continue the range in flight. */
    if (peer->previous == peer->sent_to) {
        acknowledged = gb_max(gb_consensus_match(node, peer->id), peer->sent_from);
        limit += acknowledged - peer->sent_from;
    }
    return gb_min(peer->send_to, acknowledged + limit);
}

/*
 * Returns whether the peer's next entry is a membership change that must not be sent yet.
 *
 * A node that cannot campaign must not receive a change that the others may lose. They could need
 * its vote, which it would refuse because its log is longer (Raft paper, section 5.4.1). So the
 * leader syncs a change before it sends it, and a standby gets it only once it is committed.
 */
static bool must_hold_back(const struct gb_node *node, const struct gb_follower_state *peer)
{
    uint64_t next = peer->previous + 1;
    if (next > peer->send_to || next < node->journal.first ||
        gb_journal_slot(&node->journal, next)->type != GB_ENTRY_MEMBERS) {
        return false;
    }
    const struct gb_kv_member *member = gb_effect_find_member(&node->members, peer->id);
    return next > node->journal.synced || (next > node->commit && !member->voter);
}

/* Reduces the scheduled range to a heartbeat, at the peer's match index if the journal has it. */
static void reduce_to_heartbeat(struct gb_node *node, struct gb_follower_state *peer)
{
    uint64_t match = gb_consensus_match(node, peer->id);
    uint64_t term = gb_journal_term(&node->journal, match);
    if (term != 0) {
        peer->previous = match;
        peer->previous_term = term;
    }
    peer->send_to = peer->previous;
}

/* Sends an append whose body continues with a long entry, without copying that entry first. */
static void send_long_entry(struct gb_node *node, uint64_t to, const struct gb_message *message,
                            const struct gb_message_entry *entry)
{
    const struct gb_node_host *host = &node->options.host;
    unsigned char header[GB_MESSAGE_HEADER];
    struct gb_outbuf start = {.data = NULL};
    gb_message_encode_header(header, message);
    gb_codec_put_raw(&start, (struct goblin_slice){header, sizeof(header)});
    gb_codec_put_raw(&start, message->body);
    gb_message_put_entry_header(&start, entry);
    int rc = start.failed || node->body.failed ? -ENOMEM : 0;
    if (gb_node_check(node, rc, "sending entries") && !node->failed) {
        host->send(host->arg, to, gb_codec_slice(&start), entry->payload);
    }
    gb_codec_free(&start);
}

/* Collects the next scheduled entries in node->body. Returns true if the last one is long, and is
 * in *entry instead. */
static bool collect_entries(struct gb_node *node, struct gb_follower_state *peer,
                            struct gb_message_entry *entry)
{
    const uint64_t max_bytes = MESSAGE_BATCHES * node->options.batch_bytes;
    const uint64_t last = last_sendable(node, peer);
    gb_codec_reset(&node->body);
    gb_slice_begin(node, GB_SLICE_US);
    while (peer->previous < last && !must_hold_back(node, peer) && node->body.len < max_bytes) {
        if (!gb_journal_outage_read(node, peer->previous + 1, entry)) {
            peer->send_to = peer->previous; /* libraft will schedule the rest again */
            break;
        }
        peer->previous++;
        peer->previous_term = entry->term;
        if (entry->payload.len > max_bytes) {
            return true;
        }
        gb_message_put_entry(&node->body, entry);
        if (!gb_journal_is_cached(&node->journal, peer->previous) && gb_slice_has_expired(node)) {
            break;
        }
    }
    return false;
}

/* Skips the scheduled entries that the peer has acknowledged since a rejection. */
static void skip_acknowledged(struct gb_node *node, struct gb_follower_state *peer)
{
    uint64_t index = gb_min(gb_consensus_match(node, peer->id), peer->send_to);
    uint64_t term = index > peer->previous ? gb_journal_term(&node->journal, index) : 0;
    if (term != 0) {
        peer->previous = index;
        peer->previous_term = term;
    }
}

/* Sends one append with the next scheduled entries, or a heartbeat if there are none. */
static void send_append(struct gb_node *node, struct gb_follower_state *peer)
{
    skip_acknowledged(node, peer);
    struct gb_message message = {
        .type = GB_MESSAGE_APPEND,
        .term = node->leading.term,
        .index = peer->previous,
        .log_term = peer->previous_term,
        .commit = node->commit,
    };
    if (peer->previous + 1 < gb_journal_oldest(&node->journal)) {
        /* The entries were trimmed meanwhile. libraft will offer its snapshot. */
        peer->send_to = peer->previous;
    }
    struct gb_message_entry entry;
    bool is_long = collect_entries(node, peer, &entry);
    bool has_entries = peer->previous > message.index;
    /* Start a new in-flight range, unless these entries continue the current one. */
    if (has_entries && message.index != peer->sent_to) {
        peer->sent_from = message.index;
        peer->sent_read_id = gb_read_request_id(node);
    }
    peer->sent_to = has_entries ? peer->previous : peer->sent_to;
    peer->has_append = peer->previous < last_sendable(node, peer);
    GB_DEV_ASSERT(peer->previous <= peer->send_to && peer->sent_from <= peer->sent_to);
    peer->commit_sent = gb_min(node->commit, peer->previous);
    message.body = gb_codec_slice(&node->body);
    if (is_long) {
        send_long_entry(node, peer->id, &message, &entry);
    } else if (gb_node_check(node, node->body.failed ? -ENOMEM : 0, "sending entries")) {
        gb_node_send(node, peer->id, &message);
    }
}

/* Schedules a heartbeat if the peer has entries that it does not know to be committed. libraft
 * would report the commit only with its next entries or heartbeat, and reads at the follower would
 * wait for that. */
static void announce_commit(struct gb_node *node, struct gb_follower_state *peer)
{
    uint64_t match = gb_consensus_match(node, peer->id);
    const struct gb_message append = {.index = match,
                                      .log_term = gb_journal_term(&node->journal, match)};
    if (!peer->has_append && gb_min(node->commit, match) > peer->commit_sent &&
        append.log_term != 0) {
        gb_replicate_schedule(node, peer->id, &append, 0);
    }
}

bool gb_replicate_tick(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    bool more = false;
    for (unsigned i = 0; i < node->leading.peer_count && !node->failed; i++) {
        struct gb_follower_state *peer = &node->leading.peers[i];
        if (peer->previous < last_sendable(node, peer)) {
            peer->has_append = true;
        }
        announce_commit(node, peer);
        if (peer->has_append && gb_copy_carries_log(node, peer->id)) {
            reduce_to_heartbeat(node, peer);
        }
        if (peer->has_append && !must_hold_back(node, peer) &&
            host->can_send(host->arg, peer->id)) {
            send_append(node, peer);
            if (peer->has_append) {
                more = true;
            }
        }
    }
    return more;
}
