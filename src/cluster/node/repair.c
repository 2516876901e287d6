/*
 * Objects that the data store cannot read are fetched from other nodes, one at a time.
 *
 * Meanwhile the node applies nothing and serves no client. Any peer that has applied at least as
 * much can answer, even one that is repairing other objects: what it has is the key as of some
 * later moment, which the rest of the log puts right. The totals are checked before the node is
 * ready again, so a wrong answer ends in a full copy.
 */
#include <string.h>

#include "base/bits.h"
#include "cluster/node/node_internal.h"

#define PIECE_BATCHES 4u /* of batch_bytes */
#define LENGTH_BYTES  2u
#define WARN_TRIES    100u

/* ---- the list of losses -------------------------------------------------------------------- */

/* The lock is held. */
static bool is_listed(const struct gb_losses *losses, struct goblin_slice key)
{
    struct gb_inbuf in = {.at = losses->keys, .left = losses->len};
    while (in.left > 0) {
        if (gb_codec_equal(gb_codec_get_raw(&in, gb_codec_get(&in, LENGTH_BYTES)), key)) {
            return true;
        }
    }
    return false;
}

void gb_repair_note_loss(void *arg, const void *key, size_t key_len)
{
    struct gb_view *view = arg;
    struct gb_losses *losses = &view->losses;
    (void)pthread_mutex_lock(&losses->lock);
    losses->overflowed |= losses->len + LENGTH_BYTES + key_len > sizeof(losses->keys);
    if (!losses->overflowed) {
        gb_store_le16(losses->keys + losses->len, (uint16_t)key_len);
        memcpy(losses->keys + losses->len + LENGTH_BYTES, key, key_len);
        losses->len += LENGTH_BYTES + key_len;
    }
    view->lost = true;
    (void)pthread_mutex_unlock(&losses->lock);
}

static bool may_have_lost(struct gb_losses *losses, struct goblin_slice key)
{
    (void)pthread_mutex_lock(&losses->lock);
    bool lost = losses->overflowed || is_listed(losses, key);
    (void)pthread_mutex_unlock(&losses->lock);
    return lost;
}

void gb_repair_forget(struct gb_node *node)
{
    struct gb_losses *losses = &node->view->losses;
    (void)pthread_mutex_lock(&losses->lock);
    losses->len = 0;
    losses->overflowed = false;
    node->view->lost = false;
    (void)pthread_mutex_unlock(&losses->lock);
    node->repairing.id = 0;
}

/* False: too many are lost. */
static bool take_oldest(struct gb_node *node)
{
    struct gb_losses *losses = &node->view->losses;
    struct gb_repairing *repairing = &node->repairing;
    (void)pthread_mutex_lock(&losses->lock);
    bool listed = !losses->overflowed;
    if (listed) {
        *repairing = (struct gb_repairing){.key_len = gb_load_le16(losses->keys),
                                           .source = repairing->source};
        memcpy(repairing->key, losses->keys + LENGTH_BYTES, repairing->key_len);
    }
    (void)pthread_mutex_unlock(&losses->lock);
    return listed;
}

/* Returns whether more are listed. */
static bool drop_oldest(struct gb_losses *losses)
{
    (void)pthread_mutex_lock(&losses->lock);
    size_t len = LENGTH_BYTES + gb_load_le16(losses->keys);
    losses->len -= len;
    memmove(losses->keys, losses->keys + len, losses->len);
    bool more = losses->len > 0;
    (void)pthread_mutex_unlock(&losses->lock);
    return more;
}

/* ---- asking -------------------------------------------------------------------------------- */

static struct goblin_slice key_of(const struct gb_repairing *repairing)
{
    return (struct goblin_slice){repairing->key, repairing->key_len};
}

/* A fresh copy lets the node skip ahead, so the object must be at least that new. */
static void ask(struct gb_node *node)
{
    struct gb_repairing *repairing = &node->repairing;
    repairing->id = node->next_id++;
    repairing->asked_ms = node->now_ms;
    const struct gb_message message = {
        .type = GB_MESSAGE_FETCH,
        .id = repairing->id,
        .step = repairing->offset,
        .hint = gb_max(node->applied.index, node->copying.valid_through),
        .body = key_of(repairing),
    };
    if (repairing->source != node->id) {
        gb_node_send(node, repairing->source, &message);
    }
}

/* What the lost objects had added to the totals is unknown, so the store is counted again. */
static void finish(struct gb_node *node)
{
    struct gb_losses *losses = &node->view->losses;
    gb_data_abort(&node->data.pieces);
    node->repairing.id = 0;
    node->counts.repairs++;
    if (drop_oldest(losses) ||
        !gb_node_check(node, gb_data_recount(&node->data), "counting the objects")) {
        return;
    }
    gb_apply_doubt(node);
    (void)pthread_mutex_lock(&losses->lock);
    node->view->lost = losses->len > 0 || losses->overflowed;
    (void)pthread_mutex_unlock(&losses->lock);
}

/* A peer may lack the key without knowing, so "absent" counts only after all were asked. */
static void ask_another(struct gb_node *node)
{
    struct gb_repairing *repairing = &node->repairing;
    const struct gb_kv_members *members = &node->members;
    if (repairing->is_absent && repairing->tries >= members->count) {
        if (gb_node_check(node, goblin_delete(node->data.store, key_of(repairing), NULL),
                          "repairing an object")) {
            finish(node);
        }
        return;
    }
    if (++repairing->tries == WARN_TRIES) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "no other node has supplied the unreadable object; if none can, "
                    "'goblin cluster recover' continues without it");
    }
    const struct gb_kv_member *last = gb_effect_find_member(members, repairing->source);
    size_t next = last != NULL ? (size_t)(last - members->list + 1) % members->count : 0;
    next = members->list[next].id == node->id ? (next + 1) % members->count : next;
    repairing->source = members->list[next].id;
    repairing->offset = 0;
    ask(node);
}

void gb_repair_turn(struct gb_node *node)
{
    const struct gb_repairing *repairing = &node->repairing;
    if (!node->view->lost || node->damaged || node->failed || node->members.count == 0) {
        return;
    }
    if (repairing->id == 0 && !take_oldest(node)) {
        gb_apply_damaged(node, "too many objects cannot be read");
    } else if (repairing->id == 0) {
        gb_node_log(node, GOBLIN_LOG_WARN,
                    "an object cannot be read: fetching it from another node");
        gb_propose_close(node);
        gb_apply_set_ready(node, false);
        ask_another(node);
    } else if (node->now_ms - repairing->asked_ms >= 2 * gb_node_heartbeat_ms(node)) {
        ask_another(node);
    }
}

static void take_answer(struct gb_node *node, const struct gb_message *answer)
{
    struct gb_repairing *repairing = &node->repairing;
    struct gb_inbuf in = gb_codec_reader(answer->body);
    struct gb_effect piece;
    if (!gb_effect_next(&in, &piece)) {
        repairing->is_absent = true;
        ask_another(node);
        return;
    }
    if (in.left > 0 || !gb_codec_equal(piece.key, key_of(repairing))) {
        return;
    }
    repairing->is_absent = false;
    if (piece.offset > 0 && piece.info.version != repairing->version) {
        repairing->offset = 0;
        ask(node);
        return;
    }
    in = gb_codec_reader(answer->body);
    if (!gb_node_check(node, gb_data_apply(&node->data, &in), "repairing an object")) {
        return;
    }
    repairing->version = piece.info.version;
    repairing->offset = piece.offset + piece.value.len;
    if (gb_effect_ends_value(&piece)) {
        finish(node);
    } else {
        ask(node);
    }
}

/* ---- answering ----------------------------------------------------------------------------- */

static void answer(struct gb_node *node, uint64_t to, const struct gb_message *question)
{
    struct gb_effect piece;
    if (node->journal.head.data_is_empty || node->applied.index < question->hint) {
        return;
    }
    int rc = gb_data_read_piece(&node->data, question->body, question->step,
                                PIECE_BATCHES * node->options.batch_bytes, &piece);
    gb_codec_reset(&node->body);
    if (rc == GOBLIN_OK) {
        gb_effect_encode(&node->body, &piece);
    } else if (rc < 0 || node->damaged || may_have_lost(&node->view->losses, question->body)) {
        return;
    }
    const struct gb_message message = {.type = GB_MESSAGE_FETCHED,
                                       .id = question->id,
                                       .step = question->step,
                                       .body = gb_codec_slice(&node->body)};
    if (!node->body.failed) {
        gb_node_send(node, to, &message);
    }
}

void gb_repair_receive(struct gb_node *node, uint64_t from, const struct gb_message *message)
{
    const struct gb_repairing *repairing = &node->repairing;
    if (message->type == GB_MESSAGE_FETCH) {
        answer(node, from, message);
    } else if (repairing->id != 0 && message->id == repairing->id && from == repairing->source &&
               !node->damaged) {
        take_answer(node, message);
    }
}
