/*
 * A full copy of the data, for a node that is new, damaged or behind the leader's journal.
 *
 * The leader walks its store while writes go on, so each key is copied as it was at some moment
 * after `base`, the index applied when the walk began. Replaying the log from any floor up to
 * `base` repairs that. Chunks are numbered; after a lost one the copy stalls and starts again.
 */
#include <errno.h>

#include "base/bits.h"
#include "cluster/consensus.h"

#define CHUNK_BATCHES   4u /* of batch_bytes in a chunk */
#define CHUNKS_AHEAD    8u
#define STALL_ELECTIONS 5
#define STUCK_ELECTIONS 3
#define CAUGHT_UP       16u /* entries that the receiver may lag when the floor is released */

static bool has_stalled(const struct gb_node *node, int64_t progress_ms)
{
    return node->now_ms - progress_ms >= STALL_ELECTIONS * (int64_t)node->options.election_ms;
}

/* ---- receiving ----------------------------------------------------------------------------- */

bool gb_copy_covers(struct gb_node *node, const struct gb_floor *floor)
{
    struct gb_copying *copying = &node->copying;
    const struct gb_quota *capacity = &node->options.capacity;
    if (floor->quota.keys > capacity->keys || floor->quota.bytes > capacity->bytes) {
        return gb_node_check(node, -ENOSPC,
                             "this node has less memory or disk than the cluster's quota needs; "
                             "joining");
    }
    bool covers = !node->damaged && floor->index <= copying->valid_through;
    copying->offered_until_ms = covers ? 0 : node->now_ms + 2 * (int64_t)node->options.election_ms;
    copying->offered_index = floor->index;
    return covers;
}

static bool needs_copy(const struct gb_node *node)
{
    const struct gb_copying *copying = &node->copying;
    return node->damaged || (node->now_ms < copying->offered_until_ms &&
                             copying->offered_index > gb_max(copying->valid_through, node->commit));
}

static void ask(struct gb_node *node)
{
    struct gb_copying *copying = &node->copying;
    if (copying->complete) {
        return;
    }
    if (copying->chunks > 0 && !has_stalled(node, copying->progress_ms)) {
        return;
    }
    if (copying->chunks > 0 || !needs_copy(node)) {
        copying->id = 0;
        copying->chunks = 0;
    }
    if (!needs_copy(node) || !gb_route_has_leader(node) ||
        node->now_ms - copying->progress_ms < gb_node_heartbeat_ms(node)) {
        return;
    }
    /* The first answer to this id may be lost; then the source has to start again. */
    if (copying->id == 0 || copying->source != node->leader ||
        has_stalled(node, copying->asked_ms)) {
        copying->id = node->next_id++;
        copying->source = node->leader;
        copying->asked_ms = node->now_ms;
    }
    copying->progress_ms = node->now_ms;
    const struct gb_message message = {
        .type = GB_MESSAGE_ASK_COPY, .id = copying->id, .hint = node->journal.head.floor.index};
    gb_node_send(node, copying->source, &message);
}

static int clear(struct gb_node *node)
{
    gb_node_log(node, GOBLIN_LOG_INFO, "receiving a copy of the data from node %llu",
                (unsigned long long)node->copying.source);
    node->damaged = true;
    gb_apply_damaged(node, "a copy has begun");
    node->copying.valid_through = 0;
    node->journal.head.data_is_empty = true;
    int rc = gb_journal_save(&node->journal);
    rc = rc < 0 ? rc : gb_data_clear(&node->data);
    gb_repair_forget(node);
    gb_apply_rewind(node);
    return rc;
}

static void take_chunk(struct gb_node *node, uint64_t from, const struct gb_message *chunk)
{
    struct gb_copying *copying = &node->copying;
    if (copying->id == 0 || chunk->id != copying->id || from != copying->source ||
        chunk->step != copying->chunks || copying->complete) {
        return;
    }
    if (chunk->hint < node->journal.head.floor.index) {
        copying->id = 0; /* the floor has risen since the question */
        return;
    }
    struct gb_inbuf in = gb_codec_reader(chunk->body);
    int rc = chunk->step == 0 ? clear(node) : 0;
    if (!gb_node_check(node, rc < 0 ? rc : gb_data_apply(&node->data, &in), "storing a copy")) {
        return;
    }
    copying->chunks++;
    copying->base = chunk->hint;
    copying->progress_ms = node->now_ms;
    copying->complete = (chunk->flags & GB_MESSAGE_LAST) != 0;
    node->counts.copy_received_bytes += chunk->body.len;
    const struct gb_message message = {
        .type = GB_MESSAGE_COPIED, .id = copying->id, .step = copying->chunks};
    gb_node_send(node, from, &message);
}

void gb_copy_synced(struct gb_node *node)
{
    struct gb_copying *copying = &node->copying;
    gb_data_abort(&node->data.pieces);
    node->journal.head.data_is_empty = false;
    if (gb_node_check(node, gb_journal_save(&node->journal), "ending a copy")) {
        node->damaged = false;
        node->counts.copies++;
        copying->valid_through = copying->base;
        copying->complete = false;
        copying->id = 0;
        copying->chunks = 0;
        gb_apply_rewind(node);
    }
}

/* ---- sending ------------------------------------------------------------------------------- */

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
    return node->ready || (member->voter && stuck && !node->damaged && !node->view->lost);
}

static void begin(struct gb_node *node, uint64_t to, const struct gb_message *question)
{
    struct gb_copy_out *out = &node->copying.out;
    if (!can_give(node, to) || node->applied.index < question->hint ||
        (out->to != 0 && (out->to != to || out->id == question->id))) {
        return;
    }
    gb_codec_free(&out->walk.keys);
    *out = (struct gb_copy_out){
        .to = to, .id = question->id, .base = node->applied.index, .progress_ms = node->now_ms};
    gb_node_log(node, GOBLIN_LOG_INFO, "sending a copy of the data to node %llu",
                (unsigned long long)to);
}

static bool send_chunk(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copying.out;
    gb_codec_reset(&node->body);
    int rc = gb_data_walk(&node->data, &out->walk, &node->body,
                          CHUNK_BATCHES * node->options.batch_bytes);
    if (rc < 0 || node->view->lost) {
        return false;
    }
    const struct gb_message message = {
        .type = GB_MESSAGE_COPY,
        .flags = out->walk.ended ? GB_MESSAGE_LAST : 0u,
        .id = out->id,
        .step = out->sent++,
        .hint = out->base,
        .body = gb_codec_slice(&node->body),
    };
    node->counts.copy_sent_bytes += message.body.len;
    gb_node_send(node, out->to, &message);
    return true;
}

/* After the last chunk the floor is held on, until the receiver has caught up with the log. */
static bool is_over(struct gb_node *node)
{
    struct gb_copy_out *out = &node->copying.out;
    if (!can_give(node, out->to)) {
        return true;
    }
    uint64_t match = gb_consensus_match(node, out->to);
    bool delivered = out->walk.ended && out->acknowledged == out->sent;
    if (delivered && match > out->match) {
        out->match = match;
        out->progress_ms = node->now_ms;
    }
    return has_stalled(node, out->progress_ms) ||
           (delivered && match >= node->journal.head.floor.index &&
            match + CAUGHT_UP >= node->journal.last);
}

static bool send(struct gb_node *node)
{
    const struct gb_node_host *host = &node->options.host;
    struct gb_copy_out *out = &node->copying.out;
    bool over = is_over(node);
    if (!over && !out->walk.ended && out->sent - out->acknowledged < CHUNKS_AHEAD &&
        host->can_send(host->arg, out->to)) {
        if (send_chunk(node)) {
            return true;
        }
        over = true;
    }
    if (over) {
        gb_codec_free(&out->walk.keys);
        out->to = 0;
    }
    return false;
}

void gb_copy_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    struct gb_copy_out *out = &node->copying.out;
    if (message->type == GB_MESSAGE_ASK_COPY) {
        begin(node, from, message);
    } else if (message->type == GB_MESSAGE_COPY) {
        take_chunk(node, from, message);
    } else if (from == out->to && message->id == out->id && message->step > out->acknowledged &&
               message->step <= out->sent) {
        out->acknowledged = message->step;
        out->progress_ms = node->now_ms;
    }
}

bool gb_copy_turn(struct gb_node *node)
{
    ask(node);
    if (node->copying.complete && node->data_sync == GB_DATA_SYNC_NONE && !node->failed) {
        node->data_sync = GB_DATA_SYNC_COPY;
        node->options.host.sync(node->options.host.arg, GB_NODE_DATA);
    }
    return node->copying.out.to != 0 && send(node);
}
