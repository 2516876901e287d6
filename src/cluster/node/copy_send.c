/*
 * Sends a full copy of the data: from the leader to one member at a time, or from a member to a
 * damaged leader. A leader has the whole log, so it needs no snapshot with its copy.
 *
 * Problem: A follower that the journal no longer reaches needs the whole state (InstallSnapshot;
 * Raft paper, section 7). But a snapshot here holds no objects, and writes must continue during the
 * copy.
 *
 * Method: Each chunk has the effects applied since the previous chunk, followed by the next objects
 * of a walk over the live store, like a page of a backup. The receiver thus ends up with the data
 * as of the last chunk, and the journal need only reach back one chunk. The leader then offers its
 * snapshot, and normal replication resumes. A receiver of format 1 gets only the walk, and needs a
 * snapshot from before the walk's start. After a failed read, the copy pauses and resumes at the
 * same place. An object with a damaged value is sent marked as damaged, and the receiver fetches
 * the value from other nodes (ADR 45).
 *
 * Invariants: Writes never wait for a copy; a copy that falls behind the journal starts again.
 * Objects are added to a chunk only after its effects have caught up with the applied index.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

/* A chunk has up to this many times batch_bytes of effects, and as much of objects. */
#define CHUNK_BATCHES   4u
/* Limits on the chunks in flight. A slow link gets the minimum, so that heartbeats arrive in
 * time. */
#define WINDOW_MIN      2u
#define WINDOW_MAX      8u
/* After this many election timeouts, a leader that is not ready may send a copy to a voter. */
#define STUCK_ELECTIONS 3
/* The number of entries by which the receiver may lag when the copy ends. */
#define CAUGHT_UP       16u

/* Returns whether this node may send a copy to the member. Normally it must be ready. But it
 * becomes ready through a commit, which may depend on a voter that needs a copy first. So after a
 * while, such a voter gets the unverified store; both nodes check their totals when they can. A
 * leader that asks has waited already. */
static bool can_send_copy(struct gb_node *node, uint64_t to)
{
    bool usable = !node->damaged && !gb_data_outage_blocks(node);
    if (!gb_node_leads(node)) {
        return to == node->leader && usable;
    }
    const struct gb_kv_member *member = gb_effect_find_member(&node->members, to);
    if (gb_node_peer(node, to) == NULL || member == NULL) {
        return false;
    }
    bool stuck = node->now_ms - node->leading.since_ms >=
                 STUCK_ELECTIONS * (int64_t)node->options.election_ms;
    return node->ready || (member->voter && stuck && usable);
}

/* Starts a copy. The request is ignored if this node has not applied up to the receiver's snapshot
 * (`hint`), if a copy to another node is running, or if it repeats the current request. */
static void begin_copy(struct gb_node *node, uint64_t to, const struct gb_message *request)
{
    struct gb_copy_out *out = &node->copy_out;
    if (!can_send_copy(node, to) || node->applied.index < request->hint ||
        (out->to != 0 && (out->to != to || out->id == request->id))) {
        return;
    }
    if (out->to != 0) {
        gb_node_log(node, GOBLIN_LOG_INFO, "node %llu asks for its copy again",
                    (unsigned long long)to);
    }
    bool with_log = (request->flags & GB_MESSAGE_LOGGED) != 0;
    gb_codec_free(&out->walk.keys);
    *out = (struct gb_copy_out){
        .to = to,
        .id = request->id,
        .walk_id = node->next_id++,
        .with_log = with_log,
        .accepts_damage = (request->flags & GB_MESSAGE_DAMAGE) != 0,
        .window = WINDOW_MAX,
        .index = with_log ? gb_apply_boundary(node)->index : node->applied.index,
        .progress_ms = node->now_ms,
    };
    gb_node_log(node, GOBLIN_LOG_INFO, "sending a copy of the data to node %llu",
                (unsigned long long)to);
}

void gb_copy_send_on_message(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_copy_out *out = &node->copy_out;
    if (message->type == GB_MESSAGE_ASK_COPY) {
        begin_copy(node, from, message);
    } else if (from == out->to && message->id == out->id && message->step > out->acknowledged &&
               message->step <= out->sent) {
        bool slow = node->now_ms - out->progress_ms > gb_node_heartbeat_ms(node);
        out->window = slow ? WINDOW_MIN : gb_min(out->window + 1, WINDOW_MAX);
        out->acknowledged = message->step;
        out->progress_ms = node->now_ms;
    }
}

/* ---- the copy's needs for the journal ------------------------------------------------------- */

/* Returns whether the receiver has yet to install a snapshot, and can install the current one.
 * It can install only one snapshot, and none beyond its copy; otherwise it would request another
 * copy. */
static bool lacks_snapshot(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    return gb_node_leads(node) && gb_consensus_match(node, out->to) < out->snapshot_index &&
           node->journal.head.snapshot.index <= out->index;
}

bool gb_copy_holds_snapshot(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    return out->to != 0 && (out->with_log ? out->walk.ended && lacks_snapshot(node) : true);
}

uint64_t gb_copy_first_needed(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    if (out->to == 0) {
        return UINT64_MAX;
    }
    if (!out->walk.ended) {
        return out->index + 1;
    }
    /* After the walk, the receiver needs the entries after its log, if the journal still has
     * them. */
    uint64_t match = gb_consensus_match(node, out->to);
    return match + 1 >= gb_journal_oldest(&node->journal) ? match + 1 : UINT64_MAX;
}

bool gb_copy_carries_log(struct gb_node *node, uint64_t to)
{
    const struct gb_copy_out *out = &node->copy_out;
    return out->to == to && out->with_log && !out->walk.ended && gb_read_has_majority(node, to);
}

/* ---- sending ------------------------------------------------------------------------------- */

/* Offers the snapshot if the receiver needs it. libraft offers it too seldom, and not at all while
 * its log still reaches the receiver. */
static void offer_snapshot(struct gb_node *node)
{
    if (lacks_snapshot(node)) {
        node->copy_out.offered_ms = node->now_ms;
        gb_consensus_offer_snapshot(node, node->copy_out.to);
    }
}

/* Handles the object that the walk has failed to read. If its value is damaged and the receiver
 * accepts that, adds it as a damaged object and returns GB_MESSAGE_DAMAGE. Otherwise returns an
 * error, and the walk stays at the object. */
static int handle_failed_object(struct gb_node *node, int error)
{
    struct gb_copy_out *out = &node->copy_out;
    const struct goblin_slice key = gb_data_walk_key(&out->walk);
    struct goblin_info info;
    int status = gb_repair_queue_report(&node->view->repairs, key, error);
    if ((error != GOBLIN_ECORRUPT && status != GOBLIN_ECORRUPT) || !out->accepts_damage ||
        goblin_stat(node->data.store, key, &info) != GOBLIN_OK) {
        return status;
    }
    gb_effect_encode_damaged(&node->body, key, &info);
    gb_data_walk_skip(&out->walk);
    return GB_MESSAGE_DAMAGE;
}

/* Builds the next chunk in node->body. Returns the message flags that the chunk needs, or the error
 * that ended it early. */
static int fill_chunk(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copy_out;
    size_t bytes = CHUNK_BATCHES * node->options.batch_bytes;
    gb_codec_reset(&node->body);
    int rc = out->with_log ? gb_apply_add_effects(node, &out->index, bytes) : 0;
    if (rc < 0 || node->body.len >= bytes) {
        return rc;
    }
    GB_ASSERT(!out->with_log || out->index == node->applied.index);
    gb_slice_begin(node, gb_slice_bulk_us(node));
    rc = gb_data_walk(&node->data, &out->walk, &node->body, bytes);
    return rc < 0 && !node->body.failed && !out->walk.keys.failed ? handle_failed_object(node, rc)
                                                                  : rc;
}

/* Builds and sends a chunk. A chunk that a failed read has cut short is sent too, so that the
 * receiver keeps waiting. Returns false if memory ran out. */
static bool send_chunk(struct gb_node *node)
{
    GB_DEV_ASSERT(!node->damaged && !node->copy_out.walk.ended);
    struct gb_copy_out *out = &node->copy_out;
    out->snapshot_index = node->journal.head.snapshot.index;
    /* The offer must precede the last chunk, so that the receiver waits for the snapshot. */
    offer_snapshot(node);
    int rc = fill_chunk(node);
    if (node->body.failed || out->walk.keys.failed) {
        return false;
    }
    if (rc < 0) {
        out->paused_until_ms = node->now_ms + gb_node_heartbeat_ms(node);
    }
    if (rc < 0 && out->sent == 0 && node->body.len == 0) {
        return true; /* an empty first chunk would only erase the receiver's data */
    }
    const struct gb_message message = {
        .type = GB_MESSAGE_COPY,
        .flags = (out->walk.ended ? GB_MESSAGE_LAST : 0u) |
                 (out->with_log ? GB_MESSAGE_LOGGED : 0u) | (rc > 0 ? (unsigned)rc : 0u),
        .term = out->walk_id,
        .id = out->id,
        .step = out->sent++,
        .hint = out->index,
        .body = gb_codec_slice(&node->body),
    };
    node->counts.copy_sent_bytes += message.body.len;
    gb_node_send(node, out->to, &message);
    return true;
}

/* Returns a text for the log if the copy has ended, or NULL if it continues. A copy lasts beyond
 * its last chunk, until the receiver's log has caught up. */
static const char *check_end(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copy_out;
    if (!can_send_copy(node, out->to)) {
        return "was interrupted";
    }
    uint64_t match = gb_consensus_match(node, out->to);
    bool delivered = out->walk.ended && out->acknowledged == out->sent;
    if (delivered && match > out->match) {
        out->match = match;
        out->progress_ms = node->now_ms;
    }
    bool caught_up = !gb_node_leads(node) || match + CAUGHT_UP >= node->journal.last;
    if (delivered && !lacks_snapshot(node) && caught_up) {
        return "is complete";
    }
    if (!out->walk.ended && (out->with_log ? out->index + 1 < gb_journal_oldest(&node->journal)
                                           : out->index < node->journal.head.snapshot.index)) {
        return "fell behind the cluster's writes and starts again";
    }
    return gb_copy_has_stalled(node, out->progress_ms) ? "has stalled" : NULL;
}

bool gb_copy_send_tick(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    struct gb_copy_out *out = &node->copy_out;
    if (out->to == 0) {
        return false;
    }
    GB_DEV_ASSERT(out->acknowledged <= out->sent && out->sent - out->acknowledged <= WINDOW_MAX);
    const char *end = check_end(node);
    if (end == NULL && !out->walk.ended && out->sent - out->acknowledged < out->window &&
        node->now_ms >= out->paused_until_ms && host->can_send(host->arg, out->to)) {
        if (send_chunk(node)) {
            return true;
        }
        end = "was interrupted";
    }
    if (end != NULL) {
        gb_node_log(node, GOBLIN_LOG_INFO, "the copy to node %llu %s", (unsigned long long)out->to,
                    end);
        gb_codec_free(&out->walk.keys);
        out->to = 0;
    } else if (out->walk.ended && node->now_ms - out->offered_ms >= gb_node_heartbeat_ms(node)) {
        offer_snapshot(node);
    }
    return false;
}
