/*
 * A node that is new, damaged or behind the leader's journal receives a full copy of the data.
 *
 * Each key arrives as it was at some moment from the last chunk's index on. Replaying the log from
 * any floor up to that index repairs that. Chunks are numbered; after a lost one the copy stalls
 * and starts again.
 */
#include "base/bits.h"
#include "cluster/node/consensus.h"

#define STALL_ELECTIONS 5
#define SYNC_BATCHES    256u /* of batch_bytes between two syncs, so that the last one is short */

bool gb_copy_has_stalled(const struct gb_node *node, int64_t progress_ms)
{
    return node->now_ms - progress_ms >= STALL_ELECTIONS * (int64_t)node->options.election_ms;
}

bool gb_copy_covers(struct gb_node *node, const struct gb_snapshot *floor)
{
    struct gb_copying *copying = &node->copying;
    if (!gb_quota_check(node, &floor->quota)) {
        return false;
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
    if (copying->chunks > 0 && !gb_copy_has_stalled(node, copying->progress_ms)) {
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
        gb_copy_has_stalled(node, copying->asked_ms)) {
        copying->id = node->next_id++;
        copying->source = node->leader;
        copying->asked_ms = node->now_ms;
    }
    copying->progress_ms = node->now_ms;
    const struct gb_message message = {
        .type = GB_MESSAGE_ASK_COPY,
        .flags = gb_contacts_format(node, copying->source) > 1
                     ? GB_MESSAGE_LOGGED | GB_MESSAGE_DAMAGE
                     : GB_MESSAGE_DAMAGE,
        .id = copying->id,
        .hint = node->journal.head.floor.index,
    };
    gb_node_send(node, copying->source, &message);
}

static int clear(struct gb_node *node)
{
    gb_node_log(node, GOBLIN_LOG_INFO, "receiving a copy of the data from node %llu",
                (unsigned long long)node->copying.source);
    node->damaged = true;
    gb_apply_damaged(node, "a copy has begun");
    node->copying.valid_through = 0;
    node->evidence.stored_version = 0;
    node->journal.head.data_is_empty = true;
    int rc = gb_journal_save(&node->journal);
    gb_repair_forget(node);
    rc = rc < 0 ? rc : gb_data_clear(&node->data);
    gb_apply_rewind(node);
    return rc;
}

/* The log's effects may have brought the value already. */
static int store_damaged(struct gb_node *node, const struct gb_effect *object)
{
    struct goblin_info info;
    if (goblin_stat(node->data.store, object->key, &info) == GOBLIN_OK &&
        info.version == object->info.version) {
        return 0;
    }
    gb_repair_queue_note_damage(&node->view->repairs, object->key.data, object->key.len);
    return gb_data_put_damaged(&node->data, object->key, &object->info);
}

static int store_chunk(struct gb_node *node, const struct gb_message *chunk)
{
    struct gb_inbuf in = gb_codec_reader(chunk->body);
    struct gb_effect effect;
    int rc = 0;
    while (rc == 0 && gb_effect_next(&in, &effect)) {
        if (in.left == 0 && (chunk->flags & GB_MESSAGE_DAMAGE) != 0 &&
            gb_effect_decode_damaged(&effect)) {
            rc = store_damaged(node, &effect);
        } else {
            rc = gb_data_apply_one(&node->data, &effect);
        }
    }
    return rc;
}

/* A late request can make the source begin another walk under the same id. */
static bool is_of_another_walk(const struct gb_copying *copying, const struct gb_message *chunk)
{
    return chunk->step > 0 &&
           (chunk->term != copying->walk_id || (chunk->term == 0 && chunk->hint != copying->index));
}

void gb_copy_take_chunk(struct gb_node *node, uint64_t from, const struct gb_message *chunk)
{
    struct gb_copying *copying = &node->copying;
    if (copying->id == 0 || chunk->id != copying->id || from != copying->source ||
        chunk->step != copying->chunks || copying->complete || is_of_another_walk(copying, chunk)) {
        return;
    }
    if (chunk->hint < node->journal.head.floor.index) {
        copying->id = 0; /* the floor has risen since the question */
        return;
    }
    int rc = chunk->step == 0 ? clear(node) : 0;
    if (!gb_node_check(node, rc < 0 ? rc : store_chunk(node, chunk), "storing a copy")) {
        return;
    }
    copying->chunks++;
    copying->walk_id = chunk->term;
    copying->index = chunk->hint;
    copying->unsynced_bytes += chunk->body.len;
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
        gb_node_log(node, GOBLIN_LOG_INFO, "received a copy of the data, with %llu keys",
                    (unsigned long long)(node->data.totals.keys - node->data.internal.keys));
        copying->valid_through = copying->index;
        copying->complete = false;
        copying->id = 0;
        copying->chunks = 0;
        gb_apply_rewind(node);
    }
}

void gb_copy_receive_turn(struct gb_node *node)
{
    struct gb_copying *copying = &node->copying;
    ask(node);
    bool due =
        copying->complete || copying->unsynced_bytes >= SYNC_BATCHES * node->options.batch_bytes;
    if (due && node->data_sync == GB_DATA_SYNC_NONE && !node->failed) {
        copying->unsynced_bytes = 0;
        gb_apply_sync(node, copying->complete ? GB_DATA_SYNC_COPY : GB_DATA_SYNC_VOID);
    }
}
