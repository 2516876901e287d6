/*
 * Sends a full copy of the data: from the leader to one member at a time, or from a member to a
 * damaged leader. A leader has the whole log, so it needs no snapshot with its copy.
 *
 * Problem: A follower that the journal no longer reaches needs the whole state (InstallSnapshot;
 * Raft paper, section 7). But a snapshot here holds no objects, and writes must continue during the
 * copy.
 *
 * Method: Each chunk has the next part of an export (export.c), like a page of a backup. The
 * receiver thus ends up with the data as of the last chunk, and the journal need only reach back
 * one chunk. The leader then offers its snapshot, and normal replication resumes. A receiver that
 * has some sections from an interrupted copy gets the effects since then, and the other sections.
 * After a failed read, the copy pauses and resumes at the same place. An object with a damaged
 * value is sent marked as damaged, and the receiver fetches the value from other nodes (ADR 45).
 *
 * Members that need a copy at the same time take turns. A voter interrupts a standby at once, and a
 * standby never interrupts a voter. Among equals, each turn may last twice as long as the one that
 * it has ended. So a slow link delays others by a bounded factor, and every copy finishes, even if
 * it cannot resume.
 *
 * Invariants: Writes never wait for a copy; a copy that falls behind the journal starts again.
 */
#include <errno.h>

#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/export.h"

/* A chunk has up to this many times batch_bytes of effects, and as much of objects. */
#define CHUNK_BATCHES   4u
/* Limits on the chunks in flight. A slow link gets the minimum, so that heartbeats arrive in
 * time. */
#define WINDOW_MIN      2u
#define WINDOW_MAX      8u
/* After this many election timeouts, a leader that is not ready may send a copy to a voter. */
#define STUCK_ELECTIONS 3
/* The first turn, in election timeouts. An interrupted receiver needs as long to ask again. */
#define TURN_ELECTIONS  5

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

/* Begins the export for a request, and sets the flags of its chunks. Returns false if the previous
 * export has not ended yet. A node that has applied less than the receiver repeats some effects. */
static bool begin_export(struct gb_node *node, const struct gb_message *request, unsigned *flags)
{
    uint64_t index = gb_apply_boundary(node)->index;
    bool resumes =
        request->sections > 0 && request->resume_index + 1 >= gb_journal_oldest(&node->journal);
    const struct gb_store_walk walk = {.piece_bytes = CHUNK_BATCHES * node->options.batch_bytes,
                                       .sections = GB_MESSAGE_SECTIONS,
                                       .section = resumes ? request->sections : 0};
    *flags = GB_MESSAGE_LOGGED | (resumes ? GB_MESSAGE_RESUME : 0u);
    return gb_export_begin(node, &node->copy_export, &walk,
                           resumes ? gb_min(index, request->resume_index) : index);
}

/* Returns whether the request follows an outdated offer: the log has reached the member since. */
static bool is_needless(const struct gb_node *node, uint64_t to, const struct gb_message *request)
{
    return (request->flags & GB_MESSAGE_INTACT) != 0 &&
           gb_consensus_match(node, to) >= gb_journal_oldest(&node->journal);
}

static bool is_voter(const struct gb_node *node, uint64_t id)
{
    const struct gb_kv_member *member = gb_effect_find_member(&node->members, id);
    return member != NULL && member->voter;
}

/* Gives the member the turn, unless another keeps it. A member whose copy has not begun, because
 * the previous export was still running, keeps it only for the turn's length. */
static bool take_turn(struct gb_node *node, uint64_t to)
{
    struct gb_copy_turn *turn = &node->copy_out.turn;
    GB_DEV_ASSERT(node->copy_out.to == 0 || node->copy_out.to == turn->member);
    if (turn->member == to) {
        return true;
    }
    const int64_t used_ms = node->now_ms - turn->began_ms;
    const bool is_held = turn->member != 0 && (node->copy_out.to != 0 || used_ms < turn->length_ms);
    int64_t length_ms = TURN_ELECTIONS * (int64_t)node->options.election_ms;
    if (is_held && is_voter(node, to) == is_voter(node, turn->member)) {
        if (used_ms < turn->length_ms) {
            return false;
        }
        length_ms = 2 * used_ms;
    } else if (is_held && !is_voter(node, to)) {
        return false;
    }
    *turn = (struct gb_copy_turn){.member = to, .began_ms = node->now_ms, .length_ms = length_ms};
    return true;
}

/* Starts a copy. The request is ignored if this node has not applied up to the receiver's snapshot,
 * if another node has the turn, or if it repeats the current request. */
static void begin_copy(struct gb_node *node, uint64_t to, const struct gb_message *request)
{
    struct gb_copy_out *out = &node->copy_out;
    unsigned flags = 0;
    if (!can_send_copy(node, to) || node->applied.index < request->snapshot_index ||
        is_needless(node, to, request) || (out->to == to && out->id == request->id) ||
        !take_turn(node, to)) {
        return;
    }
    if (out->to == to) {
        gb_node_log(node, GOBLIN_LOG_INFO, "node %llu asks for its copy again",
                    (unsigned long long)to);
    } else if (out->to != 0) {
        gb_node_log(node, GOBLIN_LOG_INFO, "the copy to node %llu pauses for that to node %llu",
                    (unsigned long long)out->to, (unsigned long long)to);
    }
    out->to = 0;
    if (!begin_export(node, request, &flags)) {
        return; /* the receiver repeats its request */
    }
    *out = (struct gb_copy_out){
        .turn = out->turn,
        .to = to,
        .id = request->id,
        .walk_id = node->next_id++,
        .flags = flags,
        .window = WINDOW_MAX,
        .progress_ms = node->now_ms,
    };
    gb_node_log(node, GOBLIN_LOG_INFO, "sending %s of the data to node %llu",
                (flags & GB_MESSAGE_RESUME) != 0 ? "the rest of a copy" : "a copy",
                (unsigned long long)to);
}

void gb_copy_send_on_message(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_copy_out *out = &node->copy_out;
    if (message->type == GB_MESSAGE_ASK_COPY) {
        begin_copy(node, from, message);
    } else if (from == out->to && message->id == out->id && message->chunks > out->acknowledged &&
               message->chunks <= out->sent) {
        bool slow = node->now_ms - out->progress_ms > gb_node_heartbeat_ms(node);
        out->window = slow ? WINDOW_MIN : gb_min(out->window + 1, WINDOW_MAX);
        out->acknowledged = message->chunks;
        out->progress_ms = node->now_ms;
    }
}

/* ---- the copy's needs for the journal ------------------------------------------------------- */

static bool has_sent_all(const struct gb_node *node)
{
    return node->copy_export.state == GB_EXPORT_COMPLETE;
}

/* Returns whether the receiver has yet to install a snapshot, and can install the current one.
 * It can install only one snapshot, and none beyond its copy; otherwise it would request another
 * copy. */
static bool lacks_snapshot(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    return gb_node_leads(node) && gb_consensus_match(node, out->to) < out->snapshot_index &&
           node->journal.head.snapshot.index <= node->copy_export.index;
}

bool gb_copy_holds_snapshot(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    return out->to != 0 && has_sent_all(node) && lacks_snapshot(node);
}

uint64_t gb_copy_first_needed(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    if (out->to == 0) {
        return UINT64_MAX;
    }
    if (!has_sent_all(node)) {
        return node->copy_export.index + 1;
    }
    /* After the walk, the receiver needs the entries after its log, if the journal still has
     * them. */
    uint64_t match = gb_consensus_match(node, out->to);
    return match + 1 >= gb_journal_oldest(&node->journal) ? match + 1 : UINT64_MAX;
}

bool gb_copy_carries_log(struct gb_node *node, uint64_t to)
{
    const struct gb_copy_out *out = &node->copy_out;
    return out->to == to && !has_sent_all(node) && gb_read_has_majority(node, to);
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

/* Handles the object that the walk has failed to read. If its value is damaged, adds it as a
 * damaged object and returns GB_MESSAGE_DAMAGE. Otherwise returns an error, and the walk stays at
 * the object. */
static int handle_failed_object(struct gb_node *node, int error)
{
    const struct goblin_slice key = gb_store_walk_key(&node->copy_export.walk);
    struct goblin_info info;
    int status = gb_repair_queue_report(&node->view->repairs, key, error);
    if ((error != GOBLIN_ECORRUPT && status != GOBLIN_ECORRUPT) ||
        goblin_stat(node->data.store, key, &info) != GOBLIN_OK) {
        return status;
    }
    gb_effect_encode_damaged(&node->body, key, &info);
    gb_store_walk_skip(&node->copy_export.walk);
    return GB_MESSAGE_DAMAGE;
}

/* Builds the next chunk in node->body. Returns the message flags that the chunk needs, or the error
 * that ended it early. */
static int fill_chunk(struct gb_node *node)
{
    gb_codec_reset(&node->body);
    int rc = gb_export_take(node, &node->copy_export, CHUNK_BATCHES * node->options.batch_bytes);
    if (rc == 0 || rc == GB_KV_EREAD || rc == -ENOMEM) {
        return rc;
    }
    return handle_failed_object(node, rc);
}

/* Builds and sends a chunk. A chunk that a failed read has cut short is sent too, so that the
 * receiver keeps waiting. Returns false if memory ran out. */
static bool send_chunk(struct gb_node *node)
{
    GB_DEV_ASSERT(!node->damaged);
    struct gb_copy_out *out = &node->copy_out;
    struct gb_export *export = &node->copy_export;
    bool has_objects = export->objects.len > 0;
    out->snapshot_index = node->journal.head.snapshot.index;
    /* The offer must precede the last chunk, so that the receiver waits for the snapshot. */
    offer_snapshot(node);
    int rc = fill_chunk(node);
    if (node->body.failed) {
        return false;
    }
    if (rc < 0) {
        out->paused_until_ms = node->now_ms + gb_node_heartbeat_ms(node);
    }
    if (rc < 0 && out->sent == 0 && !has_objects && (out->flags & GB_MESSAGE_RESUME) == 0) {
        /* A first chunk without objects would only erase the receiver's data. Its effects are
         * dropped, so the walk must start again too. */
        const struct gb_store_walk walk = {.piece_bytes = export->walk.piece_bytes,
                                           .sections = export->walk.sections};
        return gb_export_begin(node, export, &walk, gb_apply_boundary(node)->index);
    }
    const struct gb_message message = {
        .type = GB_MESSAGE_COPY,
        .flags =
            out->flags | (has_sent_all(node) ? GB_MESSAGE_LAST : 0u) | (rc > 0 ? (unsigned)rc : 0u),
        .walk_id = out->walk_id,
        .id = out->id,
        .chunks = out->sent++,
        .sections = (unsigned)gb_min(export->walk.section, export->walk.sections - 1),
        .applied_index = export->index,
        .body = gb_codec_slice(&node->body),
    };
    node->counts.copy_sent_bytes += message.body.len;
    gb_node_send(node, out->to, &message);
    return true;
}

/* Returns a text for the log if the copy has ended, or NULL if it continues. A copy lasts beyond
 * its last chunk, until the receiver's log reaches that chunk. retain.c keeps the later entries. */
static const char *check_end(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copy_out;
    if (!can_send_copy(node, out->to)) {
        return "was interrupted";
    }
    uint64_t match = gb_consensus_match(node, out->to);
    bool delivered = has_sent_all(node) && out->acknowledged == out->sent;
    if (delivered && match > out->match) {
        out->match = match;
        out->progress_ms = node->now_ms;
    }
    bool caught_up = !gb_node_leads(node) || match >= node->copy_export.index;
    if (delivered && !lacks_snapshot(node) && caught_up) {
        return "is complete";
    }
    if (!has_sent_all(node) && node->copy_export.index + 1 < gb_journal_oldest(&node->journal)) {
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
    if (end == NULL && node->now_ms >= out->paused_until_ms &&
        gb_export_advance(node, &node->copy_export) &&
        out->sent - out->acknowledged < out->window && host->can_send(host->arg, out->to)) {
        if (send_chunk(node)) {
            return true;
        }
        end = "was interrupted";
    }
    if (end != NULL) {
        gb_node_log(node, GOBLIN_LOG_INFO, "the copy to node %llu %s", (unsigned long long)out->to,
                    end);
        gb_export_end(node, &node->copy_export);
        out->to = out->turn.member = 0;
    } else if (has_sent_all(node) && node->now_ms - out->offered_ms >= gb_node_heartbeat_ms(node)) {
        offer_snapshot(node);
    }
    return false;
}
