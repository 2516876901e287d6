/*
 * A leader sends a full copy of its data, to one node at a time.
 *
 * Each chunk has the effects applied since the chunk before, then the next objects of a walk over
 * the store, as a page of a backup has. So the receiver ends up with the data as of the last chunk,
 * and the journal need only reach back one chunk. A receiver of format 1 gets the walk alone, and
 * needs a floor from before its start. Writes never wait for either: the copy starts again instead.
 *
 * After a failed read the copy pauses and goes on from there. An object with a damaged value is
 * sent as such, and the receiver asks the other nodes for the value.
 */
#include "base/assert.h"
#include "base/bits.h"
#include "cluster/node/consensus.h"
#include "cluster/node/slice.h"

#define CHUNK_BATCHES   4u /* of batch_bytes: of effects in a chunk, and as much of objects */
#define CHUNKS_LEAST    2u /* in flight on a slow link, so that heartbeats get through in time */
#define CHUNKS_AHEAD    8u
#define STUCK_ELECTIONS 3
#define CAUGHT_UP       16u /* entries that the receiver may lag when the copy is over */

/* A leader becomes ready by a commit, which may itself need a voter that only a copy can help.
 * After a while that voter gets the unverified store; both check their totals when they can. */
static bool can_give(struct gb_node *node, uint64_t to)
{
    const struct gb_kv_member *member = gb_effect_find_member(&node->members, to);
    if (gb_node_peer(node, to) == NULL || member == NULL) {
        return false;
    }
    bool stuck = node->now_ms - node->leading.since_ms >=
                 STUCK_ELECTIONS * (int64_t)node->options.election_ms;
    return node->ready ||
           (member->voter && stuck && !node->damaged && !gb_data_outage_blocks(node));
}

static void begin(struct gb_node *node, uint64_t to, const struct gb_message *question)
{
    struct gb_copy_out *out = &node->copy_out;
    if (!can_give(node, to) || node->applied.index < question->hint ||
        (out->to != 0 && (out->to != to || out->id == question->id))) {
        return;
    }
    if (out->to != 0) {
        gb_node_log(node, GOBLIN_LOG_INFO, "node %llu asks for its copy again",
                    (unsigned long long)to);
    }
    bool logged = (question->flags & GB_MESSAGE_LOGGED) != 0;
    gb_codec_free(&out->walk.keys);
    *out = (struct gb_copy_out){
        .to = to,
        .id = question->id,
        .walk_id = node->next_id++,
        .logged = logged,
        .takes_damage = (question->flags & GB_MESSAGE_DAMAGE) != 0,
        .window = CHUNKS_AHEAD,
        .index = logged ? gb_apply_boundary(node)->index : node->applied.index,
        .progress_ms = node->now_ms,
    };
    gb_node_log(node, GOBLIN_LOG_INFO, "sending a copy of the data to node %llu",
                (unsigned long long)to);
}

void gb_copy_send_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_copy_out *out = &node->copy_out;
    if (message->type == GB_MESSAGE_ASK_COPY) {
        begin(node, from, message);
    } else if (from == out->to && message->id == out->id && message->step > out->acknowledged &&
               message->step <= out->sent) {
        bool slow = node->now_ms - out->progress_ms > gb_node_heartbeat_ms(node);
        out->window = slow ? CHUNKS_LEAST : gb_min(out->window + 1, CHUNKS_AHEAD);
        out->acknowledged = message->step;
        out->progress_ms = node->now_ms;
    }
}

/* ---- what the copy needs of the journal ---------------------------------------------------- */

/* A receiver can take one floor, and none beyond its copy: else it would ask for another copy. */
static bool lacks_floor(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    return gb_consensus_match(node, out->to) < out->floor_index &&
           node->journal.head.floor.index <= out->index;
}

bool gb_copy_holds_floor(const struct gb_node *node)
{
    const struct gb_copy_out *out = &node->copy_out;
    return out->to != 0 && (out->logged ? out->walk.ended && lacks_floor(node) : true);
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
    uint64_t match = gb_consensus_match(node, out->to);
    return match + 1 >= node->journal.first ? match + 1 : UINT64_MAX;
}

bool gb_copy_carries_log(struct gb_node *node, uint64_t to)
{
    const struct gb_copy_out *out = &node->copy_out;
    return out->to == to && out->logged && !out->walk.ended && gb_read_has_majority(node, to);
}

/* ---- sending ------------------------------------------------------------------------------- */

/* The core offers its floor too seldom, and not at all while its log still reaches the receiver. */
static void offer_floor(struct gb_node *node)
{
    if (lacks_floor(node)) {
        node->copy_out.offered_ms = node->now_ms;
        gb_consensus_offer(node, node->copy_out.to);
    }
}

/* The walk stands at an object that it has failed to read. Returns as fill_chunk. */
static int pass_failed_object(struct gb_node *node, int error)
{
    struct gb_copy_out *out = &node->copy_out;
    const struct goblin_slice key = gb_data_walk_key(&out->walk);
    struct goblin_info info;
    int status = gb_repair_queue_report(&node->view->repairs, key, error);
    if ((error != GOBLIN_ECORRUPT && status != GOBLIN_ECORRUPT) || !out->takes_damage ||
        goblin_stat(node->data.store, key, &info) != GOBLIN_OK) {
        return status;
    }
    gb_effect_encode_damaged(&node->body, key, &info);
    gb_data_walk_skip(&out->walk);
    return GB_MESSAGE_DAMAGE;
}

/* Returns the flags that the body needs, or the error at which it has ended early. */
static int fill_chunk(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copy_out;
    size_t bytes = CHUNK_BATCHES * node->options.batch_bytes;
    gb_codec_reset(&node->body);
    int rc = out->logged ? gb_apply_add_effects(node, &out->index, bytes) : 0;
    if (rc < 0 || node->body.len >= bytes) {
        return rc;
    }
    GB_ASSERT(!out->logged || out->index == node->applied.index);
    gb_slice_begin(node, gb_slice_bulk_us(node));
    rc = gb_data_walk(&node->data, &out->walk, &node->body, bytes);
    return rc < 0 && !node->body.failed && !out->walk.keys.failed ? pass_failed_object(node, rc)
                                                                  : rc;
}

/* A chunk that has ended early is sent too, so that the receiver keeps waiting. */
static bool send_chunk(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copy_out;
    out->floor_index = node->journal.head.floor.index;
    offer_floor(node); /* ahead of the last chunk, so that the receiver waits for the floor */
    int rc = fill_chunk(node);
    if (node->body.failed || out->walk.keys.failed) {
        return false;
    }
    if (rc < 0) {
        out->paused_until_ms = node->now_ms + gb_node_heartbeat_ms(node);
    }
    if (rc < 0 && out->sent == 0 && node->body.len == 0) {
        return true; /* the first chunk would erase the receiver's data */
    }
    const struct gb_message message = {
        .type = GB_MESSAGE_COPY,
        .flags = (out->walk.ended ? GB_MESSAGE_LAST : 0u) | (out->logged ? GB_MESSAGE_LOGGED : 0u) |
                 (rc > 0 ? (unsigned)rc : 0u),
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

/* Returns how the copy has ended, or NULL. It lasts until the receiver has caught up. */
static const char *outcome(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copy_out;
    if (!can_give(node, out->to)) {
        return "was interrupted";
    }
    uint64_t match = gb_consensus_match(node, out->to);
    bool delivered = out->walk.ended && out->acknowledged == out->sent;
    if (delivered && match > out->match) {
        out->match = match;
        out->progress_ms = node->now_ms;
    }
    if (delivered && !lacks_floor(node) && match + CAUGHT_UP >= node->journal.last) {
        return "is complete";
    }
    if (!out->walk.ended && (out->logged ? out->index + 1 < node->journal.first
                                         : out->index < node->journal.head.floor.index)) {
        return "fell behind the cluster's writes and starts again";
    }
    return gb_copy_has_stalled(node, out->progress_ms) ? "has stalled" : NULL;
}

bool gb_copy_send_turn(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    struct gb_copy_out *out = &node->copy_out;
    if (out->to == 0) {
        return false;
    }
    const char *end = outcome(node);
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
        offer_floor(node);
    }
    return false;
}
